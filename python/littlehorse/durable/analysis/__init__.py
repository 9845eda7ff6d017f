"""Reads the source of a program, and decides which of its values are the same on every machine.

The decorators need that answer for the defaults of parameters (`written_values.py`), and the compiler needs it for
global variables. So this package imports neither of them.

| File | Job |
|---|---|
| `origins.py` | decides whether a global follows from the source, unlike `KEY = os.environ["KEY"]`: begin there |
| `replaced.py` | finds the constants that the program has changed, as by `apply_environment(CONFIG)` |
| `variables.py` | defines the variables of modules and closures |
| `sources.py` | reads the source of the project |
| `names.py` | finds the names that a function binds, and the nodes of its own scope |
| `trees.py` | walks, copies and rewrites syntax trees |
| `objects.py` | recognises tasks, workflows and mocks |
"""
