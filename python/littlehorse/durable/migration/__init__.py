"""Moves a run to another version of its workflow (03/E-1156).

A stored run refers to its version everywhere: a frame has the number of a block, and an instance has the entry of its
class. A migration finds the counterpart of each of these in the new version, writes the rows with the new names, and
loads them again. If anything has no counterpart, or would mean something else, it raises `CannotMove` with the reason,
and the run stays on its version.

| File | Contents |
|---|---|
| `rows.py` | answers the request for a migration: begin there |
| `translation.py` | writes the state of a run with the names of the new version |
| `objects.py`, `annotations.py` | fit instances to their new classes, and test the types of values |
| `new_handlers.py`, `listeners.py` | find and register the handlers that the new version has on earlier lines |
| `event_contents.py` | lets a waiting `receive` return a content that the old version ignored |
| `parent_result.py` | checks that the parent of a run can read the result of the new version |
| `pairs.py` | finds what corresponds in two versions, for workers and for the plans that people read |
| `origins.py` | describes how a version computes the arguments of an operation |
| `versions.py`, `blocks.py` | read the functions, awaits and blocks of a bundle |
"""
