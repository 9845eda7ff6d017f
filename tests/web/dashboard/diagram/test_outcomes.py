"""The diagram of a run tells its latest round from earlier ones, and the cause of its failure from other failures."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse import create_workflow_spec
from littlehorse._connection.admin.client import rpc_on
from littlehorse._runs.story import describe_run
from littlehorse._runs.story.run_data import fetch_run_data
from littlehorse._web.in_process import Dashboard, serve
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.durable.paused_handlers import dismiss_when_failed
from tests.durable.source.conftest import server
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually
from tests.web.dashboard.diagram import outcomes
from tests.web.dashboard.diagram.geometry import Shape, boxes, only
from tests.web.dashboard.diagram.test_runs import diagram_of, statuses
from tests.web.dashboard.diagram.test_statements import listening

__all__ = ["server"]
FAILING = (outcomes.after_a_child, outcomes.after_branches, outcomes.in_groups)


@pytest.fixture(scope="module")
def client(server: Server) -> Iterator[Client]:
    """A client of the server, while the workers run."""
    loop, workers = (
        EventLoopThread(),
        server.workers(listening, *FAILING, outcomes.after_a_rescue, outcomes.shrinking, outcomes.alternating),
    )
    loop.run(workers.__aenter__())
    with Client() as connected:
        yield connected
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


@pytest.fixture(scope="module")
def served(server: Server) -> Iterator[Dashboard]:
    """The dashboard of the server."""
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    yield dashboard
    dashboard.close()


def test_a_handler_shows_the_exception_that_it_has_raised(client: Client, served: Dashboard) -> None:
    """The end of the run stops its wait. That is not a failure."""
    run = client.start(listening, key="listening")
    run.send_event("parts", 0)
    dismiss_when_failed(run)
    eventually(lambda: any(it.shown_status == "ERROR" for it in run.story().threads), "the handler has failed")
    run.send_event("closed")
    run.wait(DEADLINE_SECONDS)
    diagram = diagram_of(served, "listening")
    assert only(diagram, "divide raised ZeroDivisionError")["status"] == "ERROR"
    assert statuses(diagram, "parts") == statuses(diagram, "limit") == ["HALTED"]
    assert not red_steps(diagram)


def test_a_thread_may_start_while_a_run_is_read(client: Client) -> None:
    """It is newer than the record of the run, and was not archived."""
    run = client.start(listening)
    with LHConfig() as config:
        stub = config.stub()

        def call(rpc: str, request: Any) -> Any:
            if rpc == "GetWfRun":
                return before
            return (getattr(stub, rpc, None) or rpc_on(config.channel(), rpc))(request)

        before = stub.GetWfRun(run.wf_run_id)
        run.send_event("parts", 0)
        dismiss_when_failed(run)
        eventually(lambda: any(it.shown_status == "ERROR" for it in run.story().threads), "the handler has failed")
        assert stub.GetWfRun(run.wf_run_id).greatest_threadrun_number > before.greatest_threadrun_number
        assert len(describe_run(fetch_run_data(call, run.wf_run_id)).threads) == len(before.thread_runs)
    run.send_event("closed")


def red_steps(diagram: Shape) -> list[str]:
    """Returns the titles of the boxes that show a failure which is not handled, without frames and waits."""
    failed = [it for it in boxes(diagram) if it.get("status") in ("ERROR", "EXCEPTION") and not it["isHandled"]]
    return [it["title"] for it in failed if it["shape"] != "frame" and it["kind"] != "wait_for_threads"]


@pytest.mark.parametrize("definition", FAILING)
def test_only_the_cause_of_a_failed_run_is_red(client: Client, served: Dashboard, definition: Any) -> None:
    """The page opens at the first red step. A failure is handled also if a thread or a run above it handles it."""
    run = client.start(definition)
    run.wait(DEADLINE_SECONDS)
    diagram = diagram_of(served, run.id)
    assert red_steps(diagram)[0] == "last"
    assert {(it["status"], it["isHandled"]) for it in boxes(diagram, "early", "card") if it["status"]} == {
        ("ERROR", True)
    }
    for frame in boxes(diagram, "early × 5"):
        assert frame["isHandled"]
        assert [it["status"] for it in frame["counts"] if it["isHandled"]] == ["ERROR"]


def test_the_threads_of_a_shortcut_are_drawn_as_branches(client: Client, served: Dashboard) -> None:
    """They fail by the rules of the contract, and another node waits for them."""
    deploy(outcomes.without_a_worker)
    run = client.start(outcomes.without_a_worker, [1])
    run.wait(DEADLINE_SECONDS)
    diagram = diagram_of(served, run.id)
    assert (red_steps(diagram), statuses(diagram, "gather")) == (["last"], ["ERROR"])


def test_failures_that_a_built_workflow_handles_are_not_red(client: Client, served: Dashboard) -> None:
    """Also not that of a child run whose wait is another step."""
    with LHConfig() as config:
        create_workflow_spec(Workflow("built", outcomes.built), config)
    client.start("built", key="built").wait(DEADLINE_SECONDS)
    assert red_steps(diagram_of(served, "built")) == ["last"]


def test_a_skipped_step_is_not_red(client: Client, served: Dashboard) -> None:
    """It was before the rescue."""
    run = client.start(outcomes.after_a_rescue)
    run.wait(DEADLINE_SECONDS)
    assert red_steps(diagram_of(served, run.id)) == ["early"]
    run.rescue(skip=True)
    run.wait(DEADLINE_SECONDS)
    eventually(lambda: red_steps(diagram_of(served, run.id)) == ["last"], "only the second failure is red")


@pytest.mark.parametrize(("first", "shown"), [("cup", "round 3, item 1"), ("tea", "round 1, item 1")])
def test_a_fan_out_in_a_loop_opens_at_its_latest_round(
    client: Client, served: Dashboard, first: str, shown: str
) -> None:
    """A failed thread still comes first. The title does not claim that all threads ran at once."""
    run = client.start(outcomes.shrinking, first)
    run.wait(DEADLINE_SECONDS)
    frame = only(diagram_of(served, run.id), "reserve, 9 in 3 rounds")
    assert frame["pager"]["title"] == shown
    assert frame["width"] >= 7 * len(f"{shown}, failed, handled") + 80  # with two buttons


def earlier_steps(diagram: Shape) -> set[str]:
    """Returns the titles of the steps that are marked as those of an earlier round."""
    return {it["title"] for it in boxes(diagram) if it.get("note") == "earlier round"}


@pytest.mark.parametrize(("rounds", "earlier"), [(1, set()), (2, {"notify"}), (3, {"pack"}), (4, {"notify", "pack"})])
def test_a_step_outside_the_latest_round_says_so(
    client: Client, served: Dashboard, rounds: int, earlier: set[str]
) -> None:
    """08/E-1440. Although the run records neither its decisions nor its rounds."""
    run = client.start(outcomes.alternating, rounds)
    run.wait(DEADLINE_SECONDS)
    assert earlier_steps(diagram_of(served, run.id)) == earlier


def test_the_last_test_of_a_built_loop_is_no_round(client: Client, served: Dashboard) -> None:
    """Its run records that test."""
    with LHConfig() as config:
        create_workflow_spec(Workflow("built-loop", outcomes.built_loop), config)
    client.start("built-loop", key="built-loop").wait(DEADLINE_SECONDS)
    assert earlier_steps(diagram_of(served, "built-loop")) == {"notify"}
