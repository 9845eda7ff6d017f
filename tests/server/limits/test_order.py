"""Limits that order tasks: priorities, and customers that take turns."""

from __future__ import annotations

import re
import uuid
from dataclasses import replace

import pytest

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.client import Client, InvalidRequest, Limit, NotFound
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.limits.conftest import charge
from tests.support.driver import Client as WireClient

URGENCY = Limit("urgency", task="charge", priority="urgency", fair_by="customer")


@pytest.fixture
def task(wire: WireClient) -> str:
    """A TaskDef with a new queue, which the workflows `usual` and `express` execute.

    The queue `charge` has entries of the deleted runs of earlier tests, and has counted their claims. Both change when
    the oldest task gets its turn.
    """
    name = f"charge-{uuid.uuid4().hex}"
    create_task_def(charge, name, wire.config)

    def order(thread: WorkflowThread) -> None:
        thread.execute(name, thread.declare_str("customer"), thread.declare_int("urgency"))

    for workflow in ("usual", "express"):
        create_workflow_spec(Workflow(workflow, order), wire.config)
    return name


def claimed(wire: WireClient, task: str, count: int) -> list[str]:
    """Returns the keys of the runs whose tasks a worker gets, in order."""
    return [wire.take(task).task_run_id.wf_run_id.id for _ in range(count)]


def test_urgent_tasks_come_first_and_customers_take_turns(wire: WireClient, task: str) -> None:
    """04/L-2: tasks of one customer do not delay those of another; what is urgent precedes both."""
    with Client() as client:
        client.put_limit(replace(URGENCY, task=task))
        for key, customer, urgency in (("a1", "a", 0), ("a2", "a", 0), ("a3", "a", 0), ("b1", "b", 0), ("c1", "c", 7)):
            client.start("usual", key=key, inputs={"customer": customer, "urgency": urgency})
    assert claimed(wire, task, 5) == ["c1", "a1", "b1", "a2", "a3"]


def test_nothing_waits_forever(wire: WireClient, task: str) -> None:
    """04/L-3: a task with a low priority is executed although more urgent ones wait."""
    with Client() as client:
        client.put_limit(replace(URGENCY, task=task))
        client.start("usual", key="nightly", inputs={"customer": "a", "urgency": -1})
        for number in range(12):
            client.start("usual", key=f"urgent-{number}", inputs={"customer": "a", "urgency": 1})
    assert "nightly" in claimed(wire, task, 10)


def test_a_workflow_has_a_priority(wire: WireClient, task: str) -> None:
    """04/L-2: its tasks precede those of other workflows in the same queue."""
    with Client() as client:
        client.put_limit(Limit("express", workflow="express", priority=3))
        for workflow in ("usual", "express"):
            client.start(workflow, key=workflow, inputs={"customer": "a", "urgency": 0})
    assert claimed(wire, task, 2) == ["express", "usual"]


def test_limits_are_stored_and_deleted(wire: WireClient) -> None:
    """04/L-1: a second limit with the same name replaces the first one."""
    with Client() as client:
        client.put_limit(Limit("urgency", task="charge", fair_by="customer"))
        client.put_limit(URGENCY)
        assert client.limits() == [URGENCY]
        client.delete_limit("urgency")
        assert client.limits() == []
        with pytest.raises(NotFound):
            client.delete_limit("urgency")


@pytest.mark.parametrize(
    ("limit", "reason"),
    [
        (Limit("?", task="charge", fair_by="customer"), "not a valid name"),
        (Limit("x", fair_by="customer"), "either a task or a workflow"),
        (Limit("x", task="charge", workflow="order", fair_by="customer"), "either a task or a workflow"),
        (Limit("x", task="chrage", fair_by="customer"), "There is no TaskDef 'chrage'"),
        (Limit("x", workflow="ordre", fair_by="customer"), "There is no WfSpec 'ordre'"),
        (Limit("x", task="charge", fair_by="costumer"), "no input 'costumer'; it has customer, urgency"),
        (Limit("x", workflow="order", fair_by="costumer"), "no variable 'costumer'; it has customer, urgency"),
        (Limit("x", task="charge", priority="customer"), "customer cannot be a priority"),
        (Limit("x", task="charge", priority=3), "would have the same priority"),
        (Limit("x", task="charge"), "no effect"),
        (Limit("x", task="charge", priority="urgency"), "urgency already sets the priority of charge"),
        (Limit("x", task="charge", fair_by="urgency"), "urgency already sets the value by which charge takes turns"),
    ],
)
def test_a_limit_that_cannot_work_is_refused(wire: WireClient, limit: Limit, reason: str) -> None:
    """04/L-1: the error names the reason."""
    with Client() as client:
        client.put_limit(URGENCY)
        with pytest.raises(InvalidRequest, match=re.escape(reason)):
            client.put_limit(limit)
        assert client.limits() == [URGENCY]
