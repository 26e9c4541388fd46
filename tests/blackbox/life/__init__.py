"""The life test: random sequences of operator commands and faults on a real cluster. tests/README.md describes it."""
