"""Finds the sleeping branches that would certainly execute a step unless the run ended (03/E-7508).

A deployment refuses most of them (`compiler/spec/deferred_work.py`). But only a run knows which branches its code has
awaited or cancelled.
"""

from __future__ import annotations

import ast
import functools
from collections.abc import Sequence
from types import FunctionType, MethodType

from littlehorse.durable.activation.pools.effects import STEP, is_of_library, unwrapped, value_of
from littlehorse.durable.activation.pools.paths import Paths, is_return
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import SLEEP, Operation


def is_sleeping(branch: Task) -> bool:
    """Returns whether a branch waits in `asyncio.sleep`."""
    return isinstance(branch.waiter, Operation) and branch.waiter.kind == SLEEP


def has_deferred_step(calls: Sequence[Paths]) -> bool:
    """Returns whether every path of a branch leads to a step. One that sleeps in a loop may be a heartbeat."""
    if any(call.waiting in call.ahead(catches=True) for call in calls):
        return False
    for call in reversed(calls):
        is_step = functools.partial(_is_step, call)
        if not any(map(is_return, call.ahead(is_step))):
            return any(map(is_step, call.ahead()))
    return False


def _is_step(call: Paths, statement: ast.stmt) -> bool:
    """Returns whether a statement itself awaits a step. A helper may decide against its own."""
    match statement:
        case ast.Return(ast.Tuple([ast.Constant("await"), operand, _])):
            callee = value_of(getattr(unwrapped(operand), "func", operand), call.names)
            is_own_function = isinstance(callee, FunctionType) and not is_of_library(callee)
            return not (is_own_function or isinstance(callee, MethodType)) and call.has_effect(STEP, statement)
    return False
