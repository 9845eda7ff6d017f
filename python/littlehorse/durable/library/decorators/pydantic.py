"""Replaces the wrapper of Pydantic's `validate_call`. A run cannot store a validator, so each call builds its own."""

from __future__ import annotations

import functools
import inspect

import pydantic

from littlehorse.durable.library.decorators.calls import Function
from littlehorse.durable.policies import ValidationPolicy


def decorate(policy: ValidationPolicy, function: Function) -> Function:
    @functools.wraps(function)
    async def wrapper(*args: object, **kwargs: object) -> object:
        result = await pydantic.validate_call(config=policy["config"])(function)(*args, **kwargs)
        return _validated(policy, function, result) if policy["validate_return"] else result

    return wrapper


def _validated(policy: ValidationPolicy, function: Function, result: object) -> object:
    def returning() -> object:
        return result

    returning.__module__ = function.__module__
    returning.__qualname__ = function.__qualname__
    returning.__annotations__ = {"return": inspect.get_annotations(function).get("return", object)}
    return pydantic.validate_call(config=policy["config"], validate_return=True)(returning)()
