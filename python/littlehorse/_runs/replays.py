"""Describes what a run does with a new version, for `lh`, the dashboard and repairs (03/E-3006).

Before a rescue or a rerun moves a run to a new version, a worker replays the new code against the run's recorded steps.
Its report says which calls match the record, which differ and which come next. This module turns that report into
sentences.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationVariable,
    RecordedStep,
    ReplayedCall,
    ReplayReport,
    ReplayStatus,
)
from littlehorse._text.run_ids import run_name
from littlehorse._values.notes.messages import data_of_message

AWAITS_WORKER = (
    "No worker has executed the new version against the run yet. The run stays as it is until then, and continues if "
    "the new code fits."
)

_FORCE = (
    "If that is harmless, force it. Nothing is undone, and a finished call that the new code makes only later is "
    "executed again."
)

_CONSEQUENCES = {
    RecordedStep.TASK: ", so it has a new idempotency key",
    RecordedStep.CHILD: ", so it is a new child run, which repeats the steps that the failed one has finished",
}
"""What other arguments mean for the retry of a failed call."""

_NEXT = (ReplayedCall.NEW, ReplayedCall.RETRIED, ReplayedCall.CHANGED)


def refusal_of(status: ReplayStatus) -> str:
    """Returns why a rescue or a rerun was refused; nothing if it was not."""
    if status.state != ReplayStatus.REFUSED:
        return ""
    report = status.reports[0]
    advice = f" {_FORCE}" if report.needs_force else ""
    return f"Run {run_name(report.wf_run_id)} cannot move to {_version(report)}. {report.refusal}{advice}"


def lines_of(status: ReplayStatus) -> list[str]:
    """Returns the calls and the notes of each run, without the refusal."""
    if status.state == ReplayStatus.PENDING:
        return [AWAITS_WORKER]
    lines = []
    for report in status.reports:
        details = [*map(_sentence, report.calls), *report.notes]
        if report.unlisted_calls:
            details.insert(len(report.calls), f"Further calls: {report.unlisted_calls:,}")
        if details:
            lines += [f"Run {run_name(report.wf_run_id)} with {_version(report)}:", *(f"  {it}" for it in details)]
    return lines


def next_calls(status: ReplayStatus) -> list[ReplayedCall]:
    """Returns the calls that begin with the repair."""
    return [call for report in status.reports for call in report.calls if call.role in _NEXT]


def summary_of(status: ReplayStatus) -> str:
    """Returns one line with the calls that begin or differ."""
    calls = (call for report in status.reports for call in report.calls if call.role != ReplayedCall.ADOPTED)
    return "; ".join(map(_sentence, calls))


def _version(report: ReplayReport) -> str:
    id = report.destination
    return f"version {id.major_version}.{id.revision}" if id.name else "the latest version"


def _sentence(call: ReplayedCall) -> str:
    new = _call_text(call, call.arguments)
    old = _call_text(call, call.earlier_arguments)
    match call.role:
        case ReplayedCall.RETRIED:
            kept = ", with the same idempotency key" if call.kind == RecordedStep.TASK else ""
            return f"Next: {new}, as before{kept}"
        case ReplayedCall.CHANGED:
            return f"Next: {new}. The failed call had {_changes(call)}{_CONSEQUENCES.get(call.kind, '')}"
        case ReplayedCall.ADOPTED:
            return f"Still open: {new}"
        case ReplayedCall.UNMATCHED if call.arguments:
            return f"Already done: {old}. The new code would have called {new}"
        case ReplayedCall.UNMATCHED:
            return f"Already done: {old}, which the new code has not asked for"
        case ReplayedCall.ABANDONED:
            return f"To be cancelled: {old}, which the new code has not asked for"
        case ReplayedCall.OMITTED:
            return f"Not executed: {new}, because the run is past it"
        case _:
            return f"Next: {new}"


def _call_text(call: ReplayedCall, arguments: Sequence[ActivationVariable]) -> str:
    listed = ", ".join(f"{argument.name}={_text(data_of_message(argument.value))}" for argument in arguments)
    if call.kind == RecordedStep.EVENT:
        return f"the event {call.target}" + (f" with {listed}" if listed else "")
    return f"{call.target}({listed})"


def _text(data: object) -> str:
    return json.dumps(data, ensure_ascii=False)


def _changes(call: ReplayedCall) -> str:
    old, new = (
        {it.name: data_of_message(it.value) for it in side} for side in (call.earlier_arguments, call.arguments)
    )
    return ", ".join(_changed_fields("", old, new)) or "other arguments"


def _changed_fields(path: str, old: object, new: object) -> Iterator[str]:
    """Yields `PATH=VALUE` for each old field that has another value now."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name in old | new:
            yield from _changed_fields(f"{path}.{name}" if path else name, old.get(name), new.get(name))
    elif old != new:
        yield f"{path}={_text(old)}"
