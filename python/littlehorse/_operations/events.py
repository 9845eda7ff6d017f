"""Plans the call that sends an event to a run or to a correlation key (05 sections 3 and 6).

The contract's requests lack some options, which therefore travel as metadata. Senders execute the plan on their own
channel, because an application may send thousands of events per second from an event loop.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

import grpc

from littlehorse._connection.event_ids import BY_KEY, OPEN_RUN, event_metadata, with_correlation_key
from littlehorse._connection.reads import Call, find, ignoring
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.refusal import OperationRefused
from littlehorse.model import ExternalEvent, NodeRunId, PutCorrelatedEventRequest, PutExternalEventRequest


class EventCall(NamedTuple):
    """The call that sends one event."""

    rpc: AnyRpc
    request: Any
    metadata: tuple[tuple[str, str], ...]

    def method_of(self, stub: object) -> Callable[..., Any]:
        """Returns the method of a stub that takes the request."""
        method: Callable[..., Any] = getattr(stub, self.rpc)
        return method


def plan_for_run(
    request: PutExternalEventRequest, *, is_by_key: bool, correlation_key: str | None, keeps: bool = False
) -> EventCall:
    """Returns the call that sends an event to one run.

    With `is_by_key`, the sender has named the run by its key, so an event that an earlier run of that key has got
    counts as a repetition. A `correlation_key` chooses among the waits of the run. Unless the sender `keeps`
    the event, the call fails if the run has ended or does not exist.
    """
    metadata: tuple[tuple[str, str], ...] = (*(BY_KEY if is_by_key else ()), *(() if keeps else OPEN_RUN))
    if correlation_key is not None:
        request, metadata = with_correlation_key(request, correlation_key, metadata)
    return EventCall(RPC.PutExternalEvent, request, metadata)


def plan_for_key(request: PutCorrelatedEventRequest, event_id: str | None) -> EventCall:
    """Returns the call that sends an event to all runs that wait for its key. Without an id, the event is a new one."""
    return EventCall(RPC.PutCorrelatedEvent, request, event_metadata(event_id))


def answer_wait(call: Call, request: PutExternalEventRequest, since_ms: int) -> ExternalEvent:
    """Sends an event only while the wait that began at `since_ms` is open, so that it cannot answer the next one."""
    thread, position = request.thread_run_number, request.node_run_position
    wait = find(
        call, RPC.GetNodeRun, NodeRunId(wf_run_id=request.wf_run_id, thread_run_number=thread, position=position)
    )
    if wait is not None and wait.arrival_time.ToMilliseconds() == since_ms and not wait.HasField("end_time"):
        request.guid = f"wait-{thread}-{position}-{since_ms}"  # of two senders at the same time, one is refused
        with ignoring(grpc.StatusCode.ALREADY_EXISTS):
            return call(RPC.PutExternalEvent, request)
    raise OperationRefused("This wait has ended meanwhile, so your event was not sent.")
