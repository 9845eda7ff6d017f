"""Registers the spans, tracers and the context of OpenTelemetry.

A loaded span has its ids, start, attributes and events, and the worker that ends it exports it.

A span is *loaded* when a worker rebuilds it from the state of a run, after an `await` inside that span.
"""

from __future__ import annotations

import importlib.util
from collections.abc import Mapping
from typing import Any

from opentelemetry import baggage, context, trace

from littlehorse._values.registry.contexts import add_scope, register_context_variable
from littlehorse._values.registry.encodings import add_state_encoding
from littlehorse._values.registry.hooks import Hooks
from littlehorse.durable.policies import (
    SpanPolicy,
)

_OPTIONS = ("end_on_exit", "record_exception", "set_status_on_exception")
_ARGUMENTS = ("name", "context", "kind", "attributes", "links", "start_time", *_OPTIONS[1:], _OPTIONS[0])
"""The parameters of `start_as_current_span`."""


class _UsedSpan:
    """Replaces the context manager `use_span`, whose generator no run can store."""

    def __init__(
        self, span: Any, end_on_exit: bool = False, record_exception: bool = True, set_status_on_exception: bool = True
    ) -> None:
        self.span = span
        self.options = [end_on_exit, record_exception, set_status_on_exception]
        self.outer = context.Context()

    def __enter__(self) -> Any:
        self.outer = context.get_current()
        context.attach(trace.set_span_in_context(self.span))
        return self.span

    def __exit__(self, cls: Any, error: BaseException | None, traceback: Any) -> None:
        try:
            # The real context manager is entered and left at once, so that it records the exception and ends the span.
            manager = trace.use_span(self.span, *self.options)
            manager.__enter__()
            manager.__exit__(cls, error, traceback)
        finally:
            context.attach(self.outer)


def _started_span(tracer: trace.Tracer, /, *args: Any, **kwargs: Any) -> _UsedSpan:
    arguments = dict(zip(_ARGUMENTS, args, strict=False)) | kwargs
    options = [arguments.get(name, True) for name in _OPTIONS]
    arguments.pop("end_on_exit", None)
    return _UsedSpan(tracer.start_span(**arguments), *options)


def _entered_span(data: list[Any]) -> _UsedSpan:
    scope = _UsedSpan(data[0], *data[1])
    scope.outer = data[2]
    return scope


def _ids_data(ids: trace.SpanContext) -> list[Any]:
    return [f"{ids.trace_id:x}", f"{ids.span_id:x}", ids.is_remote, int(ids.trace_flags), ids.trace_state.to_header()]


def _ids(data: list[Any]) -> trace.SpanContext:
    trace_id, span_id, is_remote, flags, header = data
    state = trace.TraceState.from_header([header] if header else [])
    return trace.SpanContext(int(trace_id, 16), int(span_id, 16), is_remote, trace.TraceFlags(flags), state)


def _context_data(values: context.Context) -> list[Any]:
    """Returns the span and the baggage. The keys of a context differ between processes."""
    span = trace.get_current_span(values) if values else trace.INVALID_SPAN
    return [None if span is trace.INVALID_SPAN else span, dict(baggage.get_all(values)) if values else {}]


def _context(data: list[Any]) -> context.Context:
    values = context.Context() if data[0] is None else trace.set_span_in_context(data[0], context.Context())
    for name, value in data[1].items():
        values = baggage.set_baggage(name, value, values)
    return values


def _tracer_data(tracer: Any) -> list[Any]:
    if isinstance(tracer, trace.ProxyTracer):
        return [tracer._instrumenting_module_name, tracer._instrumenting_library_version]
    scope = getattr(tracer, "_instrumentation_scope", None)
    return [""] if scope is None else [scope.name, scope.version]


def _recorded_data(span: Any) -> dict[str, Any]:
    return {
        "tracer": [span.instrumentation_scope.name, span.instrumentation_scope.version],
        "name": span.name,
        "ids": _ids_data(span.context),
        "parent": span.parent and _ids_data(span.parent),
        "kind": span.kind.name,
        "times": [span.start_time, span.end_time],
        "attributes": dict(span.attributes),
        "events": [[event.name, dict(event.attributes or {}), event.timestamp] for event in span.events],
        "links": [[_ids_data(link.context), dict(link.attributes or {})] for link in span.links],
        "status": [span.status.status_code.name, span.status.description],
    }


def _recorded_span(data: dict[str, Any]) -> Any:
    """Continues a span with this worker's provider, which must not see it begin again."""
    tracer: Any = trace.get_tracer(*data["tracer"])
    if not hasattr(tracer, "span_processor"):
        return trace.NonRecordingSpan(_ids(data["ids"]))
    span = sdk._Span(
        data["name"],
        _ids(data["ids"]),
        data["parent"] and _ids(data["parent"]),
        resource=tracer.resource,
        attributes=data["attributes"],
        events=[sdk.Event(*event) for event in data["events"]],
        links=[trace.Link(_ids(ids), attributes) for ids, attributes in data["links"]],
        kind=trace.SpanKind[data["kind"]],
        span_processor=tracer.span_processor,
        limits=tracer._span_limits,
        instrumentation_scope=tracer._instrumentation_scope,
    )
    span.set_status(trace.Status(trace.StatusCode[data["status"][0]], data["status"][1]))
    span._start_time, span._end_time = data["times"]
    return span


add_state_encoding("opentelemetry.SpanContext", trace.SpanContext, _ids_data, _ids)
add_state_encoding(
    "opentelemetry.Span",
    trace.Span,
    lambda span: _ids_data(span.get_span_context()),
    lambda data: trace.NonRecordingSpan(_ids(data)),
)
add_state_encoding("opentelemetry.Context", context.Context, _context_data, _context)
add_state_encoding("opentelemetry.Tracer", trace.Tracer, _tracer_data, lambda data: trace.get_tracer(*data))
add_state_encoding(
    "opentelemetry.UsedSpan", _UsedSpan, lambda used: [used.span, used.options, used.outer], _entered_span
)
add_scope("opentelemetry", "use_span", _UsedSpan)
add_scope("opentelemetry", "start_as_current_span", _started_span)

context.get_current()  # earlier releases create their variable at its first use
if (_variable := getattr(context._RUNTIME_CONTEXT, "_current_context", None)) is not None:
    register_context_variable(_variable, "opentelemetry.context")

if importlib.util.find_spec("opentelemetry.sdk") is not None:
    from opentelemetry.sdk import trace as sdk

    add_state_encoding("opentelemetry.RecordedSpan", sdk.Span, _recorded_data, _recorded_span)


def _wrapper_policy(closure: Mapping[str, Any]) -> SpanPolicy | None:
    manager: Any = closure.get("self")
    if getattr(getattr(manager, "func", None), "__name__", "") != "start_as_current_span":
        return None
    return {"tracer": manager.args[0], "args": manager.args[1:], "kwargs": manager.kwds}


HOOKS = Hooks(wrapper_policy=_wrapper_policy)
