"""Replaces the wrapper of loguru's `catch`."""

from __future__ import annotations

import functools

from littlehorse.durable.library.decorators.calls import Function
from littlehorse.durable.policies import CatchPolicy


def decorate(policy: CatchPolicy, function: Function) -> Function:
    @functools.wraps(function)
    async def wrapper(*args: object, **kwargs: object) -> object:
        try:
            return await function(*args, **kwargs)
        except policy["options"]["exception"]:
            with policy["logger"].catch(**policy["options"]):  # a run cannot store it, so it must not span the await
                raise
        return policy["default"]

    return wrapper
