"""The server executes trivial parts of a workflow without a worker, and the results stay those of CPython."""

import asyncio
import contextlib
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse.client import Client, InvalidRequest, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import TaskDefinition, WorkflowDefinition, workflow
from littlehorse.durable.compiler import shortcuts
from littlehorse.model import ListNodeRunsRequest, ListTaskRunsRequest, WfRunId
from littlehorse.testing import Server
from tests.durable import shortcut_programs as programs
from tests.durable.background_workers import served
from tests.durable.shortcut_programs import Customer, Line, Order
from tests.support.driver import eventually

WORKFLOWS = {name: it for name, it in vars(programs).items() if isinstance(it, WorkflowDefinition)}
WITHOUT = {name: workflow(name=f"{it.name}-without")(it.function) for name, it in WORKFLOWS.items()}
ORDER = Order(1, [Line("pen", 2.0)], extra={"key": 1})

CASES: list[tuple[str, tuple[Any, ...], int]] = [
    ("chain", (3,), 0),
    ("summing", (1, 8), 0),
    ("summing", (5, 0), 0),
    ("summing", (2**62, 2**62 + 3), 3),
    ("dividing", (7, -2), 0),
    ("dividing", (7, 0), 1),
    ("dividing", (2**40, 3), 1),
    ("counting_down", (4,), 0),
    ("counting_down", (8,), 0),
    ("pricing", (3, 2.0), 0),
    ("changing_items", (4,), 1),
    ("aliasing", (3,), 2),
    ("reverting", (1,), 2),
    ("logging_first", (8,), 2),
    ("large", (2,), 4),  # the variables do not fit into one request
    ("unbound", (True,), 0),
    ("unbound", (False,), 1),
    ("reading", (ORDER, "a"), 0),
    ("reading", (Order(1, []), "b"), 1),
    ("reading", (Order(1, ORDER.lines, extra={"key": 1e19}), "b"), 1),
    ("reading", (Order(1, ORDER.lines, extra={"key": [None]}), "b"), 1),
    ("greeting", (Customer(name="Ada"), Decimal("1.50")), 0),
    ("parent", (2,), 0),
    ("falling_back", (-2,), 4),
    ("void", (1,), 0),
    ("void", (2,), 0),
    ("void", (-1,), 0),
    ("far_gather", ([3, 4, 5],), 0),
    ("far_gather", ([],), 0),
    ("far_gather", ([3, -4],), 0),
    ("far_in_order", ([3, 4],), 0),
    ("far_mixed", ([1, 2.5, 3],), 0),
    ("rounding", (2999.2,), 2),
    ("defaulting", (1,), 2),
    ("far_collecting", ([1, 7, 8, 9, 2, 9],), 0),
    ("far_collecting", ([9] * 700 + [1],), 0),
    ("far_collecting", ([1, 7, 8, 0],), 1),
    ("far_overflowing", ([2**40, 2**41],), 1),
]
"""A workflow with its arguments, and the number of activations that it needs."""


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    server, bodies = lh_server_of_session, (programs.far_flaky_body, programs.far_fetch_body, programs.far_say_body)
    with served(server, *bodies) as client, start_blocking_portal() as portal, contextlib.ExitStack() as stack:
        for is_enabled, workflows in ((False, WITHOUT), (True, WORKFLOWS)):
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(shortcuts, "IS_ENABLED", is_enabled)
                stack.enter_context(portal.wrap_async_context_manager(portal.call(server.workers, *workflows.values())))
        yield client


def nodes_of(run: Any) -> list[str]:
    listed = LHConfig().stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=WfRunId(id=run.id), limit=1000))
    return [each.node_name for each in listed.results]


def inputs_of(run: Any, task: TaskDefinition[..., Any]) -> list[Any]:
    listed = LHConfig().stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=WfRunId(id=run.id))).results
    return [each.input_variables[0] for each in listed if each.task_def_id.name == task.name]


def outcome_of(run: Any) -> Any:
    try:
        return run.result(timeout=60)
    except RunFailed as failed:
        return failed


def direct_outcome(definition: WorkflowDefinition[..., Any], arguments: tuple[Any, ...]) -> Any:
    try:
        return asyncio.run(definition(*arguments))
    except Exception as error:
        return error


