"""Describes the handlers of events that have failed while their runs went on (03/E-2320)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from littlehorse.connection.admin.admin_pb2 import FailedHandler
from littlehorse.text.run_ids import run_name


@dataclass(frozen=True, slots=True)
class HandlerIncident:
    """The failed handlers of one event of a workflow, which either all wait for a rescue or have all ended."""

    workflow: str
    event: str
    is_held: bool
    message: str
    """That of the latest failure."""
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
    def advice(self) -> str:
        """Says what an operator can do for the latest run."""
        return advice_for(self.runs[0], self.is_held)


def incidents_of(handlers: Iterable[FailedHandler]) -> list[HandlerIncident]:
    """Groups handlers that are in the order of ListFailedHandlers."""
    groups: dict[tuple[str, str, bool], list[FailedHandler]] = {}
    for handler in handlers:
        groups.setdefault((handler.wf_spec, handler.event.partition("/")[0], handler.is_held), []).append(handler)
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


def advice_for(run: str, is_held: bool) -> str:
    """Returns what an operator can do about a failed handler of a run."""
    if is_held:
        return f"It waits at the failed call. Retry that with: lh runs rescue {run} (--migrate uses the latest version)"
    return f"It has ended, so its event may need to be sent again. Dismiss this with: lh runs rescue {run} --skip"
