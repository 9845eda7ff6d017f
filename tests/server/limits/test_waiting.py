"""What waits for a limit says so: in the client, in `lh runs describe` and in `lh limits list`."""

from __future__ import annotations

import pytest

from littlehorse import create_workflow_spec
from littlehorse._text.run_ids import run_name
from littlehorse.client import Client, Limit
from littlehorse.model import STARTING, TaskStatus
from littlehorse.workflow import Workflow, WorkflowThread
from tests.cli.conftest import lh
from tests.server.limits.conftest import charge
from tests.server.limits.test_commands import Lh, server_settings
from tests.server.limits.test_runs import ANN, report
from tests.support.driver import Client as WireClient
from tests.support.driver import eventually

__all__ = ["lh", "server_settings"]


def explains(run: object, text: str) -> None:
    """Waits until the run explains with this text what it waits for."""
    eventually(lambda: run.explain() == text or None, f"{run} says {text!r}, not {run.explain()!r}")  # type: ignore[attr-defined]


def test_a_task_says_what_it_waits_for(wire: WireClient, lh: Lh) -> None:
    """04/L-8: how many run, and how many wait before it."""
    with Client() as client:
        client.put_limit(Limit("customer", task=charge, by="customer", running=2))
        runs = [client.start("order", inputs={"customer": "4711", "urgency": 0}) for _ in range(5)]
        wire.take("charge")
        text = "charge waits for its turn: 2 tasks of customer 4711 run"
        explains(runs[2], f"{text}, it is the next")
        explains(runs[4], f"{text}, 2 wait before it")
        assert f"{text}, 2 wait before it" in lh(f"runs describe {runs[4].id}").out
    rows = [line.split() for line in lh("limits list").out.splitlines()]
    assert rows == [["NAME", "RUNNING", "STARTED", "WAITING"], ["customer", "2", "0", "3"]]
    rows = [line.split() for line in lh("limits list customer").out.splitlines()]
    assert rows == [["CUSTOMER", "RUNNING", "STARTED", "WAITING"], ["4711", "2", "0", "3"]]


def test_a_task_waits_for_the_end_of_a_period(wire: WireClient) -> None:
    """04/L-6, L-8."""
    with Client() as client:
        client.put_limit(Limit("mails", task="charge", starts="1/1h"))
        runs = [client.start("order", inputs={"customer": "a", "urgency": 0}) for _ in range(2)]
        wire.take("charge")
        explains(
            runs[1],
            "charge waits for its turn: 1 task started in the period of limit mails, it is the next",
        )


@pytest.mark.parametrize(("by", "shown"), [(None, ""), ("customer", " of customer ann")])
def test_a_run_says_what_it_waits_for(wire: WireClient, by: str | None, shown: str) -> None:
    """04/L-7, L-8: also before its first step."""
    with Client() as client:
        client.put_limit(Limit("one-order", workflow="order", by=by, running=1))
        runs = [client.start("order", inputs={"customer": "ann", "urgency": 0}) for _ in range(3)]
        explains(runs[2], f"it waits for its turn: 1 run{shown} is active, 1 waits before it")


def test_a_rescued_child_says_that_its_parent_waits(wire: WireClient, lh: Lh) -> None:
    """04/L-7, L-8: the parent has failed because of it, and needs a permit again."""

    def parent(thread: WorkflowThread) -> None:
        thread.wait_for_child_wf(thread.run_wf("order", ANN))

    create_workflow_spec(Workflow("parent", parent), wire.config)
    with Client() as client:
        client.put_limit(Limit("alone", workflow="parent", running=1))
        failed = client.start("parent")
        task = wire.take("charge")
        report(wire, task, TaskStatus.TASK_FAILED)
        assert failed.wait(timeout=30) == "ERROR"
        client.start("parent")
        active = wire.take("charge")
        failed.rescue()
        child = task.task_run_id.wf_run_id
        eventually(lambda: "1 run is active" in lh(f"runs describe {run_name(child)}").out, "the rescue waits")
        assert (failed.status(), wire.stub.GetWfRun(child).status) == ("STARTING", STARTING)
        report(wire, active)
        report(wire, wire.take("charge"))
        assert failed.wait(timeout=30) == "COMPLETED"
