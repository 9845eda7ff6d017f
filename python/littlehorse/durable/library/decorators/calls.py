"""Applies decorators and calls callbacks, for the other modules of this folder."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

from littlehorse.durable.machine.runtime import Definition
from littlehorse.durable.policies import Policy, policy_of_decorator

Function = Callable[..., Any]


def resumable(decorate: Callable[[Policy, Function], Function], decorator: Function) -> Function:
    """Returns a decorator that applies `decorate` to tasks and coroutine functions, and `decorator` to others."""

    def apply(function: Function) -> object:
        if isinstance(function, Definition) or inspect.iscoroutinefunction(function):
            return decorate(policy_of_decorator(decorator), function)
        return decorator(function)

    return apply


async def call(function: Function, /, *args: object, **kwargs: object) -> Any:
    """Returns the result of a function that may be `async`."""
    result = function(*args, **kwargs)
    if inspect.isawaitable(result):
        return await result
    return result
