"""Executes frozen workflows: frames, asyncio tasks and operations, all as objects that a run can store.

| File | Contents |
|---|---|
| `scope.py` | what one activation knows, and `Fault` |
| `tracking.py`, `recorder.py` | record which stored objects the workflow may have changed |
| `frames.py`, `async_generators.py` | execute the blocks of lowered functions |
| `statements.py`, `cursors.py` | what lowered `with`, `except*` and `for` statements call |
| `futures.py`, `loop.py` | asyncio's futures, tasks and event loop |
| `catchers.py`, `shields.py` | decide where a postponed cancellation is raised |
| `operations.py` | calls that the server executes |
| `failures.py` | describes an exception as the failure that ends a run |
| `starts.py` | notes where branches start, for the tree of calls |
| `copies.py` | what stands for an object of a task in the attributes of its exception |
| `recorded_values.py` | records the times and random values that a run draws, for a replay |
| `clock.py` | the time and the random numbers of a run |
| `runtime.py` | the names by which frozen code and stored rows refer to all this |

Stored runs have these objects by the names of their slots, and frozen code calls them. So a name in `runtime.py`, a
slot and a signature never change.
"""
