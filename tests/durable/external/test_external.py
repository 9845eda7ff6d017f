"""A workflow whose tasks are all external needs no Python worker, or its deployment says that it does."""

import asyncio
import contextlib
import inspect
import itertools
import json
import os
from collections.abc import Iterator
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse._definitions.spec_extensions import needs_worker
from littlehorse._text.class_names import class_name
from littlehorse._web.in_process import serve
from littlehorse.client import Client, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import WorkflowDefinition, deploy, workflow
from littlehorse.durable.compiler import shortcuts
from littlehorse.model import ListNodeRunsRequest, WfRunId, WfSpec
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.external import external_programs as programs
from tests.durable.external.external_programs import CASES, IS_DOWN, MAY_END, NOTES
from tests.durable.generated import comparison, external
from tests.durable.test_shortcuts import nodes_of, outcome_of
from tests.support.driver import eventually
from tests.web.dashboard.diagram.geometry import boxes
from tests.web.dashboard.diagram.test_runs import diagram_of, statuses

LARGE = 2**40
SERVED = [programs.supervising, programs.overflowing, programs.releasing]
"""The only workflows that have a worker; `holding` as their child."""
ALONE = [*CASES, programs.approving, programs.expecting, programs.lingering, programs.hurrying, programs.guarding]
ALONE += [programs.hanging]
COMPARED: list[Any] = [programs.refusing, programs.translating, programs.compensating, programs.releasing]
WITHOUT = {each: workflow(name=f"{each.name}-without")(each.function) for each in [*COMPARED, programs.hurrying]}


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    server = lh_server_of_session
    with served(server, *programs.BODIES) as client, start_blocking_portal() as portal, contextlib.ExitStack() as stack:
        deploy(*ALONE)
        for is_enabled, workflows in ((False, WITHOUT.values()), (True, SERVED)):
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(shortcuts, "IS_ENABLED", is_enabled)
                stack.enter_context(portal.wrap_async_context_manager(portal.call(server.workers, *workflows)))
        yield client


@pytest.fixture(autouse=True)
def _reset() -> Iterator[None]:
    for each in (NOTES, IS_DOWN, MAY_END):
        each.clear()
    yield
    MAY_END.set()


def observed(outcome: Any) -> tuple[Any, list[str]]:
    """Returns a result or the class and the text of an exception, with the notes since the last call."""
    notes, NOTES[:] = list(NOTES), []
    if isinstance(outcome, RunFailed):
        return (outcome.classes[:1], outcome.text), notes
    return ((class_name(type(outcome)),), str(outcome)) if isinstance(outcome, Exception) else outcome, notes


def in_cpython(definition: WorkflowDefinition[..., Any], *arguments: Any) -> tuple[Any, list[str]]:
    with pytest.MonkeyPatch.context() as patch:
        for each in programs.EXTERNAL:
            patch.setattr(each, "is_external", False)
        try:
            return observed(asyncio.run(definition(*arguments)))
        except Exception as error:
            return observed(error)


@pytest.mark.parametrize("definition", CASES, ids=lambda it: it.name)
def test_the_server_alone_gives_the_result_of_cpython(client: Client, definition: Any) -> None:
    """03/E-1190, 03/E-1191, 03/E-1194"""
    for arguments in CASES[definition]:
        outcome = outcome_of(run := client.start(definition, *arguments))
        assert observed(outcome) == in_cpython(definition, *arguments), arguments
        assert "@activation" not in nodes_of(run)
        if definition in WITHOUT:
            other = outcome_of(client.start(WITHOUT[definition], *arguments))
            assert getattr(outcome, "name", outcome) == getattr(other, "name", other)
            NOTES.clear()


@pytest.mark.parametrize("cents", [1, -2])
def test_a_worker_takes_over_inside_handlers(client: Client, cents: int) -> None:
    run = client.start(programs.overflowing, cents, LARGE)
    assert observed(outcome_of(run)) == in_cpython(programs.overflowing, cents, LARGE)
    assert "@activation" in nodes_of(run)


