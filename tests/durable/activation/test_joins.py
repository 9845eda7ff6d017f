"""The server waits for a whole `gather` and feeds an `each`, and the workflow cannot tell."""

import asyncio
import random
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

from littlehorse.client import Run, RunFailed
from littlehorse.durable import WorkflowDefinition
from littlehorse.durable.activation.plan import VersionPlan
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.model import TASK_FAILED, TASK_RUNNING, ListTaskRunsRequest, TaskRun
from littlehorse.testing import until
from tests.durable.activation import joined_programs as programs
from tests.durable.activation.joined_programs import BEGUN, DONE, DOWN, HELD, LANES
from tests.durable.waiting_server import Site, site_at, site_with
from tests.runs.calls.conftest import tree_of

SECONDS = 90
COUNT = 100
GATE = 60
"""The first of the calls at which tests hold all lanes. The server has been feeding them for a while by then."""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [value for value in vars(programs).values() if isinstance(value, WorkflowDefinition)]
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setenv("LHW_NUM_WORKER_THREADS", str(2 * LANES))
        with site_with(workflows, tmp_path_factory.mktemp("joins")) as found:
            yield found


@pytest.fixture(autouse=True)
def _forget() -> None:
    for kept in (BEGUN, DONE, DOWN, HELD):
        kept.clear()


def squares(count: int) -> list[int]:
    return [number * number for number in range(count)]


def task_runs(site: Site, run: Run[Any]) -> list[TaskRun]:
    return list(site.config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results)


def activations(site: Site, run: Run[Any]) -> int:
    return sum(task.task_def_id.name.endswith("-python-step") for task in task_runs(site, run))


def held_at_gate(site: Site, workflow: Any, *arguments: int) -> Run[Any]:
    HELD.update(range(GATE, GATE + LANES))
    run: Run[Any] = site.client.start(workflow, *arguments)
    until(lambda: len(BEGUN) == GATE + LANES)
    return run


@pytest.mark.parametrize(("name", "count"), [("gathered", 100), ("grouped", 30), ("waited", 30), ("parent", 12)])
def test_a_fan_out_takes_two_activations(site: Site, name: str, count: int) -> None:
    """03/E-2700"""
    HELD.add(count - 1)
    run = site.client.start(getattr(programs, name), count)
    until(lambda: len(DONE) == count - 1 and len(run.waits_for()) == 1)
    assert run.waits_for()[0].kind != "threads", "the branch that is left must be found among the others"
    HELD.clear()
    assert run.result(timeout=SECONDS) == squares(count)
    assert activations(site, run) == 2


def test_an_each_takes_few_activations(site: Site) -> None:
    """03/E-2701, 03/E-2702: with one activation for all lanes at a time, it would take 26."""
    run = site.client.start(programs.pooled, 300)
    assert run.result(timeout=SECONDS) == squares(300)
    assert sorted(BEGUN) == list(range(300))
    assert activations(site, run) <= 6


@pytest.mark.parametrize("how", ["race", "await", "until"])
def test_a_result_that_other_code_waits_for_is_delivered_at_once(site: Site, how: str) -> None:
    """03/E-2703"""
    HELD.update(range(1, LANES))
    run = site.client.start(programs.watched, how)
    until(lambda: 100 in DONE)
    HELD.clear()
    run.result(timeout=SECONDS)


def test_a_failure_does_not_wait_for_the_other_results(site: Site) -> None:
    """03/E-2700"""
    HELD.add(0)
    DOWN.add(20)
    run = site.client.start(programs.gathered, 30)
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    HELD.clear()
    run.rescue()
    assert run.result(timeout=SECONDS) == squares(30)
    assert sorted(DONE) == list(range(30))


