"""Defines a task function that another process can import."""

from opentelemetry import trace


def current_span() -> str:
    """Returns the ids of the current trace and span, with a hyphen between them."""
    context = trace.get_current_span().get_span_context()
    return f"{context.trace_id:032x}-{context.span_id:016x}"