@pytest.mark.slow
def test_generated_workflows_equal_cpython(client: Client, lh_server_of_session: Server) -> None:
    seeds = range(int(os.environ.get("EXTERNAL_SEEDS", "12")))
    with comparison.imported(external.module_source(seeds)) as module, start_blocking_portal() as portal:
        workflows = [getattr(module, f"main_{seed}") for seed in seeds]
        with portal.wrap_async_context_manager(portal.call(lh_server_of_session.workers, *workflows)):
            for definition, large in itertools.product(workflows, (2, LARGE)):
                run = client.start(definition, large)
                assert observed(outcome_of(run)) == in_cpython(definition, large), (definition.name, large)
                assert large == LARGE or "@activation" not in nodes_of(run), definition.name


@pytest.mark.parametrize(
    ("answers", "expected"), [({"is_approved": True}, "True none None"), (None, "The user task answer was cancelled")]
)
def test_a_form_may_lack_fields_or_be_cancelled(client: Client, answers: Any, expected: str) -> None:
    run = client.start(programs.approving)
    [task] = client.user_tasks(user="eve")
    task.cancel() if answers is None else task.complete("eve", answers)
    assert outcome_of(run) == expected


def test_a_wait_has_a_timeout(client: Client) -> None:
    """03/E-1193"""
    assert outcome_of(client.start(programs.expecting, 0.01)) == "late"
    (run := client.start(programs.expecting, 600)).send_event("cents", 5)
    assert outcome_of(run) == "5"


@pytest.mark.parametrize("definition", [programs.hurrying, WITHOUT[programs.hurrying]], ids=["with", "without"])
def test_a_timeout_waits_for_a_running_task(client: Client, lh_server_of_session: Server, definition: Any) -> None:
    """03/E-1193, 03/E-7031"""
    run = client.start(definition)
    eventually(lambda: "held" in NOTES or None, "the task has begun")
    lh_server_of_session.skip(seconds=40, patience=0.5)
    assert (run.status(), NOTES) == ("RUNNING", ["held"])
    MAY_END.set()
    assert outcome_of(run) == "done"


def test_a_run_cleans_up_after_an_error_of_the_server(client: Client, lh_server_of_session: Server) -> None:
    """03/E-7513: it needs no worker for that."""
    run = client.start(programs.hanging)
    eventually(lambda: "held" in NOTES or None, "the task has begun")
    lh_server_of_session.skip(seconds=700, patience=0.01)
    assert (run.wait(60), NOTES) == ("ERROR", ["held"])
    run.cancel()
    assert (outcome_of(run).name, NOTES) == ("cancelled", ["held", "left"])


def cancelled_during_hold(run: Any) -> list[str]:
    eventually(lambda: "held" in NOTES or None, "the task has begun")
    run.cancel()
    MAY_END.set()
    assert outcome_of(run).name == "cancelled"
    return NOTES


@pytest.mark.parametrize("large", [2, LARGE])
@pytest.mark.parametrize("definition", [programs.releasing, WITHOUT[programs.releasing]], ids=["with", "without"])
def test_cancelled_work_counts_and_is_undone(client: Client, definition: Any, large: int) -> None:
    """03/E-1192"""
    run = client.start(definition, large)
    assert cancelled_during_hold(run) == ["held", "first", f"second {large * large}", "release 1"]
    assert ("@activation" in nodes_of(run)) == (definition is not programs.releasing or large == LARGE)


@pytest.mark.parametrize("shape", ["returns", "continues"])
def test_a_cancellation_is_raised_before_its_try_ends(client: Client, shape: str) -> None:
    """03/E-2901"""
    assert cancelled_during_hold(client.start(programs.guarding, shape)) == ["held", "release"]


def test_a_run_completes_if_it_returns_before_its_cancellation(client: Client) -> None:
    """03/E-2902"""
    run = client.start(programs.guarding, "unguarded")
    eventually(lambda: "held" in NOTES or None, "the task has begun")
    run.cancel()
    MAY_END.set()
    assert run.wait(timeout=60) == "COMPLETED"


def test_a_cancelled_wait_cleans_up(client: Client) -> None:
    (run := client.start(programs.lingering)).cancel()
    assert (outcome_of(run).name, NOTES) == ("cancelled", ["left"])


def test_a_child_is_cancelled_during_its_task(client: Client) -> None:
    run = client.start(programs.supervising)
    assert cancelled_during_hold(run) == ["held", "tidy"]
    started = LHConfig().stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=WfRunId(id=run.id))).results
    [child] = [each.run_child_wf.child_wf_run_id for each in started if each.HasField("run_child_wf")]
    steps = LHConfig().stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=child)).results
    assert "@activation" not in [each.node_name for each in steps]


