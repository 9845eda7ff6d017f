"""Runs a nightly report, for pictures of its calls: threads, a loop, a child run, a retry, an event and a user."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.model import (
    CompleteUserTaskRunRequest,
    ExternalEventDefId,
    ListUserTaskRunRequest,
    PutExternalEventDefRequest,
    PutExternalEventRequest,
    PutUserTaskDefRequest,
    WfRunId,
)
from littlehorse.worker import WorkerContext
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.support.driver import Client, eventually

USUAL, LAST = ("report-12-22", "report-12-23"), "report-12-24"
BRANCHES = 24
# Seconds that each task takes usually, and in the last run.
SECONDS = {
    "export-orders": (0.6, 0.7),
    "fetch-rates": (0.5, 0.5),
    "check-totals": (0.5, 2.2),
    "render-charts": (0.7, 0.7),
    "render-pdf": (0.5, 0.5),
    "publish": (0.6, 0.6),
}
# Seconds until the bank's statement arrives, and until the report is approved.
REACTION_SECONDS = 1.2


def task(name: str) -> Callable[..., Awaitable[None]]:
    """Returns a task that takes the time of `SECONDS`. That of the exchange rates needs a second attempt."""

    async def work(context: WorkerContext) -> None:
        await asyncio.sleep(SECONDS[name][context.wf_run_id.id == LAST])
        if name == "fetch-rates" and context.attempt_number == 0:
            raise ConnectionError("the bank answers 503")

    return work


async def sum_branch(number: int) -> int:
    """Takes longer for one branch."""
    await asyncio.sleep(0.4 if number == BRANCHES // 2 else 0.04)
    return number + 1


def rendering(thread: WorkflowThread) -> None:
    """The child run."""
    thread.execute("render-charts")
    thread.execute("render-pdf")


def nightly_report(thread: WorkflowThread) -> None:
    """Collects figures in two threads, renders them, and publishes them after an approval."""

    def branches(side: WorkflowThread) -> None:
        number = side.declare_int("branch", 0)
        side.do_while(number.is_less_than(BRANCHES), lambda body: number.assign(body.execute("sum-branch", number)))

    def bank(side: WorkflowThread) -> None:
        side.execute("fetch-rates", retries=1)
        side.wait_for_event("statement")

    thread.execute("export-orders")
    threads = [thread.spawn_thread(branches, "branches"), thread.spawn_thread(bank, "bank")]
    thread.wait_for_threads(SpawnedThreads.from_list(*threads))
    thread.execute("check-totals")
    thread.wait_for_child_wf(thread.run_wf("rendering"))
    thread.assign_user_task("approve", user_id="ada")
    thread.execute("publish")


def run_reports(client: Client) -> None:
    """Registers the report, and completes three runs of it. The last one is slower."""
    for name, function in ({name: task(name) for name in SECONDS} | {"sum-branch": sum_branch}).items():
        create_task_def(function, name, client.config)
        client.serve(name, function)
    client.stub.PutExternalEventDef(PutExternalEventDefRequest(name="statement"))
    client.stub.PutUserTaskDef(PutUserTaskDefRequest(name="approve"))
    create_workflow_spec(Workflow("rendering", rendering), client.config)
    create_workflow_spec(Workflow("nightly-report", nightly_report), client.config)
    for id in (*USUAL, LAST):
        _run_report(client, WfRunId(id=id))


def _run_report(client: Client, id: WfRunId) -> None:
    client.start("nightly-report", id=id.id)
    time.sleep(3 * REACTION_SECONDS)
    client.stub.PutExternalEvent(
        PutExternalEventRequest(wf_run_id=id, external_event_def_id=ExternalEventDefId(name="statement"))
    )
    [form] = eventually(lambda: client.stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=id)).results, "a form")
    time.sleep(REACTION_SECONDS)
    client.stub.CompleteUserTaskRun(CompleteUserTaskRunRequest(user_task_run_id=form.id, user_id="ada"))
    client.wait(id)
