"""Replaces the wrapper of OpenTelemetry's `start_as_current_span`."""

from __future__ import annotations

import functools

from littlehorse.durable.library.decorators.calls import Function
from littlehorse.durable.policies import SpanPolicy


def decorate(policy: SpanPolicy, function: Function) -> Function:
    @functools.wraps(function)
    async def wrapper(*args: object, **kwargs: object) -> object:
        with policy["tracer"].start_as_current_span(*policy["args"], **policy["kwargs"]):
            return await function(*args, **kwargs)

    return wrapper
