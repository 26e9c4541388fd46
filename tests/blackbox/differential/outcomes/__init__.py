"""The second mode of the differential test: what a client is told after the loss of its server must agree with the tables.

generator.py turns a seed into a case, with the statements of schema.py. testbed.py runs it through the pooler, whose server connection
cuts.py cuts. client.py records the responses, and oracle.py compares them with the tables. search.py runs many cases concurrently.
"""
