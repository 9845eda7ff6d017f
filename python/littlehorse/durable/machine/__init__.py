"""Executes frozen workflows: frames, asyncio tasks and operations, all as objects that a run can store.

CPython cannot store a suspended coroutine, an asyncio task or an event loop. This package implements them again as
plain objects, which `state/` can write as rows at any `await`. It is unrelated to the server's machine in
`rust/lh_machine`. Read `frames.py` first, then `futures.py`, `loop.py` and `operations.py`.

| File | Contents |
|---|---|
| `scope.py` | the state of the current activation, which is not stored, and `Fault` |
| `tracking.py`, `recorder.py` | record which stored objects the workflow may have changed |
| `frames.py`, `async_generators.py` | execute the blocks of lowered functions |
| `statements.py`, `cursors.py` | the functions that lowered `with`, `except*` and `for` statements call |
| `futures.py`, `loop.py` | asyncio's futures, tasks and event loop |
| `catchers.py`, `shields.py` | decide where a postponed cancellation is raised |
| `given_up.py` | marks the errors that a cancellation has made irrelevant |
| `operations.py` | calls that the server executes |
| `unstarted.py` | records the calls that were made but never awaited |
| `failures.py` | describes an exception as the failure that ends a run |
| `starts.py` | notes where branches start, for the tree of calls |
| `copies.py` | the stand-in for an attribute of a task's exception that the workflow cannot rebuild |
| `recorded_values.py` | records the times and random values that a run draws, for a replay |
| `clock.py` | the time and the random numbers of a run |
| `corrections.py` | the functions that are called by code which a worker patches while loading it |
| `runtime.py` | the names by which frozen code and stored rows refer to this package |

The rows of open runs contain these objects with the names of their slots, and frozen code calls their methods. So the
names in `runtime.py`, the slots and the signatures must never change.
"""
