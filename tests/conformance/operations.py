"""The table of operations: what a row does to its runs through its interface. The typed client does the rest."""

from __future__ import annotations

from dataclasses import dataclass

from tests.conformance.samples import Mistake

_SENDER = "workflow:read,external-event:read,external-event:run"
_OPERATOR = "workflow:read,workflow:run,task:read"


@dataclass(frozen=True)
class Operation:
    """A method of `Interface`, with the wait that a scene needs for it."""

    method: str
    rights: str
    """What the manual gives to somebody who does only this. `{workflow}` stands for the scene's."""
    request_fields: tuple[str, ...] = ()
    """The fields of RPCs in which its values travel."""
    wait: str = "for_signal"
    """A module in `program/waits/`."""
    mistakes: tuple[Mistake, ...] = tuple(Mistake)
    """What it has to refuse."""

    @property
    def is_amendment(self) -> bool:
        """Whether it gives a run that waits another claim."""
        return self.wait != "for_signal" or self.method == "correct"

    @property
    def needs_signal(self) -> bool:
        """Whether the run goes on waiting after it."""
        return self.wait in ("for_signal", "for_request")


OPERATIONS = {
    "start": Operation("start", _OPERATOR, ("RunWf.variables", "StartWfRun.run")),
    "schedule": Operation("schedule", _OPERATOR, ("ChangeSchedule.target",)),
    "event to a run": Operation("send_event", _SENDER, ("PutExternalEvent.content",), "for_event"),
    "event to a key": Operation("send_keyed_event", _SENDER, ("PutCorrelatedEvent.content",), "for_keyed_event"),
    # No version can check an event before its run exists.
    "event before the start": Operation(
        "send_early_event", _SENDER, ("PutExternalEvent.content",), "for_event", mistakes=()
    ),
    "request": Operation("request", f"{_SENDER},workflow-event:read", ("PutExternalEvent.content",), "for_request"),
    "answer": Operation("answer", "inbox:office", ("ChangeInboxTask.results",), "for_answer"),
    "correction": Operation("correct", _OPERATOR, ("SetVariable.value",)),
    "supplied result": Operation("supply", _OPERATOR, (), "for_supplied_result"),
    "read": Operation("read", "workflow:read,user-task:read", mistakes=()),
    "search": Operation(
        "search",
        "workflow:read:{workflow}",
        ("ListWfRuns.variable_filters", "ListOldestWfRuns.variable_filters"),
        mistakes=(),
    ),
}
