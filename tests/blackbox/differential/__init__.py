"""The differential test of the pooler: random programs must give the same answers on direct connections and through the pooler.

generator.py turns a seed into a program (program.py), with SQL from statements.py, settings.py and syntax.py about the objects in
schema.py and functions.py. testbed.py starts the servers, runner.py executes a program, and comparison.py finds the first difference that allowed.py
does not permit. shrinker.py reduces a failing program, and search.py combines these steps for a range of seeds.

exhaustive.py has fixed programs. outcomes/ is the second mode, which cuts the server connections.
"""
