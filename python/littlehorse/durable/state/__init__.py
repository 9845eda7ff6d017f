"""Stores the objects of a run as rows of JSON, with their identity, and finds the rows that an activation has changed.

| File | Contents |
|---|---|
| `shapes/` | the stored form of each class of the standard library |
| `instances.py` | the stored form of exceptions and of instances of other classes |
| `table.py` | the classes and functions that rows may name |
| `parts.py` | decides whether an object is written in place, named, or given a row |
| `aliases.py` | keeps the identity of the objects that a run shares with its worker's globals |
| `placeholders.py` | what stands for an object that a run cannot have |
| `_list_members.py` | tells apart the clients in a list of the worker |
| `heaps.py` | the interface of a heap, and the choice between its two implementations |
| `heap.py`, `loading.py` | the heap in Python: writes and reads rows. The extension has the same in Rust |
| `tracebacks.py` | rebuilds tracebacks |

The forms are ours and never change, so that a run continues on any Python version. Nothing here calls `__reduce__` of
a class of the workflow, or anything that a row names.
"""
