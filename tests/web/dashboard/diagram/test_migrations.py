"""The diagram of a migrated run shows the threads and the decisions of its earlier version."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse import create_workflow_spec
from littlehorse._web.in_process import Dashboard
from littlehorse.client import Client, Run
from littlehorse.config import LHConfig
from littlehorse.durable import each, receive, workflow
from littlehorse.model import DeleteWfSpecRequest, PutExternalEventDefRequest, WfSpecId
from littlehorse.testing import Server
from littlehorse.workflow import Workflow, WorkflowThread
from tests.durable.source.conftest import server
from tests.support.driver import EventLoopThread, eventually
from tests.web.dashboard.diagram.geometry import Shape, area, boxes, contains, only
from tests.web.dashboard.diagram.test_outcomes import served
from tests.web.dashboard.diagram.test_runs import counts, diagram_of, statuses
from tests.web.dashboard.diagram.workflows import CARD, charge, notify, pack, payment, purchase, release, reserve

__all__ = ["served", "server"]
BEFORE = "before the migration to 0.1"


async def original(items: list[str]) -> None:
    """Waits after a fan-out and a TaskGroup."""
    await each([reserve(item) for item in items], at_once=2)
    async with asyncio.TaskGroup() as group:
        group.create_task(pack())
        group.create_task(notify())
        group.create_task(payment(CARD))
    await receive("approved")


async def extended(items: list[str]) -> None:
    """Has the branches in another order, and a new step."""
    await each([reserve(item) for item in items], at_once=2)
    async with asyncio.TaskGroup() as group:
        group.create_task(payment(CARD))
        group.create_task(notify())
        group.create_task(pack())
    await receive("approved")
    await release()


async def shortened(items: list[str]) -> None:
    """Has no branches."""
    await receive("approved")


async def collecting(items: list[str]) -> None:
    """Continues after the exceptions of its branches."""
    await asyncio.gather(*[reserve(item) for item in items], return_exceptions=True)
    await receive("approved")


async def raising(items: list[str]) -> None:
    """Fails with its branches."""
    await asyncio.gather(*[reserve(item) for item in items])
    await receive("approved")


@pytest.fixture(scope="module")
def loop(server: Server) -> Iterator[EventLoopThread]:
    """The event loop of the workers, while those of the tasks run."""
    loop, workers = EventLoopThread(), server.workers(purchase)
    loop.run(workers.__aenter__())
    yield loop
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


def wait_for_approval(run: Run) -> None:
    """Returns when a run waits for nothing else."""
    eventually(lambda: [it.subject for it in run.waits_for()] == ["approved"], "the run waits for its approval")


def migrate(server: Server, loop: EventLoopThread, name: str, old: Any, new: Any, items: list[str]) -> None:
    """Starts the run `name` of a workflow of that name, and migrates it while it waits for its approval."""

    async def start_and_migrate(client: Client) -> None:
        async with server.workers(workflow(name=name)(old)):
            run = await asyncio.to_thread(client.start, name, key=name, inputs={"items": items})
            await asyncio.to_thread(wait_for_approval, run)
        async with server.workers(workflow(name=name)(new), force=True):
            assert await asyncio.to_thread(run.migrate)

    with Client() as client:
        loop.run(start_and_migrate(client))


def earlier_steps(diagram: Shape, *titles: str) -> list[Shape]:
    """Returns the steps with these titles, which must have completed in the first version."""
    found = [it for title in titles for it in boxes(diagram, title, "card")]
    assert [(it["title"], it["status"], it.get("note")) for it in found] == [
        (it, "COMPLETED", "in 0.0") for it in titles
    ]
    return found


def test_branches_keep_their_steps(server: Server, loop: EventLoopThread, served: Dashboard) -> None:
    """Each in the lane of its own call, with the version in which it has run."""
    migrate(server, loop, "extended", original, extended, ["cup"])
    diagram = diagram_of(served, "extended")
    earlier_steps(diagram, "reserve", "each", "TaskGroup")
    first, second, third = earlier_steps(diagram, "payment", "notify", "pack")
    assert first["x"] < second["x"] < third["x"]
    assert (statuses(diagram, "release"), boxes(diagram, BEFORE)) == ([""], [])


def test_removed_branches_are_in_the_frame_at_the_top(server: Server, loop: EventLoopThread, served: Dashboard) -> None:
    """In the order in which they began."""
    migrate(server, loop, "shortened", original, shortened, ["cup"])
    diagram = diagram_of(served, "shortened")
    steps = earlier_steps(diagram, "reserve", "each", "pack", "notify", "payment", "TaskGroup")
    assert all(contains(area(only(diagram, BEFORE)), area(it)) for it in steps)
    assert steps[0]["y"] < steps[2]["y"]


def test_the_steps_of_a_deleted_version_are_shown(server: Server, loop: EventLoopThread, served: Dashboard) -> None:
    """08/E-1441. In the frame at the top, because nothing tells which steps of the present version they are."""
    migrate(server, loop, "deleted", original, shortened, ["cup"])
    with LHConfig() as config:
        config.stub().DeleteWfSpec(DeleteWfSpecRequest(id=WfSpecId(name="deleted")))
    diagram = diagram_of(served, "deleted")
    frame = area(only(diagram, BEFORE))
    completed = {it["title"] for it in boxes(diagram) if contains(frame, area(it)) and it.get("status") == "COMPLETED"}
    assert completed == {"reserve", "each", "pack", "notify", "payment", "TaskGroup"}


def test_an_exception_collected_earlier_is_counted(
    server: Server, loop: EventLoopThread, served: Dashboard, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Although its thread is archived, and the present version collects none."""
    monkeypatch.setattr("littlehorse._web.dashboard.diagram.progress._EXAMINATION_SECONDS", float("inf"))
    migrate(server, loop, "raising", collecting, raising, ["tea", *map(str, range(99))])
    assert counts(only(diagram_of(served, "raising"), "reserve × 100")) == [("ERROR", 1), ("COMPLETED", 99)]


def built(name: str, change: str = "") -> Workflow:
    """Returns a version of a workflow with a decision and a handler."""

    def steps(thread: WorkflowThread) -> None:
        number = thread.declare_int("number", 0)
        thread.do_if(number.is_equal_to(0), lambda then: then.execute("pack") and None)
        if change == "renumbered":
            thread.do_if(number.is_equal_to(1), lambda then: then.execute("release") and None)
        if change != "without-step":
            failing = thread.execute(charge.name, "")
            if change != "without-handler":
                thread.handle_error(failing, lambda it: it.execute("notify") and None)
        thread.wait_for_event("approved")

    return Workflow(name, steps)


@pytest.mark.usefixtures("loop")
@pytest.mark.parametrize("change", ["renumbered", "without-handler", "without-step"])
def test_handlers_and_decisions_keep_their_way(served: Dashboard, change: str) -> None:
    """A handler that has run stays beside its step."""
    with Client() as client, LHConfig() as config:
        config.stub().PutExternalEventDef(PutExternalEventDefRequest(name="approved"))
        create_workflow_spec(built(change), config)
        run = client.start(change, key=change)
        wait_for_approval(run)
        create_workflow_spec(built(change, change), config)
        assert run.migrate()
    diagram = diagram_of(served, change)
    earlier_steps(diagram, "pack", "notify")
    assert only(diagram, "on any error")["status"] == "COMPLETED"
    assert only(diagram, "number = 0")["isTaken"]
