"""Executes the steps of WfSpecs that earlier releases compiled from Python, so that their open runs finish.

The first compiler translated a workflow into nodes, instead of freezing its code. Such a WfSpec has a task, called a
*step*, for each part of an expression that the server cannot evaluate, such as `round(total)`. The step carries the
name of an operation and its arguments, never code.

| File | Contents |
|---|---|
| `execution.py` | the task |
| `operations.py`, `attributes.py` | the operations of the standard library; the limits on attributes and methods |
| `encoding.py`, `checks.py` | the stored form of values; the checks that storing loses nothing |
| `user_code.py` | the user's functions and classes by their names |
| `reach.py`, `scopes.py` | the search for them in a workflow |
"""

from littlehorse.durable.compat.execution import BUILT_IN_STEPS, BUILT_IN_TASK, step_function, task_of_workflow

__all__ = ["BUILT_IN_STEPS", "BUILT_IN_TASK", "step_function", "task_of_workflow"]
