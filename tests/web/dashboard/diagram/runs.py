"""Starts runs of the workflows in each state that a diagram shows."""

from __future__ import annotations

from littlehorse import create_workflow_spec
from littlehorse.client import Client, Run
from littlehorse.config import LHConfig
from littlehorse.model import PutExternalEventDefRequest
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.diagram.workflows import CARD, fulfil, purchase, stocktaking

MANY = [f"item {number}" for number in range(99)]
"""More items than a run has active threads, so that some threads are archived."""


def start_runs(client: Client, config: LHConfig) -> None:
    """Returns when each run has ended or waits. The workers of `purchase` and `stocktaking` must run."""
    config.stub().PutExternalEventDef(PutExternalEventDefRequest(name="recalled"))
    create_workflow_spec(Workflow("fulfil", fulfil), config)
    create_workflow_spec(Workflow("moving", _first_version), config)
    create_workflow_spec(Workflow("lost", _failing_edge), config)
    ending = [
        client.start("lost", key="no-edge"),
        client.start(purchase, ["cup", "pot"], CARD, key="completed"),
        client.start(purchase, [*MANY[:9], "tea", *MANY[9:]], CARD, key="sold-out"),
        client.start(purchase, ["cup"], "", key="child-failed"),
        client.start(purchase, ["cup"], CARD, 0, key="divided"),
        client.start(stocktaking, ["cup", "tea", *MANY], key="collected"),
        client.start("fulfil", key="built", inputs={"items": ["cup", "pot"], "card": CARD}),
        client.start("fulfil", key="built-failed", inputs={"items": [*MANY[:9], "tea", *MANY[9:]]}),
    ]
    waiting = [
        client.start(purchase, ["cup", "pot", "jug"], CARD, key="stopped"),
        client.start("fulfil", key="handled", inputs={"items": ["cup"]}),
        client.start("moving", key="migrated"),
    ]
    for run in ending:
        run.wait(DEADLINE_SECONDS)
    for run in waiting:
        _wait_for_approval(run)
    stopped, handled, migrated = waiting
    stopped.stop()
    handled.send_event("recalled")
    eventually(lambda: handled.story().threads[-1].role == "INTERRUPT", "the interrupt has begun")
    _wait_for_approval(handled)
    create_workflow_spec(Workflow("moving", _second_version), config)
    assert migrated.migrate()


def _wait_for_approval(run: Run) -> None:
    eventually(lambda: [it.subject for it in run.waits_for()] == ["approved"], f"{run.id} waits for its approval")


def _failing_edge(thread: WorkflowThread) -> None:
    """Fails with an error in which the server names a node."""
    number = thread.declare_int("number", 0)
    thread.execute("notify")
    number.assign(number.divide(number))
    thread.execute("pack")


def _first_version(thread: WorkflowThread) -> None:
    thread.execute("notify")
    thread.execute("pack")
    thread.wait_for_event("approved")


def _second_version(thread: WorkflowThread) -> None:
    thread.execute("pack")
    thread.wait_for_event("approved")
    thread.execute("release")
