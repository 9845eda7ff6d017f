"""The server begins the queued tasks of a wide fan-out by itself, and the workflow cannot tell."""

import asyncio
import random
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

from littlehorse.client import Run
from littlehorse.durable import WorkflowDefinition
from littlehorse.durable.activation import steps
from littlehorse.durable.activation.plan import VersionPlan
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.model import COMPLETED, TASK_FAILED, TASK_RUNNING, ListTaskRunsRequest, TaskRun
from littlehorse.testing import until
from tests.durable.activation import joined_programs as programs
from tests.durable.activation.joined_programs import BEGUN, DONE, DOWN, HELD
from tests.durable.waiting_server import Site, site_at, site_with
from tests.runs.calls.conftest import tree_of

SECONDS = 180
OPEN = 24
"""The maximum of open tasks in most tests. The worker has room for more."""
COUNT = 150
GATE = 100
"""The first of the calls that tests hold. The server has been beginning queued calls for a while by then."""
REAL_OPEN = steps.OPEN_TASKS_MAX


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [value for value in vars(programs).values() if isinstance(value, WorkflowDefinition)]
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setenv("LHW_NUM_WORKER_THREADS", str(2 * OPEN))
        with site_with(workflows, tmp_path_factory.mktemp("queued")) as found:
            yield found