@pytest.mark.parametrize("definition", [programs.suppressing, programs.translating], ids=lambda it: it.name)
def test_a_rescue_retries_what_a_handler_has_passed_on(client: Client, definition: Any) -> None:
    IS_DOWN.set()
    run = client.start(definition, 1)
    assert outcome_of(run).status == "ERROR"
    IS_DOWN.clear()
    run.rescue()
    assert outcome_of(run) == in_cpython(definition, 1)[0]


@pytest.mark.parametrize("definition", [programs.refusing, WITHOUT[programs.refusing]], ids=["with", "without"])
def test_a_rescue_gets_past_a_raise_with_a_correction(client: Client, definition: Any) -> None:
    run = client.start(definition, 0)
    for paid in (0, 3):
        assert 'raise ValueError("nothing")' in outcome_of(run).traceback
        run.set_variable("paid", paid)
        run.rescue()
    assert outcome_of(run) == 3


def test_a_rescue_is_refused_after_a_compensation_but_a_rerun_is_not(client: Client) -> None:
    run = client.start(programs.compensating, 1, -3)
    assert outcome_of(run).status == "ERROR"
    with pytest.raises(Exception, match="rerun"):
        run.rescue()
    assert observed(outcome_of(run.rerun("0:4"))) == ((("OSError",), "down"), ["refund", "apologise", "apologise"])


def test_the_diagram_shows_handlers_and_helpers(client: Client, lh_server_of_session: Server) -> None:
    runs = [client.start(programs.compensating, 1, -3), client.start(programs.delegating, [-2, 1, 2])]
    runs.append(client.start(programs.refusing, 101))
    dashboard = serve("127.0.0.1:0", lh_server_of_session.address)
    assert dashboard is not None
    with contextlib.closing(dashboard):
        first, second, third = (diagram_of(dashboard, run.id) for run in runs if outcome_of(run))
    assert statuses(first, "charge") + statuses(first, "note") == ["COMPLETED", "ERROR", "COMPLETED", "COMPLETED"]
    assert statuses(second, "charge") + statuses(second, "note") == ["COMPLETED"] * 3
    assert "is too much" in json.dumps([box for box in boxes(third) if box.get("status") == "EXCEPTION"])


@pytest.mark.parametrize(
    ("definition", "text"), [(programs.grouping, "TaskGroup"), (programs.listening, "def opened")], ids=["group", "on"]
)
def test_a_deployment_names_the_line_that_now_needs_a_worker(
    client: Client, definition: Any, text: str, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-1195"""
    lines, first = inspect.getsourcelines(definition.function)
    line = first + next(at for at, each in enumerate(lines) if text in each)
    deploy(workflow(name=definition.name)(programs.holding.function))
    for _ in range(2):  # the second one finds a version that needs a worker already
        deploy(definition)
        warnings = [each for each in caplog.messages if "now needs a Python worker" in each]
        assert [f"external_programs.py:{line} " in each for each in warnings] == [True]


@pytest.mark.parametrize("definition", [programs.sharing_list, programs.sharing_field], ids=lambda it: it.name)
def test_a_change_of_a_shared_object_is_left_to_a_worker(definition: Any) -> None:
    lines, first = inspect.getsourcelines(definition.function)
    assert "append" in lines[definition.compile().worker_location.line - first]


def test_the_keys_of_a_dict_are_not_read_by_their_positions() -> None:
    assert programs.zipping_keys.compile().worker_location


def test_an_earlier_version_needs_no_worker_for_the_steps_of_unusual_values() -> None:
    def spec(function: bytes) -> WfSpec:
        test = {"format_string": {"format": {"literal_value": {"bytes": function}}}}
        edges = [{"sink_node_name": "end", "condition": test}, {"sink_node_name": "step"}]
        nodes = {"start": {"entrypoint": {}, "outgoing_edges": edges}, "end": {"exit": {}}}
        return WfSpec(
            thread_specs={"main": {"nodes": nodes | {"step": {"task": {"task_def_id": {"name": "python-step"}}}}}}
        )

    assert (needs_worker(spec(b"ok")), needs_worker(spec(b"bool"))) == (False, True)
