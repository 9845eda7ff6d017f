"""Describes for an operator what a run would do with the new code (03/E-3006). The server applies the masks.

The report is made from a `Verdict`: the execution (*play*) of the new code from whose end the run would continue, and
the *doubts*, which are risks that the operator must accept by forcing the rescue. Each listed call has a *role*, such
as new, retried or abandoned.
"""

from __future__ import annotations

import copy
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationVariable,
    RecordedStep,
    ReplayedCall,
    ReplayedOperation,
    ReplayReport,
)
from littlehorse._definitions.spec_extensions import RAISE, RETURN_NODE
from littlehorse.durable.format.nodes import DEADLINE, HANDLE
from littlehorse.durable.replay.decision import Verdict, unmatched_work
from littlehorse.durable.replay.matching import PlayedCall
from littlehorse.durable.replay.play import Play
from littlehorse.durable.replay.record import WORK, RecordedCall
from littlehorse.model import VariableValue
from littlehorse.utils import sendable

_CALLS_PER_ROLE_MAX = 10

_BYTES_MAX = 40 << 10
"""Size of the listed calls. The server accepts a report of 64 KiB."""

_VALUE_BYTES_MAX = 1 << 10
"""Size from which an argument is only described."""

_ENDS = {RETURN_NODE: "The run completes without a further step.", RAISE: "The run ends with an exception of its own."}


class _Entry(NamedTuple):
    """A line of the report."""

    role: ReplayedCall.Role
    call: PlayedCall | None
    """The call of the new code."""
    recorded: RecordedCall | None = None


def report_of(verdict: Verdict, operations: Sequence[ReplayedOperation], is_forced: bool) -> ReplayReport:
    """Returns the report of a verdict, whose doubts are a refusal unless the rescue is forced."""
    play = verdict.play
    notes = [*(verdict.doubts if is_forced else ()), *verdict.notes]
    if play.last_step is not None:
        notes.append(_ENDS.get(play.last_step.node_name, "The run continues as new."))
    failing = list(play.paused_messages.items())[:_CALLS_PER_ROLE_MAX]
    notes += [f"The handler of {event} fails again, and keeps waiting: {text[:300]}" for event, text in failing]
    report = ReplayReport(notes=map(sendable, notes))
    if verdict.doubts and not is_forced:
        report.refusal = " ".join(verdict.doubts)
        report.needs_force = True
    counts: Counter[int] = Counter()
    for role, call, recorded in _entries(play, operations):
        counts[role] += 1
        listed = _described(role, call, recorded) if counts[role] <= _CALLS_PER_ROLE_MAX else None
        if listed is not None and report.ByteSize() + listed.ByteSize() <= _BYTES_MAX:
            report.calls.append(listed)
        else:
            report.unlisted_calls += 1
    return report


def _entries(play: Play, operations: Sequence[ReplayedOperation]) -> Iterator[_Entry]:
    for call, operation in zip(play.pending_calls, operations, strict=True):
        # Timeouts and listeners are not listed. A changed call that keeps its work is listed as unmatched below.
        if call.open.kind in (DEADLINE, HANDLE) or (call.differs and call.keeps_work):
            continue
        if operation.is_adopted:
            yield _Entry(ReplayedCall.ADOPTED, call)
        elif call.recorded is None or call.kind not in WORK:
            yield _Entry(ReplayedCall.NEW, call)
        else:
            yield _Entry(ReplayedCall.CHANGED if call.differs else ReplayedCall.RETRIED, call, call.recorded)
    for recorded, instead in unmatched_work(play):
        if instead is not None and recorded.kind == RecordedStep.CHILD and recorded in play.script.withheld:
            continue  # the first loop has listed it as a changed call
        role = ReplayedCall.UNMATCHED if recorded.has_ended or instead else ReplayedCall.ABANDONED
        yield _Entry(role, instead, recorded)
    for call in play.omitted:
        yield _Entry(ReplayedCall.OMITTED, call)


def _described(role: ReplayedCall.Role, call: PlayedCall | None, recorded: RecordedCall | None) -> ReplayedCall:
    named = call or recorded
    assert named is not None
    new = call.arguments if call else []
    old = (recorded.arguments or []) if recorded else []
    masked = {argument.name for argument in (*new, *old) if argument.is_masked}
    described = ReplayedCall(role=role, kind=named.kind, target=named.target)
    described.arguments.extend(_shown(argument, masked) for argument in new)
    if role != ReplayedCall.RETRIED and named.kind != RecordedStep.TIMER:
        described.earlier_arguments.extend(_shown(argument, masked) for argument in old)
    return described


def _shown(argument: ActivationVariable, masked: set[str]) -> ActivationVariable:
    shown = copy.copy(argument)
    shown.is_masked = argument.name in masked
    if (size := argument.value.ByteSize()) > _VALUE_BYTES_MAX:
        shown.value.CopyFrom(VariableValue(str=f"<{size:,} bytes>"))
    return shown