@pytest.fixture(autouse=True)
def _small_maximum(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(steps, "OPEN_TASKS_MAX", OPEN)
    for kept in (BEGUN, DONE, DOWN, HELD):
        kept.clear()


def squares(count: int) -> list[int]:
    return [number * number for number in range(count)]


def task_runs(site: Site, run: Run[Any]) -> list[TaskRun]:
    request = ListTaskRunsRequest(wf_run_id=run.wf_run_id)
    found: list[TaskRun] = []
    while True:
        page = site.config.stub().ListTaskRuns(request)
        found += page.results
        if not page.bookmark:
            return found
        request.bookmark = page.bookmark


def calls(site: Site, run: Run[Any]) -> list[TaskRun]:
    return [task for task in task_runs(site, run) if task.task_def_id.name == "square"]


def activations(site: Site, run: Run[Any]) -> int:
    return sum(task.task_def_id.name.endswith("-python-step") for task in task_runs(site, run))


def held_at_gate(site: Site, workflow: Any, count: int = COUNT) -> Run[Any]:
    """Starts a run whose tasks end one at a time up to the gate, so that no activation can get many by chance."""
    HELD.update(range(OPEN - 1), range(GATE, GATE + OPEN))
    run: Run[Any] = site.client.start(workflow, count)
    until(lambda: GATE in BEGUN)
    HELD.difference_update(range(OPEN - 1))
    until(lambda: len(BEGUN) == GATE + OPEN)
    return run


@pytest.mark.parametrize("name", ["mapped", "grouped", "waited"])
@pytest.mark.parametrize("count", [4 * OPEN, 16 * OPEN])
def test_one_activation_serves_many_queued_tasks(site: Site, name: str, count: int) -> None:
    """03/E-2704, 03/E-2705: all open tasks but one are slow, so each result arrives alone."""
    HELD.update(range(OPEN - 1))
    run = site.client.start(getattr(programs, name), count)
    until(lambda: count - 1 in DONE, seconds=SECONDS)
    HELD.clear()
    assert run.result(timeout=SECONDS) == squares(count)
    assert sorted(BEGUN) == list(range(count))
    assert activations(site, run) <= 5 + count // OPEN


@pytest.mark.slow
@pytest.mark.parametrize("count", [2_048, 8_192])
def test_the_activations_per_task_do_not_grow_with_the_width(
    site: Site, count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-2704, 03/E-2705: with the real maximum. The run is flushed meanwhile, and has archived parts."""
    monkeypatch.setattr(steps, "OPEN_TASKS_MAX", REAL_OPEN)
    run = site.client.start(programs.mapped, count)
    assert run.result(timeout=SECONDS) == squares(count)
    assert sorted(BEGUN) == list(range(count))
    assert activations(site, run) <= 8 + count // 512


def test_exactly_the_maximum_of_tasks_is_open(site: Site) -> None:
    """03/E-2705"""
    run = held_at_gate(site, programs.mapped)
    assert len(calls(site, run)) == GATE + OPEN
    HELD.clear()
    assert run.result(timeout=SECONDS) == squares(COUNT)
    [group] = tree_of(site.client, run).children
    assert [call.name for call in group.children] == ["square"] * COUNT


def test_the_code_after_one_of_several_fan_outs_continues_at_once(site: Site) -> None:
    """03/E-2704: the first `gather` ends while the server begins the calls of the second."""
    HELD.update(range(1, OPEN), range(GATE, GATE + OPEN))
    run = site.client.start(programs.side_by_side, OPEN, COUNT)
    until(lambda: GATE in BEGUN)
    HELD.difference_update(range(1, OPEN))
    assert run.result(timeout=SECONDS) == squares(OPEN)


def test_a_failure_and_its_rescue_repeat_no_call(site: Site) -> None:
    """03/E-2704"""
    run = held_at_gate(site, programs.mapped)
    DOWN.add(GATE)
    HELD.remove(GATE)
    until(lambda: any(task.status == TASK_FAILED for task in calls(site, run)))
    HELD.clear()
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    run.rescue()
    assert run.result(timeout=SECONDS) == squares(COUNT)
    assert sorted(DONE) == list(range(COUNT))


@pytest.mark.parametrize("name", ["mapped", "grouped"])
def test_a_cancellation_stops_the_calls_that_the_server_has_begun(site: Site, name: str) -> None:
    """03/E-2704"""
    run = held_at_gate(site, getattr(programs, name))
    run.cancel()
    assert run.wait(SECONDS) == "EXCEPTION"
    assert not [task for task in calls(site, run) if task.status == TASK_RUNNING]
    assert (sorted(BEGUN), sorted(DONE)) == (list(range(GATE + OPEN)), list(range(GATE)))


def test_a_stopped_run_begins_no_queued_call(site: Site) -> None:
    """03/E-2704"""
    run = held_at_gate(site, programs.mapped)
    run.stop()
    HELD.clear()
    until(lambda: run.status() == "HALTED")
    assert len(calls(site, run)) == GATE + OPEN
    run.resume()
    assert run.result(timeout=SECONDS) == squares(COUNT)
    assert sorted(DONE) == list(range(COUNT))


def test_queued_calls_stay_masked(site: Site) -> None:
    """03/E-2704"""
    HELD.update(range(7000, 7000 + OPEN - 1))
    run = site.client.start(programs.secretly_mapped, 7000, COUNT)
    until(lambda: 7000 + COUNT - 1 in DONE)
    HELD.clear()
    assert run.wait(SECONDS) == "COMPLETED"
    assert [task.input_variables[0].masked for task in calls(site, run)] == [True] * COUNT
    assert activations(site, run) <= 5 + COUNT // OPEN


def test_a_rerun_repeats_the_calls_from_its_step_on(site: Site) -> None:
    """03/E-2704: each rerun is that of the previous one."""
    run = held_at_gate(site, programs.mapped)
    HELD.clear()
    run.result(timeout=SECONDS)
    for first in (90, 70, 70, 72, 110, COUNT - 1):
        [task] = [task for task in calls(site, run) if task.input_variables[0].value.int == first]
        step = task.source.task_node.node_run_id
        BEGUN.clear()
        run = run.rerun(f"{step.thread_run_number}:{step.position}")
        assert run.result(timeout=SECONDS) == squares(COUNT)
        assert sorted(BEGUN) == list(range(first, COUNT))


def test_a_run_moves_to_another_version_while_its_queue_is_served(site: Site) -> None:
    """03/E-2704"""
    before, after = programs.edited_gather("moved-queue")
    with site_at(site.server, [before]):
        run = held_at_gate(site, before)
        Deployment([after]).register(site.config)
        run.migrate()
        until(lambda: site.config.stub().GetWfRun(run.wf_run_id).old_wf_spec_versions)
        HELD.clear()
        assert run.result(timeout=SECONDS) == -sum(squares(COUNT))
    assert sorted(BEGUN) == list(range(COUNT))


@pytest.mark.parametrize("migrates", [False, True])
def test_a_run_that_could_not_catch_up_repeats_no_call(site: Site, migrates: bool) -> None:
    """03/E-2704: its worker cannot read the results after which the server has begun queued calls."""
    before, after = programs.edited_gather("fixed-queue" if migrates else "rescued-queue")
    with site_at(site.server, [before]):
        run = held_at_gate(site, before)
        with mock.patch.object(VersionPlan, "result_reader", side_effect=ValueError("unreadable")):
            HELD.remove(GATE)
            until(lambda: GATE in DONE)
            run.send_event("wake")
            assert run.wait(SECONDS) == "ERROR"
        HELD.clear()
        Deployment([after]).register(site.config)
        run.rescue(migrate=migrates)
        assert run.result(timeout=SECONDS) == (-1 if migrates else 1) * sum(squares(COUNT))
    assert sorted(DONE) == list(range(COUNT))


def test_many_completed_threads_are_archived_together(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-921: ten completed threads are fewer than a sixteenth of 321, and twenty are not."""
    monkeypatch.setattr(steps, "OPEN_TASKS_MAX", REAL_OPEN)
    HELD.update(range(10, 320))
    run = site.client.start(programs.mapped, 320)

    def statuses() -> list[int]:
        return [thread.status for thread in site.config.stub().GetWfRun(run.wf_run_id).thread_runs]

    until(lambda: statuses().count(COMPLETED) == 10)
    HELD.difference_update(range(10, 20))
    until(lambda: len(statuses()) == 301)
    assert COMPLETED not in statuses()
    HELD.clear()
    assert run.result(timeout=SECONDS) == squares(320)


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(4, 40))])
def test_generated_fan_outs_with_a_queue_do_what_asyncio_does(site: Site, seed: int) -> None:
    """03/E-2704, 03/E-2705: beside children, helpers that catch failures, and the lanes of an `each`."""
    choices = random.Random(seed)
    limits = [0, *choices.choices([0, 0, 3, 10], k=choices.randint(0, 3))]
    weights = [choices.choice([10, 200]), 1, 1, 1]
    groups = ["".join(choices.choices("thci", weights, k=choices.randint(5, 120))) for _ in limits]
    for place, kinds in enumerate(groups):
        DOWN.update(1000 * place + index for index, kind in enumerate(kinds) if kind == "h" and index % 2)
    expected = asyncio.run(programs.mixed(groups, limits))
    expected_calls = sorted(BEGUN)
    BEGUN.clear()
    assert site.client.start(programs.mixed, groups, limits).result(timeout=SECONDS) == expected
    assert sorted(BEGUN) == expected_calls