def test_no_call_begins_after_a_failure_until_its_rescue(site: Site) -> None:
    """03/E-2701"""
    run = held_at_gate(site, programs.pooled, COUNT)
    DOWN.add(GATE)
    HELD.remove(GATE)
    until(lambda: any(task.status == TASK_FAILED for task in task_runs(site, run)))
    HELD.clear()
    assert run.wait(SECONDS) == "ERROR"
    assert sorted(BEGUN) == list(range(GATE + LANES))
    DOWN.clear()
    run.rescue()
    assert run.result(timeout=SECONDS) == squares(COUNT)
    assert sorted(DONE) == list(range(COUNT))


def test_a_cancellation_stops_the_calls_that_the_server_has_begun(site: Site) -> None:
    """03/E-2702"""
    run = held_at_gate(site, programs.pooled, COUNT)
    run.cancel()
    assert run.wait(SECONDS) == "EXCEPTION"
    assert not [task for task in task_runs(site, run) if task.status == TASK_RUNNING]
    assert (sorted(BEGUN), sorted(DONE)) == (list(range(GATE + LANES)), list(range(GATE)))


@pytest.mark.parametrize(
    ("name", "expected"), [("gathered", []), ("grouped", []), ("pooled", []), ("cleaned_up", [-1, -2])]
)
def test_cancelling_a_stopped_run_begins_no_cancelled_call(site: Site, name: str, expected: list[int]) -> None:
    """03/E-2905: the cancellation ends the stop, while workers are waiting for tasks."""
    queue = site.client.queue("square")
    queue.pause()
    try:
        run = site.client.start(getattr(programs, name), COUNT)
        until(lambda: len(task_runs(site, run)) > LANES)
        run.stop()
    finally:
        queue.resume()
    run.cancel()
    assert run.wait(SECONDS) == "EXCEPTION"
    assert expected == BEGUN


def test_the_rescue_of_a_cleanup_lets_all_branches_finish_theirs(site: Site) -> None:
    """03/E-2906, 03/E-8002"""
    DOWN.add(0)
    HELD.update(range(1, LANES))
    run = site.client.start(programs.compensated)
    until(lambda: DONE and len(run.waits_for()) == LANES)
    run.cancel()
    until(lambda: any(task.status == TASK_FAILED for task in task_runs(site, run)))
    assert run.wait(SECONDS) == "ERROR"
    HELD.clear()
    DOWN.clear()
    run.rescue()
    assert run.wait(SECONDS) == "EXCEPTION"
    assert sorted(DONE) == [-1, *range(2 * LANES)]


def test_a_stopped_run_is_not_fed(site: Site) -> None:
    """03/E-2701"""
    run = held_at_gate(site, programs.pooled, COUNT)
    run.stop()
    HELD.clear()
    until(lambda: run.status() == "HALTED")
    assert max(BEGUN) < GATE + LANES
    run.resume()
    assert run.result(timeout=SECONDS) == squares(COUNT)
    assert sorted(DONE) == list(range(COUNT))


def test_a_call_gets_its_arguments_as_they_are_when_it_begins(site: Site) -> None:
    """03/E-2701"""
    run = held_at_gate(site, programs.changed_meanwhile, COUNT, GATE)
    run.send_event("add", 2)
    HELD.clear()
    assert run.result(timeout=SECONDS) == [3] * (COUNT - GATE - LANES)


def test_a_wrong_call_fails_in_its_turn(site: Site) -> None:
    """03/E-2703, E-7601: wrong arguments fail the run, whatever it catches."""
    assert site.client.start(programs.with_wrong_call, 40, True).result(timeout=SECONDS) == "RuntimeError"
    assert sorted(BEGUN) == list(range(40))
    with pytest.raises(RunFailed, match=r"is invalid: square\(\) too many positional arguments"):
        site.client.start(programs.with_wrong_call, 40, False).result(timeout=SECONDS)


