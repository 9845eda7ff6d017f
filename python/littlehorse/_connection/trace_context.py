"""Passes the OpenTelemetry context from an application to the runs that it starts, and from a task to its function.

The package does not depend on OpenTelemetry. Nothing happens here unless the application has imported it.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from typing import Any

from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse.model.service_pb2 import ScheduledTask

_API = "opentelemetry.trace"
_STARTS = ("RunWf", "RunAndAwaitWf", "StartWfRun", "RerunWfRun")
# Fields that the server adds to a ScheduledTask, with the headers that they contain (rust/lh_proto/build.rs).
_TASK_FIELDS = {1000: "traceparent", 1001: "tracestate"}


def call_options(rpc: str) -> dict[str, Any]:
    """Returns the arguments with which a call of this RPC carries the current span; none unless it starts a run."""
    if rpc not in _STARTS or _API not in sys.modules:
        return {}
    headers: dict[str, str] = {}
    _propagator().inject(headers)
    return {"metadata": tuple(headers.items())} if headers else {}


def task_headers(task: ScheduledTask) -> dict[str, str]:
    """Returns the W3C headers with the span of an attempt; none if it is not traced or OpenTelemetry is not in use."""
    if _API not in sys.modules:
        return {}
    fields: Any = UnknownFieldSet(task)
    if not len(fields):
        return {}
    return {_TASK_FIELDS[it.field_number]: it.data.decode() for it in fields if it.field_number in _TASK_FIELDS}


@contextmanager
def continue_trace(headers: Mapping[str, str]) -> Iterator[None]:
    """Makes the span in these headers the current one. It creates no span, because the server exports that."""
    if not headers:
        yield
        return
    from opentelemetry import context

    token = context.attach(_propagator().extract(headers, context.get_current()))
    try:
        yield
    finally:
        context.detach(token)


@cache
def _propagator() -> Any:
    """Returns the propagator of W3C, the only format that the server reads, whichever the application has chosen."""
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    return TraceContextTextMapPropagator()
