"""Runs the shortest soak, and shows that its checks find faults."""

from __future__ import annotations

import os
import threading
from pathlib import Path
from typing import Any, cast

import pytest

from littlehorse._connection.admin.cluster_view import SLOTS
from littlehorse.model import (
    ExternalEventList,
    LHStatus,
    TaskAttempt,
    TaskRun,
    TaskRunId,
    TaskStatus,
    Variable,
    VariableValue,
    WfRun,
    WfRunId,
    WfRunIdList,
)
from tests.server.cluster.live.growth import checks
from tests.server.cluster.live.growth.calls import Caller
from tests.server.cluster.live.growth.history import (
    STEPS,
    Execution,
    Loss,
    Span,
    faults_of_chain,
    may_be_lost,
    output_of,
    outputs_at,
    repeatable,
)
from tests.server.cluster.live.growth.load import STEPS_BEFORE_EVENT, Load, Write
from tests.server.cluster.live.growth.soak import Soak, Targets

EVERYWHERE = frozenset(range(SLOTS))


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_a_growing_cluster_survives_disasters(tmp_path: Path) -> None:
    """Four servers split their shard, get a fifth one, and lose one for a moment and two for good. In between, a value
    is erased and a disk is full. A backup and a moment are restored."""
    if os.geteuid() != 0:
        pytest.skip("only root can mount the small disk that this test fills")
    changes = {"splits": 1, "moves": 0, "kills": 1, "restores": 1, "erasures": 1, "full_disks": 1, "losses": 1}
    targets = Targets(
        operations=500, servers=4, total_losses=0, rate=25, pause=0, changes_max=1, task_timeout=30, **changes
    )
    outcome = Soak(tmp_path, targets).run()
    assert outcome.violations == []
    once = ("splits", "kills", "added servers", "full disks", "backups", "moments", "erasures")
    assert [outcome.counts[name] for name in once] == [1] * len(once)
    assert outcome.counts["shards from replicas"] > 0


def _chain() -> tuple[list[TaskRun], list[Execution]]:
    """Returns a sound chain, whose task N was executed at 10 N ms."""
    executions, latest = [], 0
    for step in range(STEPS):
        executions.append(Execution(str(step), 0, latest, latest := output_of(step, latest), 10 * step))
    return [_task(execution) for execution in executions], executions


def _task(execution: Execution) -> TaskRun:
    attempt = TaskAttempt(output=VariableValue(int=execution.output))
    return TaskRun(id=TaskRunId(task_guid=execution.task), status=TaskStatus.TASK_SUCCESS, attempts=[attempt])


def test_lost_doubled_and_swapped_tasks_are_found() -> None:
    """Each task gets the output of the previous one."""
    tasks, executions = _chain()
    assert not list(faults_of_chain(tasks, executions))
    assert "has 49 tasks" in next(faults_of_chain(tasks[1:], executions))
    for attempt in (0, 1):
        twice = executions[7]._replace(attempt=attempt, output=-1)
        assert "twice" in next(faults_of_chain(tasks, [*executions, twice]))
    swapped = [*executions[:7], executions[7]._replace(input=3), *executions[8:]]
    assert "a task got 3" in next(faults_of_chain(tasks, swapped))
    tasks[7].attempts[0].output.int = -1
    assert "lacks the output" in next(faults_of_chain(tasks, executions))


def test_only_an_announced_loss_excuses_a_repetition() -> None:
    """Task 7 was executed in vain at 65 ms."""
    tasks, executions = _chain()
    executions.insert(7, executions[7]._replace(output=-1, time_ms=65))

    def is_excused(slots: frozenset[int], span: Span) -> bool:
        return not list(faults_of_chain(tasks, executions, repeatable([Loss(slots, span)], "run", executions)))

    # In the second case, its report may have followed the copy. In the third one, a later task rules that out.
    spans = [Span(61, 66), Span(68, 69), Span(71, 90), Span(40, 64)]
    assert [is_excused(EVERYWHERE, span) for span in spans] == [True, True, False, False]
    assert not is_excused(frozenset(), spans[0])
    calls = [Span(0, 60), Span(0, 61), Span(66, 70), Span(67, 70)]
    assert [may_be_lost([Loss(EVERYWHERE, spans[0])], "run", call) for call in calls] == [False, True, True, False]


def test_a_copy_has_the_outputs_of_its_time() -> None:
    _, executions = _chain()
    outputs = [it.output for it in executions]
    assert outputs_at(Span(-1, -1), executions) == {0}
    assert outputs_at(Span(75, 75), executions) == set(outputs[6:8])
    assert outputs_at(Span(75, 95), executions) == set(outputs[6:10])


class _Copy:
    """A restored server with the state of 75 ms, and the records of its original."""

    def __init__(self) -> None:
        self.load = Load(cast(Caller, self), 1, threading.Event())
        _, self.load.executions["chain-0"] = _chain()
        times = {"chain-0": 0, "ledger-0": 0, "erased": 10, "kept": 70, "late": 80}
        self.load.starts = {id: _write(time_ms) for id, time_ms in times.items()}
        self.load.erasures = {"erased": Span(20, 30)}
        self.load.entries["ledger-0"] = [_write(10), _write(20), _write(80)]
        self.runs = ["chain-0", "ledger-0", "kept"]
        self.latest = self.load.executions["chain-0"][7].output
        self.entries = [0, 1]
        self.status = LHStatus.COMPLETED

    def call(self, rpc: str, _request: object) -> Any:
        value = VariableValue(json_arr=str(self.entries))
        if getattr(_request, "name", "") == "latest":
            value.int = self.latest
        return {
            "SearchWfRun": WfRunIdList(results=[WfRunId(id=id) for id in self.runs]),
            "GetVariable": Variable(value=value),
            "GetWfRun": WfRun(status=self.status),
            "ListExternalEvents": ExternalEventList(),
        }.get(rpc)

    def faults(self, time_ms: int = 75) -> str:
        return "; ".join(checks.faults_of_copy(cast(Caller, self), self.load, Span(time_ms, time_ms)))


def _write(time_ms: int) -> Write:
    return Write("", WfRunId(), "", Span(time_ms, time_ms + 1))


@pytest.mark.parametrize(
    ("field", "value", "fault"),
    [
        ("runs", ["chain-0", "ledger-0"], "kept is lost"),
        ("runs", ["chain-0", "ledger-0", "kept", "kept"], "kept is found twice"),
        ("runs", ["chain-0", "ledger-0", "kept", "late"], "late is found"),
        ("runs", ["chain-0", "ledger-0", "kept", "erased"], "erased is found"),
        ("latest", 0, "has the output 0"),
        ("entries", [1], "lacks the entries [0]"),
        ("entries", [1, 0], "out of order"),
        ("entries", [0, 1, 1], "twice"),
        ("entries", [0, 1, 2], "too early"),
        ("status", LHStatus.RUNNING, "misses its event"),
    ],
)
def test_a_wrong_restore_is_found(monkeypatch: pytest.MonkeyPatch, field: str, value: object, fault: str) -> None:
    monkeypatch.setattr(checks, "END_SECONDS", 0)
    copy = _Copy()
    assert copy.faults() == ""
    setattr(copy, field, value)
    assert fault in copy.faults()


def test_an_event_that_a_restore_has_dropped_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checks, "END_SECONDS", 0)
    copy, last = _Copy(), STEPS_BEFORE_EVENT - 1
    copy.load.events["chain-0"], copy.latest = _write(0), copy.load.executions["chain-0"][last].output
    with pytest.raises(AssertionError, match="does not get its event"):
        copy.faults(10 * last + 5)