@pytest.mark.parametrize("name", ["pooled", "gathered"])
def test_a_rerun_repeats_the_calls_from_its_step_on(site: Site, name: str) -> None:
    """03/E-2702: each rerun is that of the previous one."""
    run = site.client.start(getattr(programs, name), 60)
    run.result(timeout=SECONDS)
    for first in (30, 45, 45, 47, 59):
        [task] = [task for task in task_runs(site, run) if task.input_variables[0].value.int == first]
        step = task.source.task_node.node_run_id
        BEGUN.clear()
        run = run.rerun(f"{step.thread_run_number}:{step.position}")
        assert run.result(timeout=SECONDS) == squares(60)
        assert sorted(BEGUN) == list(range(first, 60))


def test_the_calls_of_a_masked_run_stay_masked(site: Site) -> None:
    """03/E-2703"""
    run = site.client.start(programs.secretive, 7000, 40)
    assert run.result(timeout=SECONDS) == 40
    inputs = [task.input_variables[0] for task in task_runs(site, run) if task.task_def_id.name == "square"]
    assert [given.masked for given in inputs] == [True] * 40


def test_the_tree_has_all_calls_in_one_group(site: Site) -> None:
    run = site.client.start(programs.pooled, 40)
    run.result(timeout=SECONDS)
    [group] = tree_of(site.client, run).children
    assert [call.name for call in group.children] == ["square"] * 40


def test_a_run_moves_to_another_version_while_it_is_fed(site: Site) -> None:
    """03/E-2702"""
    before, after = programs.edited("moved")
    with site_at(site.server, [before]):
        run = held_at_gate(site, before, COUNT)
        Deployment([after]).register(site.config)
        run.migrate()
        until(lambda: site.config.stub().GetWfRun(run.wf_run_id).old_wf_spec_versions)
        HELD.clear()
        assert run.result(timeout=SECONDS) == -sum(squares(COUNT))
    assert sorted(BEGUN) == list(range(COUNT))


@pytest.mark.parametrize("migrates", [False, True])
def test_a_run_that_could_not_catch_up_repeats_no_call(site: Site, migrates: bool) -> None:
    """03/E-2702: its worker cannot read the results after which the server has begun calls."""
    before, after = programs.edited("fixed" if migrates else "rescued")
    with site_at(site.server, [before]):
        run = held_at_gate(site, before, COUNT)
        with mock.patch.object(VersionPlan, "result_reader", side_effect=ValueError("unreadable")):
            run.send_event("wake")
            assert run.wait(SECONDS) == "ERROR"
        HELD.clear()
        Deployment([after]).register(site.config)
        run.rescue(migrate=migrates)
        assert run.result(timeout=SECONDS) == (-1 if migrates else 1) * sum(squares(COUNT))
    assert sorted(DONE) == list(range(COUNT))


@pytest.mark.slow
def test_ten_times_the_calls_take_few_more_activations(site: Site) -> None:
    """03/E-2700, 03/E-2701: the runs are flushed meanwhile, and have archived parts."""
    for workflow, count, activations_max in ((programs.gathered, 1_000, 2), (programs.pooled, 3_000, 12)):
        run = site.client.start(workflow, count)
        assert run.result(timeout=SECONDS) == squares(count)
        assert activations(site, run) <= activations_max


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(4, 40))])
def test_generated_fan_outs_do_what_asyncio_does(site: Site, seed: int) -> None:
    """03/E-2700 to 03/E-2703: tasks, children, helpers that catch failures, and helpers without a step."""
    choices = random.Random(seed)
    limits = choices.choices([0, 1, 3, 10, 25], k=choices.randint(1, 3))
    weights = [choices.choice([10, 200]), 1, 1, 1]
    groups = ["".join(choices.choices("thci", weights, k=choices.randint(5, 70))) for _ in limits]
    for place, kinds in enumerate(groups):
        DOWN.update(1000 * place + index for index, kind in enumerate(kinds) if kind == "h" and index % 2)
    expected = asyncio.run(programs.mixed(groups, limits))
    expected_calls = sorted(BEGUN)
    BEGUN.clear()
    assert site.client.start(programs.mixed, groups, limits).result(timeout=SECONDS) == expected
    assert sorted(BEGUN) == expected_calls
