"""Stores the objects of a run as rows of JSON, with their identity, and finds the rows that an activation has changed.

Each mutable object has a numbered row, such as `["list", 1, [8]]`: a tag, followed by the object's *parts*. `[8]`
refers to the object of row 8, so shared objects and cycles survive. A *shape* takes the objects of one class apart and
rebuilds them. The *heap* holds the objects of one run with their rows, and the *table* names the objects of the
version, which rows only refer to. Read `parts.py` first.

| File | Contents |
|---|---|
| `shapes/` | the shape of each class of the standard library |
| `instances.py` | the shapes of exceptions and of instances of other classes |
| `table.py` | the classes and functions that rows may name |
| `parts.py` | decides whether an object is written in place, named, or given a row |
| `aliases.py` | keeps the identity of the objects that a run shares with its worker's globals |
| `inner_variables.py` | finds the context variables inside the classes and objects of a project |
| `placeholders.py` | the stand-ins for objects that a run cannot store or load |
| `list_members.py` | tells apart the clients in a list of the worker |
| `long_texts.py` | stores long texts behind the rows, and only the new end of a growing text |
| `heaps.py` | the interface of a heap, and the choice between its two implementations |
| `heap.py`, `loading.py` | the heap in Python: writes and reads rows. The extension has the same in Rust |
| `tracebacks.py` | rebuilds tracebacks |

Unlike pickles, the shapes are our own and never change, so that a run continues on any Python version. Nothing here
calls `__reduce__` of a class of the workflow, or anything that a row names.
"""
