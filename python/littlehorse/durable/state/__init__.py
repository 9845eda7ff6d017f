"""Stores the objects of a run as rows of JSON, with their identity, and finds the rows that an activation has changed.

| File | Contents |
|---|---|
| `shapes/` | the stored form of each class of the standard library |
| `instances.py` | the stored form of exceptions and of instances of other classes |
| `table.py` | the classes and functions that rows may name |
| `heap.py` | writes rows |
| `scanning.py` | the loops of that, which the extension has too |
| `loading.py` | reads rows |
| `tracebacks.py` | rebuilds tracebacks |

The forms are ours and never change, so that a run continues on any Python version. Nothing here calls `__reduce__` of
a class of the workflow, or anything that a row names.
"""
