"""Provides a server with one shard, and a client that polls tasks one by one."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from littlehorse.testing import Server
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread


async def charge(customer: str, urgency: int) -> str:
    """Charges a customer."""
    return f"{customer} {urgency}"


def order(thread: WorkflowThread) -> None:
    """Charges the customer of the order."""
    thread.execute("charge", thread.declare_str("customer"), thread.declare_int("urgency"))


@pytest.fixture
def wire(lh_server: Server) -> Iterator[Client]:
    """A client of a server with the TaskDef `charge` and the WfSpec `order`."""
    from littlehorse import create_task_def, create_workflow_spec
    from littlehorse.workflow import Workflow

    loop_thread = EventLoopThread()
    with Client(lh_server.address, loop_thread, "limits") as client:
        create_task_def(charge, "charge", client.config)
        create_workflow_spec(Workflow("order", order), client.config)
        yield client
    loop_thread.close()