@pytest.mark.parametrize(("name", "arguments", "activations"), CASES)
def test_results_are_the_same_with_and_without_shortcuts(
    client: Client, name: str, arguments: tuple[Any, ...], activations: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1131, 03/E-1132, 03/E-1133"""
    runs = [client.start(each[name], *arguments) for each in (WORKFLOWS, WITHOUT)]
    outcomes = [outcome_of(run) for run in runs]
    for external in (programs.far_flaky, programs.far_fetch, programs.far_say):
        monkeypatch.setattr(external, "is_external", False)
    expected = direct_outcome(WORKFLOWS[name], arguments)
    for each in outcomes:
        assert str(expected) in str(each) if isinstance(expected, Exception) else each == expected
    assert nodes_of(runs[0]).count("@activation") == activations
    assert "@activation" in nodes_of(runs[1])


@pytest.mark.parametrize("name", ["reading", "reading-without"])
def test_inputs_of_other_clients_are_read_as_a_worker_reads_them(client: Client, name: str) -> None:
    """Shortcuts rely on the server to refuse those that a worker could not read."""
    order = {"number": 1, "lines": [{"name": "pen", "price": 2}], "extra": {"key": 0}}
    assert outcome_of(client.start(name, inputs={"order": order, "mode": "a"})) == "None 2 0 a"
    for inputs, text in (
        ({"order": {"number": 1}, "mode": "a"}, "order.lines"),
        ({"order": order, "mode": "c"}, "mode"),
    ):
        with pytest.raises(InvalidRequest, match=f"Invalid value of {text}"):
            client.start(name, inputs=inputs)


def test_a_model_converts_the_ints_of_its_dataclasses(client: Client) -> None:
    for name in ("nesting", "nesting-without"):
        assert outcome_of(client.start(name, inputs={"priced": {"line": {"name": "pen", "price": 2}}})) == "2.0"


@pytest.mark.parametrize(("content", "expected"), [(2, "4"), (-9, "no -7")])
def test_an_event_continues_the_run(client: Client, content: int, expected: str) -> None:
    run = client.start(programs.waiting, 1)
    run.send_event("more", content)
    assert expected in str(outcome_of(run))
    assert nodes_of(run).count("@activation") == (content < 0)


@pytest.mark.parametrize(
    ("answers", "expected", "activations"),
    [
        ({"amount": 2, "reason": "late"}, "2.0 late", 0),
        ({"amount": 2}, "2.0 none", 0),
        (None, "The user task verdict was cancelled", 0),
    ],
)
def test_forms_and_emitted_events_need_no_worker(
    client: Client, answers: dict[str, Any] | None, expected: str, activations: int
) -> None:
    run = client.start(programs.asking, "ada")
    [task] = client.user_tasks(user="ada")
    assert task.notes == "for ada"
    if answers is None:
        task.cancel()
    else:
        task.complete("ada", answers)
        assert run.event("decided", timeout=60) == 2.0
    assert (outcome_of(run), nodes_of(run).count("@activation")) == (expected, activations)


def test_a_cancellation_reaches_the_handler_around_the_place_of_the_shortcuts(client: Client) -> None:
    run = client.start(programs.waiting, 1)
    eventually(lambda: any("more" in each for each in nodes_of(run)) or None, "the wait for the event")
    run.cancel()
    assert "cancelled" in str(outcome_of(run))
    assert sorted(each.value.int for each in inputs_of(run, programs.echo)) == [1, 101]


@pytest.mark.parametrize("workflows", [WORKFLOWS, WITHOUT], ids=["with", "without"])
def test_corrections_reach_rescued_attempts(client: Client, workflows: dict[str, Any]) -> None:
    """03/E-1134: the server evaluates `number`, and a worker `int(str(other))`."""
    run = client.start(workflows["repaired"], -1, -2)
    for name, text in (("number", "no -1"), ("other", "no -2")):
        assert text in str(outcome_of(run))
        run.set_variable(name, 5)
        run.rescue()
    assert outcome_of(run) == 10


@pytest.mark.parametrize("name", ["far_gather", "void"])
def test_a_rescue_needs_no_worker(client: Client, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(programs, "BROKEN", {4})
    run = client.start(WORKFLOWS[name], 4 if name == "void" else [3, 4, 5])
    assert "no 4" in str(outcome_of(run))
    monkeypatch.undo()
    run.rescue()
    assert outcome_of(run) == (None if name == "void" else [3, 4, 5])
    assert "@activation" not in nodes_of(run)


@pytest.mark.parametrize("name", ["far_in_order", "far_limited"])
def test_no_call_starts_after_a_failed_one(client: Client, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1133"""
    monkeypatch.setattr(programs, "BROKEN", {4})
    run = client.start(WORKFLOWS[name], [3, 4, 5])
    for broken in ({4}, set()):
        assert "no 4" in str(outcome_of(run))
        assert {each.value.int for each in inputs_of(run, programs.far_flaky)} == {3, 4}
        monkeypatch.setattr(programs, "BROKEN", broken)
        run.rescue()
    assert outcome_of(run) == [3, 4, 5]


def test_shortcuts_pass_masks_on(client: Client) -> None:
    run = client.start(programs.hiding, "sesame", 41)
    outcome_of(run)
    assert [each.masked for task in (programs.say, programs.echo) for each in inputs_of(run, task)] == [True, True]
    assert "@activation" not in nodes_of(run)


def test_a_computed_constant_is_no_part_of_the_wf_spec() -> None:
    assert b"sesame" not in programs.knowing.compile().request.SerializeToString()


def test_a_rerun_continues_in_the_middle_of_a_loop(client: Client) -> None:
    run = client.start(programs.changing_items, 4)
    expected = outcome_of(run)
    assert outcome_of(run.rerun("0:3")) == expected
