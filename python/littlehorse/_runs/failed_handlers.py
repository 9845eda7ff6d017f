"""Describes the handlers of events that have failed while their runs went on (03/E-2320)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import FailedHandler, WfRunHistory
from littlehorse._text.run_ids import run_name


class HandlerState(Enum):
    """What has become of a failed handler, in the words for an operator.

    The server reports no handler of a failed run as blocked, although a rescue of the run continues it.
    """

    HELD = "It waits for a rescue."
    RUN_FAILED = "It may still be waiting, so do not send its event again. A rescue of the run continues it."
    ENDED = "It has ended, so its event may need to be sent again."
    RUN_ENDED = "The run has ended too and takes no more events, so the handler's work must be done in another way."
    UNKNOWN = "It has ended, or its run has failed and it is still waiting. Check the run before you repeat the event."
    """For the lists of a tenant, which lack the status of the runs."""


@dataclass(frozen=True, slots=True)
class HandlerIncident:
    """The failed handlers of one event of a workflow, which are either all blocked (`is_held`) or all not."""

    workflow: str
    event: str
    is_held: bool
    message: str
    """The message of the latest failure."""
    count: int
    first_ms: int
    last_ms: int
    runs: list[str]
    """The ids of their runs, the one with the latest failure first."""

    @property
    def title(self) -> str:
        """Says what has failed."""
        events = "" if self.count == 1 else f" ({self.count:,} events)"
        return f"The handler of {self.event} in {self.workflow} fails{events}"

    @property
    def state(self) -> HandlerState:
        """The state that all these handlers are known to have."""
        return HandlerState.HELD if self.is_held else HandlerState.UNKNOWN

    @property
    def advice(self) -> str:
        """Says what an operator can do for the latest run."""
        return advice_for(self.runs[0], self.state)


class _IncidentKey(NamedTuple):
    """What the handlers of one incident have in common."""

    workflow: str
    event: str
    is_held: bool


def incidents_of(handlers: Iterable[FailedHandler]) -> list[HandlerIncident]:
    """Groups handlers that are in the order of ListFailedHandlers."""
    groups: dict[_IncidentKey, list[FailedHandler]] = {}
    for handler in handlers:
        key = _IncidentKey(handler.wf_spec, handler.event.partition("/")[0], handler.is_held)
        groups.setdefault(key, []).append(handler)
    return [
        HandlerIncident(
            workflow,
            event,
            is_held,
            message=group[0].message,
            count=len({(run_name(handler.wf_run_id), handler.event) for handler in group}),
            first_ms=group[-1].failed_ms,
            last_ms=group[0].failed_ms,
            runs=list(dict.fromkeys(run_name(handler.wf_run_id) for handler in group)),
        )
        for (workflow, event, is_held), group in groups.items()
    ]


def advice_for(run: str, state: HandlerState) -> str:
    """Returns what an operator can do about a failed handler of a run: its state, and a command."""
    commands = {
        HandlerState.HELD: f"Retry it with: lh runs rescue {run} (--migrate uses the latest version)",
        HandlerState.RUN_FAILED: f"Then: lh runs describe {run}",
        HandlerState.ENDED: f"Dismiss this with: lh runs rescue {run} --dismiss",
        HandlerState.RUN_ENDED: f"Then dismiss this with: lh runs rescue {run} --dismiss",
        HandlerState.UNKNOWN: f"Next: lh runs describe {run}",
    }
    return f"{state.value} {commands[state]}"


def state_of(handler: FailedHandler, status: str, history: WfRunHistory) -> HandlerState:
    """Returns the state of a handler in the history of a run that has this status."""
    if handler.is_held:
        return HandlerState.HELD
    if status == "ERROR" or history.HasField("forced_rescue"):
        return HandlerState.RUN_FAILED
    return HandlerState.RUN_ENDED if status in ("COMPLETED", "EXCEPTION") else HandlerState.ENDED
