"""Executes the parts of expressions that the server cannot evaluate, as tasks of Python workers.

A task carries the name of an operation and values, never code. `operations.py` has the fixed list of operations of the
standard library, `attributes.py` limits attributes and methods, `user_code.py` finds the user's functions and classes
by name, and `execution.py` is the task.
"""

from littlehorse.durable.steps.execution import BUILT_IN_STEPS, BUILT_IN_TASK, step_function, task_of_workflow
from littlehorse.durable.steps.user_code import UserCode

__all__ = ["BUILT_IN_STEPS", "BUILT_IN_TASK", "UserCode", "step_function", "task_of_workflow"]
