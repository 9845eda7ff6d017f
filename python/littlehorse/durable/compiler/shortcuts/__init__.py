"""Adds the edges by which the server executes trivial code itself, which saves a trip to a worker (03/E-1131).

    total = await weigh(order)          1-weigh-TASK ── if total > 10:  total = output; ──► 2-split-TASK
    if total > 10:                                   └─ otherwise:      total = output; ──► @return
        await split(order)

Each *path* from the start or from an await to the next await or `return` becomes one edge. The compiler finds it by
executing the lowered blocks symbolically: variables hold *terms*, which are expressions of the server. Wherever the
server could compute something else than Python, as at an overflow, the path gets a condition. If no edge applies, a
worker executes the same blocks, so a missing shortcut only costs time. Code that has no term raises `Unsupported`,
which drops its path.

A workflow is *standalone* if all its tasks are external, and shortcuts can execute all of its code (03/E-1190). Such a
workflow needs no Python worker, so it also gets shortcuts that would otherwise cost more than an activation, such as
for `try` statements and `gather`.

| File | Job |
|---|---|
| `search.py` | finds the points of the function, and writes the result: begin there |
| `corrections.py` | lets the correction of a variable reach the arguments of a task |
| `survey.py` | collects facts about the function that lowering would hide |
| `expansion.py`, `hoisting.py` | rewrite a standalone function with fewer kinds of statements |
| `plan.py`, `edges.py` | follow the paths between the points, and build their edges |
| `calls.py`, `fan_outs.py` | give nodes their arguments, and turn a plain `gather` into threads |
| `handlers.py`, `paths.py`, `expressions.py`, `conversions.py` | execute one path, from `try` statements down |
| `exceptions.py` | exceptions as terms |
| `points.py`, `values.py`, `annotations.py`, `terms.py` | what paths work on |

`activation/shortcuts.py` allows shortcuts after an activation, and later moves the worker's frame to the point that
they have reached.
"""

IS_ENABLED = True
"""Tests turn shortcuts off, to compare results."""
