"""What a server does for tasks and conditions of Python programs."""

from __future__ import annotations

import asyncio
from typing import Annotated, Any

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import AsyncClient, AsyncRun, MaskedValue
from littlehorse.config import LHConfig
from littlehorse.model import ListNodeRunsRequest
from littlehorse.testing import Server
from littlehorse.worker import Workers
from littlehorse.worker.task_definition import LHType
from littlehorse.workflow import Workflow, WorkflowThread


def test_a_task_outlives_a_deployment(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-55a: the worker stops during the task, and another one finishes the run."""
    monkeypatch.setattr("littlehorse.worker.HAND_BACK_SECONDS", 30)

    async def scenario() -> tuple[str, int]:
        has_started = asyncio.Event()

        async def ask_model() -> str:
            if not has_started.is_set():
                has_started.set()
                await asyncio.Event().wait()
            return "text"

        async with AsyncClient() as client:
            async with Workers({"ask-model": ask_model}, drain_seconds=0.01) as workers:
                await workers.ready()
                workflow = Workflow("asks", lambda thread: thread.complete(thread.execute(ask_model, retries=1)))
                await asyncio.to_thread(create_workflow_spec, workflow, LHConfig())
                run = await client.start("asks")
                await has_started.wait()
            async with Workers({"ask-model": ask_model}):
                result = await run.result(str, timeout=30)
            detail: Any = (await run.story()).threads[0].steps[1].detail
            return result, len(detail.attempts)

    assert asyncio.run(scenario()) == ("text", 2)


@pytest.mark.parametrize("limit", [1000, 1000.0])
@pytest.mark.parametrize("amount", [9.9, 10, 2000, 2000.5])
def test_numbers_in_json_compare_with_numbers(execute: Any, limit: float, amount: float) -> None:
    """01/CMP-1: JSON has one kind of number, so 5 and 5.0 are the same."""

    def body(thread: WorkflowThread) -> None:
        order, is_large = thread.declare_json_obj("order"), thread.declare_bool("is-large", False)
        thread.do_if(order.get("amount").is_greater_than(limit), lambda then: is_large.assign(True))
        thread.complete(is_large)

    assert execute(body, inputs={"order": {"amount": amount}}) is (amount > limit)


def test_masking_follows_a_variable_into_a_task(execute: Any) -> None:
    """01/MSK-2, 04/TW-60: the parameter of the task need not be masked; the worker gets the value."""
    seen = []

    async def pay(card: str, note: str, secret: Annotated[str, LHType("secret", masked=True)]) -> None:
        seen.extend([card, note, secret])

    def body(thread: WorkflowThread) -> None:
        card, note = thread.declare_str("card").masked(), thread.declare_str("note")
        thread.execute("pay", thread.format("card {0}", card), note, note)

    async def inputs(run: AsyncRun) -> list[str]:
        detail: Any = (await run.story()).threads[0].steps[1].detail
        return [each.value.str for each in detail.inputs]

    assert execute(body, {"pay": pay}, {"card": "4111", "note": "tea"}, inputs) == ["*****", "tea", "*****"]
    assert seen == ["card 4111", "tea", "tea"]


def test_masking_follows_a_variable_into_a_child_run(execute: Any) -> None:
    """01/MSK-2: the run that starts the child shows its inputs, too, and the result comes back masked."""

    def child(thread: WorkflowThread) -> None:
        card, note = thread.declare_str("card"), thread.declare_str("note").masked()
        thread.complete(thread.format("{0} {1}", card, note))

    def body(thread: WorkflowThread) -> None:
        card = thread.declare_str("card").masked()
        started = thread.run_wf("pays", {"card": card, "note": "tea"})
        thread.complete(thread.wait_for_child_wf(started))

    async def shown(run: AsyncRun) -> list[str]:
        with pytest.raises(MaskedValue):
            await run.result()
        nodes = LHConfig().stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=run.wf_run_id)).results
        inputs = next(node.run_child_wf.inputs for node in nodes if node.HasField("run_child_wf"))
        return [inputs[name].str for name in ("card", "note")]

    create_workflow_spec(Workflow("pays", child), LHConfig())
    assert execute(body, inputs={"card": "4111"}, read=shown) == ["*****", "*****"]
