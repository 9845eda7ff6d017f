"""Defines the events that runs throw, and the result of sending one."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, Self

from littlehorse._connection.event_ids import OTHER_CONTENT
from littlehorse._connection.reads import Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import ONLY_READ
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._text.run_ids import run_name
from littlehorse._values.boundaries import CLIENT_RULES
from littlehorse._values.passing.contents import content_of, read_data
from littlehorse.client.errors import Conflict, InvalidRequest, MaskedValue, RequestFailed
from littlehorse.model import CorrelatedEvent, ExternalEvent, ExternalEventId, PutExternalEventRequest, WfRunId

if TYPE_CHECKING:
    # Callers may declare the result as bool, which Python does not allow as a base class.
    _Truth = bool
else:
    _Truth = int

HANDLER_CHECK_SECONDS = 0.1
"""Time after which a request without a reply first checks that its handler is open. Most replies come sooner."""


@dataclass(frozen=True, slots=True)
class Event:
    """An event that a run has thrown."""

    name: str
    """Name of the event, as in `thread.throw_event(name, content)`."""
    content: Any
    """The content of the event."""
    time: datetime
    """The time at which the run threw the event."""


class SentEvent(_Truth):  # type: ignore[misc]
    """The result of `send_event`.

    It is true if the event is new, and false if the server already had it. `is_taken` says whether a run
    has received the event:

        if not client.send_event("paid", "invoice-7", 9.9).is_taken:
            notify("A payment has arrived that no order waits for")
    """

    is_taken: bool | None
    """Whether a run has taken the event. A run that reaches the step later takes it then; one that has ended does not.
    None for an event that was sent before if that is unknown, e.g. because the client may not read events."""

    runs: tuple[str, ...]
    """Ids of the runs that have taken the event, as in `run.id`."""

    is_lost: bool | None
    """Whether the run has ended for good without taking the event, which raises Conflict unless the sender has passed
    `if_missing="keep"`. None if that is unknown, e.g. because the sender has not waited for the workflow's code. An
    event for a correlation key is never lost: it waits for a run."""

    def __new__(
        cls, is_new: bool, is_taken: bool | None = None, runs: tuple[str, ...] = (), is_lost: bool | None = False
    ) -> Self:
        sent: Any = super().__new__(cls, is_new)
        sent.is_taken = is_taken
        sent.runs = runs
        sent.is_lost = is_lost
        return sent  # type: ignore[no-any-return]

    @property
    def is_new(self) -> bool:
        """Whether the server has not had the event before. It is also the truth value of the result."""
        return bool(self)

    def __str__(self) -> str:
        return f"<SentEvent is_new={bool(self)} is_taken={self.is_taken}{' is_lost=True' if self.is_lost else ''}>"

    def __getnewargs__(self) -> tuple[Any, ...]:
        return bool(self), self.is_taken, self.runs, self.is_lost

    @classmethod
    def to_key(cls, event: CorrelatedEvent | None, is_new: bool) -> Self:
        """Returns the result for an event with a correlation key; None if it could not be read."""
        if event is None:
            return cls(is_new)
        runs = tuple(dict.fromkeys(run_name(id.wf_run_id) for id in event.external_events))
        return cls(is_new, bool(runs), runs)

    @classmethod
    def after_conflict(cls, conflict: Conflict, newest: CorrelatedEvent | None) -> Self:
        """Returns the result for an event that its key has refused as a duplicate, from the key's newest event."""
        # A run that has the newest event of a series has the earlier ones. Otherwise, nothing is known about them.
        is_repeated = refusal_reason(conflict.__cause__).code == "SENT_BEFORE"
        is_unknown = is_repeated and newest is not None and not newest.external_events
        return cls.to_key(None if is_unknown else newest, is_new=False)

    @classmethod
    def to_run(cls, event: ExternalEvent | None, is_new: bool, is_lost: bool | None = None) -> Self:
        """Returns the result for an event for one run; None if it could not be read."""
        if event is None:
            return cls(is_new, is_lost=None)
        return cls(is_new, event.claimed, (run_name(event.id.wf_run_id),) if event.claimed else (), is_lost)


def require_not_lost(sent: SentEvent, id: WfRunId, name: str) -> SentEvent:
    """Returns the result of sending an event. Raises Conflict if its run has ended without taking it."""
    if sent.is_lost:
        raise Conflict(f"Run {run_name(id)} has ended, so it will never take the event {name}")
    return sent


def repeated_event(request: PutExternalEventRequest, conflict: Conflict) -> ExternalEventId:
    """Returns the id of the event that a refused one repeats. Another run of its key may have it (03/E-1810).

    Raises `conflict` if the event was refused because its run has ended, and InvalidRequest if the server has found
    that it is no repetition.
    """
    reason = refusal_reason(conflict.__cause__)
    if reason.code == "RUN_ENDED":
        raise conflict
    if reason.code == "OTHER_CONTENT":
        raise InvalidRequest(OTHER_CONTENT) from conflict.__cause__
    other = reason.parameters.get("run")
    run = WfRunId(id=other) if other else request.wf_run_id
    return ExternalEventId(wf_run_id=run, external_event_def_id=request.external_event_def_id, guid=request.guid)


@contextmanager
def explaining_retry(name: str, is_of_task: bool) -> Iterator[None]:
    """Rewords the refusal of an event whose id was derived from a task's key, because its sender has given no id."""
    try:
        yield
    except InvalidRequest as refused:
        if not is_of_task or refusal_reason(refused.__cause__).code != "OTHER_CONTENT":
            raise
        raise InvalidRequest(
            f"An earlier attempt of this task has sent the event {name} with another default or secret. Give it the "
            "same content in each attempt, or give the event an id"
        ) from refused.__cause__


def read_reply(event: ExternalEvent, annotation: Any, run: str, name: str) -> Any:
    """Returns the result in the reply to a request. Raises RequestFailed, Conflict, MaskedValue and SerdeException."""
    if event.content.HasField("str"):  # the server has replaced the whole object
        raise MaskedValue(
            f"{run} has replied to {name} with a masked value. Let a task with reveals=True return what may be shown"
        )
    reply = content_of(event.content, "result")
    if failure := reply.get("failure"):
        raise RequestFailed(f"{run} refused the request {name}: {failure['classes'][0]}: {failure['text']}", failure)
    if "result" not in reply:
        raise Conflict(f"{run} ended or continued as new without replying to the request {name}")
    return read_data(reply["result"], annotation, f"The reply to {name}", CLIENT_RULES)


def has_only_read(reply: ExternalEvent) -> bool:
    """Returns whether a reply says that its handler has changed nothing."""
    return not reply.content.HasField("str") and ONLY_READ in content_of(reply.content, "result")


def closed_handler_error(run: str, name: str) -> Conflict:
    """Returns the error for a request that no handler will take."""
    return Conflict(f"Run {run} refuses the request {name}, because finish_handlers() has closed its handler")


def require_sent(call: Call, reply: ExternalEventId, guid: str, name: str) -> None:
    """Raises Conflict unless a run that has failed has already got the request whose reply would have this id."""
    id = ExternalEventId(wf_run_id=reply.wf_run_id, external_event_def_id=reply.external_event_def_id, guid=guid)
    if find(call, RPC.GetExternalEvent, id) is None:
        raise Conflict(f"Run {run_name(id.wf_run_id)} has failed, so the request {name} was not sent")
