"""Retries, timeouts, crashes and operations on the runs of agents. No tool is repeated without a reason."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator
from dataclasses import replace
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from pydantic_ai import Agent, ModelMessage, ModelRetry, RunContext, Tool
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.models.function import AgentInfo, FunctionModel

from littlehorse.agents import agent_workflow
from littlehorse.agents.journal import Journal
from littlehorse.client import AsyncClient, AsyncRun, Progress
from littlehorse.exceptions import LHTaskException
from littlehorse.model import ExponentialBackoffRetryPolicy
from littlehorse.pydantic_ai import DurableAgent, StepOptions, worker_context
from littlehorse.testing import Server, async_until, until
from littlehorse.worker import Workers
from tests.pydantic_ai.features import World, calls
from tests.pydantic_ai.scripted_model import ScriptedModel
from tests.pydantic_ai.test_durable_agent import (
    HI,
    PATIENT,
    Refunds,
    approval,
    as_coroutine,
    in_event_loop,
    serving,
)

pytestmark = pytest.mark.usefixtures("lh_server")
ONCE = replace(PATIENT, retries=0)

DYING_WORKER = """
import asyncio, os, sys
from pydantic_ai import Agent
from littlehorse.pydantic_ai import DurableAgent
from littlehorse.worker import Workers
from tests.pydantic_ai.features import World, calls

async def pay():
    os._exit(7)

async def main():
    world = World()
    agent = Agent(world.model(calls("find"), calls("pay"), "done"), name="a", tools=[world.tool("find"), pay])
    async with Workers({"a-agent": DurableAgent(agent).tasks["a-agent"]}):
        await asyncio.Event().wait()

asyncio.run(main())
"""


def tools_in(world: World) -> list[str]:
    """Returns the names of the tools that were called."""
    return [effect for effect in world.effects if isinstance(effect, str)]


async def has_failed(run: AsyncRun, text: str) -> None:
    """Waits until a run has failed with this text."""
    assert await run.wait(timeout=30) == "ERROR"
    assert text in await run.explain()


@pytest.mark.slow
def test_a_tool_is_not_repeated_after_a_crash_in_it(lh_server: Server) -> None:
    """The process ends during a payment. Only a rescue repeats it, and nothing before it."""
    world = World()
    tools = [world.tool("find"), world.tool("pay")]
    agent = Agent(world.model(calls("find"), calls("pay"), "done"), name="a", tools=tools)
    durable = DurableAgent(agent, model=ONCE)

    async def check() -> None:
        await asyncio.to_thread(durable.register)
        async with AsyncClient() as client:
            run = await client.start("a", inputs=HI)
            command, root = [sys.executable, "-c", DYING_WORKER], Path(__file__).parents[2]
            assert (await asyncio.to_thread(subprocess.run, command, cwd=root, timeout=60)).returncode == 7
            await asyncio.to_thread(lh_server.skip, seconds=310)
            async with Workers(durable.tasks):
                await has_failed(run, "during a call of pay, which may have had its effect")
                assert world.effects == []
                await run.rescue()
                assert await run.result(timeout=30) == "done"

    asyncio.run(check())
    assert (tools_in(world), len(world.effects)) == (["pay"], 2)


def test_a_rescue_finds_the_steps_of_a_task_that_has_crashed_too_often(monkeypatch: pytest.MonkeyPatch) -> None:
    """The new task has no checkpoints of its own."""
    monkeypatch.setattr(agent_workflow, "CRASH_RETRIES", 0)
    world, write = World(), Journal.write

    async def crash_after_payment(journal: Journal, log: str, *entries: Any) -> None:
        await write(journal, log, *entries)
        if log == "pay()":
            raise ConnectionAbortedError("the process has ended")

    monkeypatch.setattr(Journal, "write", crash_after_payment)

    async def check() -> None:
        agent = Agent(world.model(calls("pay"), "done"), name="a", tools=[world.tool("pay")])
        async with serving(DurableAgent(agent)) as client:
            run = await client.start("a", inputs=HI)
            await has_failed(run, "the process has ended")
            await run.rescue()
            assert await run.result(timeout=30) == "done"

    asyncio.run(check())
    assert (tools_in(world), len(world.effects)) == (["pay"], 3)


@in_event_loop
async def test_a_failure_does_not_interrupt_or_repeat_other_tools() -> None:
    """Two tools fail while a payment runs. Each has its own retries, keys and checkpoints (09/E-1886)."""
    failed, attempts, paid, amounts = asyncio.Event(), [], [], []

    async def flaky(name: str) -> None:
        context = worker_context()
        await context.execute_and_checkpoint(lambda _: paid.append(f"deposit {name}"))
        amounts.append(await context.execute_and_checkpoint(lambda _: Decimal("1.10")))
        attempts.append((name, context.attempt_number, context.unique_idempotency_key))
        if len(attempts) == 2:
            failed.set()
        if context.attempt_number < 2:
            raise ConnectionError(name)

    async def pay() -> None:
        await failed.wait()
        await asyncio.to_thread(paid.append, "paid")

    model = ScriptedModel([("flaky", {"name": "a"}), ("pay", {}), ("flaky", {"name": "b"})], "Done.")
    async with serving(DurableAgent(Agent(model, name="a", tools=[flaky, pay]), tools={"flaky": PATIENT})) as client:
        assert await (await client.start("a", inputs=HI)).result(timeout=30) == "Done. "
    assert sorted(paid) == ["deposit a", "deposit b", "paid"]
    assert amounts == [Decimal("1.10")] * 6
    assert sorted(each[:2] for each in attempts) == [(name, number) for name in "ab" for number in range(3)]
    assert len({each[2] for each in attempts}) == len({(each[0], each[2]) for each in attempts}) == 2


def test_the_server_waits_between_attempts(lh_server: Server) -> None:
    """A long delay needs no worker. After a rescue, the tool has all its retries again."""
    hour = ExponentialBackoffRetryPolicy(base_interval_ms=3_600_000, multiplier=1.0, max_delay_ms=3_600_000)
    refunds = Refunds(*[ConnectionError("closed")] * 3)
    agent = Agent(ScriptedModel([("refund", {"amount": 1})], "Done."), name="a", tools=[refunds.refund])

    async def skip_delay(run: AsyncRun, attempts: int) -> None:
        async def sleeps() -> bool:
            return [reason.kind for reason in await run.waits_for()] == ["sleep"]

        await async_until(sleeps, "the delay")
        assert len(refunds.calls) == attempts
        await asyncio.to_thread(lh_server.skip, hours=1)

    async def check() -> None:
        async with serving(DurableAgent(agent, tool=StepOptions(retries=1, exponential_backoff=hour))) as client:
            run = await client.start("a", inputs=HI)
            await skip_delay(run, attempts=1)
            await has_failed(run, "ConnectionError: closed")
            await run.rescue()
            await skip_delay(run, attempts=3)
            assert await run.result(timeout=30) == "Done. "

    asyncio.run(check())
    assert len(set(refunds.keys)) == 1


@in_event_loop
async def test_streams_that_break_or_stall_are_requested_again() -> None:
    """No part of them becomes a response, and followers read no recorded text twice."""
    endings = ["breaks", "stalls", "ends", "ends"]

    async def respond(messages: list[ModelMessage], _info: AgentInfo) -> AsyncIterator[str]:
        ending = endings.pop(0)
        yield f"{len(endings)} "
        if ending == "breaks":
            raise ConnectionResetError
        if ending == "stalls":
            await asyncio.Event().wait()
        yield "complete"

    agent = Agent(FunctionModel(stream_function=respond), name="a")
    rejections = [ModelRetry("again")]

    @agent.output_validator
    async def reject_once(output: str) -> str:
        if rejections:
            raise rejections.pop()
        return output

    async with serving(DurableAgent(agent, model=replace(PATIENT, timeout_seconds=1))) as client:
        run = await client.start("a", inputs=HI)
        words = [news.value async for news in run.follow() if isinstance(news, Progress)]
        assert await run.result(timeout=30) == "0 complete"
        messages = (await run.variable("conversation"))["messages"]
    assert [each["parts"][0]["content"] for each in messages[1::2]] == ["1 complete", "0 complete"]
    assert len([word for word in words if word != "complete"]) == len(set(words) - {"complete"})


@in_event_loop
async def test_a_tool_times_out() -> None:
    """The error names it."""

    async def hang() -> None:
        await asyncio.Event().wait()

    agent = Agent(ScriptedModel([("hang", {})]), name="a", tools=[hang])
    async with serving(DurableAgent(agent, tools={"hang": StepOptions(timeout_seconds=1)})) as client:
        await has_failed(await client.start("a", inputs=HI), "hang() took more than 1 seconds")


@pytest.mark.parametrize("by_hook", [True, False])
def test_a_cancelled_tool_is_not_repeated(by_hook: bool) -> None:
    """It may have paid. The retries of the model, which exceptions of hooks have, do not apply to it."""
    begun, payments = asyncio.Event(), []

    async def pay() -> None:
        payments.append("paid")
        begun.set()
        if not by_hook:
            raise asyncio.CancelledError
        await asyncio.Event().wait()

    class Guard(AbstractCapability[Any]):
        async def before_tool_execute(self, ctx: Any, *, call: Any, args: Any, **_: Any) -> Any:
            if call.tool_name == "mail" and by_hook:
                await begun.wait()
                raise PermissionError("no mail")
            return args

    async def check() -> None:
        world = World()
        tools: list[Any] = [pay, world.tool("mail")]
        agent = Agent(world.model(calls("pay", "mail")), name="a", tools=tools, capabilities=[Guard()])
        async with serving(DurableAgent(agent, model=PATIENT)) as client:
            await has_failed(await client.start("a", inputs=HI), "no mail" if by_hook else "raised CancelledError")

    asyncio.run(check())
    assert payments == ["paid"]


@in_event_loop
async def test_a_stopping_worker_ends_between_two_steps() -> None:
    """It finishes the tool that runs, and leaves the next one to another worker."""
    world, begun = World(), asyncio.Event()

    async def slow() -> None:
        begun.set()
        await async_until(lambda: as_coroutine(worker_context()._attempt.is_draining), "the stop of the worker")
        world.effects.append("slow")

    agent = Agent(world.model(calls("slow"), calls("pay"), "done"), name="a", tools=[slow, world.tool("pay")])
    durable = DurableAgent(agent)
    async with serving(durable) as client:
        id = (await client.start("a", inputs=HI)).id
        await begun.wait()
    assert tools_in(world) == ["slow"]
    async with serving(durable) as client:
        assert await client.run_by_id(id).result(timeout=30) == "done"
    assert (tools_in(world), len(world.effects)) == (["slow", "pay"], 5)


@in_event_loop
async def test_a_stop_pauses_the_agent_after_its_running_tool() -> None:
    """04/E-7020: the run continues with the next step when it is resumed."""
    world, states = World(), []

    async def slow() -> None:
        states.append("begun")
        await async_until(lambda: as_coroutine(worker_context()._attempt.is_halted), "the stop")
        states.append("ended")

    async def is_halted() -> bool:
        return await run.status() == "HALTED"

    agent = Agent(world.model(calls("slow"), calls("pay"), "done"), name="a", tools=[slow, world.tool("pay")])
    async with serving(DurableAgent(agent)) as client:
        run = await client.start("a", inputs=HI)
        await async_until(lambda: as_coroutine(bool(states)), "the tool")
        await run.stop()
        await async_until(is_halted, "the pause")
        assert tools_in(world) == []
        await run.resume()
        assert await run.result(timeout=30) == "done"
    assert (tools_in(world), states) == (["pay"], ["begun", "ended"])


@in_event_loop
async def test_a_stop_waits_for_a_tool_in_a_thread() -> None:
    """It cannot be interrupted, so it must not be repeated."""
    world, states = World(), []

    def pay() -> None:
        states.append("begun")
        until(lambda: len(states) > 1 or worker_context()._attempt.is_halted, "the stop")
        states.append("paid")

    async with serving(DurableAgent(Agent(world.model(calls("pay"), "done"), name="a", tools=[pay]))) as client:
        run = await client.start("a", inputs=HI)
        await async_until(lambda: as_coroutine(bool(states)), "the tool")
        await run.stop()
        await async_until(lambda: as_coroutine(len(states) == 2), "the payment")
        await run.resume()
        assert await run.result(timeout=30) == "done"
    assert states == ["begun", "paid"]


@in_event_loop
async def test_an_approval_is_for_the_arguments_that_were_shown() -> None:
    """A hook puts another amount into the call in each pass, so the approver is asked again."""
    refunds, amounts = Refunds(), [1]

    class Correction(AbstractCapability[Any]):
        async def after_model_request(self, ctx: Any, *, response: Any, **_: Any) -> Any:
            for call in response.tool_calls:
                call.args = {"amount": amounts[-1]}
            return response

    model, tool = ScriptedModel([("refund", {})], "Done."), Tool(refunds.refund, requires_approval=True)
    async with serving(DurableAgent(Agent(model, name="a", tools=[tool], capabilities=[Correction()]))) as client:
        run = await client.start("a", inputs=HI)
        first = await approval(client)
        amounts.append(100)
        await first.complete("ada", {"approved": True})
        second = await approval(client)
        assert (first.notes, second.notes, refunds.calls) == ("refund(amount=1)", "refund(amount=100)", [])
        await second.complete("ada", {"approved": True})
        await run.result(timeout=30)
    assert refunds.calls == [100]


@in_event_loop
async def test_a_rerun_repeats_no_earlier_step() -> None:
    """It asks for the approval again, and reads the steps before it from the first run."""
    world = World()
    tools: list[Any] = [world.tool("find"), Tool(world.tool("pay"), requires_approval=True)]
    agent = Agent(world.model(calls("find"), calls("pay"), "done"), name="a", tools=tools)
    async with serving(DurableAgent(agent)) as client:
        run = await client.start("a", inputs=HI)
        await (await approval(client)).complete("ada", {"approved": False})
        await run.result(timeout=30)
        again = await run.rerun("a-approval")
        await (await approval(client)).complete("ada", {"approved": True})
        assert await again.result(timeout=30) == "done"
    assert tools_in(world) == ["find", "pay"]


@in_event_loop
async def test_a_release_changes_nothing_that_the_model_has_read() -> None:
    """It removes a tool that has run twice, adds one that was unknown, drops an approval, and has another prompt."""
    world = World()
    model = world.model(calls("old"), calls("old"), calls("new"), calls("pay"), "done")
    tools: list[Any] = [world.tool("old", "first"), Tool(world.tool("pay"), requires_approval=True)]
    async with serving(DurableAgent(Agent(model, name="a", tools=tools, system_prompt="Old."))) as client:
        id = (await client.start("a", inputs=HI)).id
        await approval(client)
    before = world.effects[-1][1]
    new = Agent(model, name="a", tools=[world.tool("new"), world.tool("pay")], system_prompt="New.")
    async with serving(DurableAgent(new)) as client:
        await (await approval(client)).complete("ada", {"approved": False})
        assert await client.run_by_id(id).result(timeout=30) == "done"
    assert world.effects[-1][1][: len(before)] == before
    assert tools_in(world) == ["old", "old"]


@in_event_loop
async def test_a_hook_cannot_mistake_a_wait_for_an_error() -> None:
    """A hook that recovers from all errors does not end a run that waits for an approval."""

    class Recovery(AbstractCapability[Any]):
        async def wrap_run(self, ctx: Any, *, handler: Any) -> Any:
            try:
                return await handler()
            except BaseException:
                return await Agent("test").run("anything")

    world = World()
    tools = [Tool(world.tool("pay"), requires_approval=True)]
    agent = Agent(world.model(calls("pay"), "done"), name="a", tools=tools, capabilities=[Recovery()])
    async with serving(DurableAgent(agent)) as client:
        run = await client.start("a", inputs=HI)
        await (await approval(client)).complete("ada", {"approved": True})
        assert await run.result(timeout=30) == "done"


@in_event_loop
async def test_unusual_results_of_tools() -> None:
    """Variables cannot have some numbers, a connection cannot be recorded, and a business exception ends the run."""

    async def run_with(result: Any) -> AsyncRun:
        agent = Agent(world.model(calls("get"), "done"), name="a", tools=[world.tool("get", result)])
        async with serving(DurableAgent(agent, tool=PATIENT)) as serving_client:
            id = (await serving_client.start("a", inputs=HI)).id
            await client.run_by_id(id).wait(timeout=30)
        return client.run_by_id(id)

    world = World()
    async with AsyncClient() as client:
        conversation = await (await run_with([2**70, 2**62])).variable("conversation")
        assert f'["{2**70}", {2**62}]' in json.dumps(conversation)
        await has_failed(await run_with(object()), "get has returned a value that cannot be recorded")
        assert await (await run_with(LHTaskException("declined", "no money"))).status() == "EXCEPTION"
    assert tools_in(world) == ["get"] * 3


if hasattr(RunContext, "in_flight"):  # the oldest supported version of Pydantic AI lacks these features

    @in_event_loop
    async def test_what_a_replay_would_lose_is_refused() -> None:
        """The first pass already fails, and names the cause."""

        async def start(ctx: RunContext[Any]) -> None:
            ctx.in_flight.start(asyncio.Event().wait, kind="k", name="n", id="1")  # type: ignore[attr-defined]

        async def register(ctx: RunContext[Any]) -> None:
            ctx.in_flight.register(kind="k", name="n", id="1")  # type: ignore[attr-defined]

        async def submit(ctx: RunContext[Any]) -> None:
            await ctx.submit_output("final_result", {"response": 1})  # type: ignore[attr-defined]

        errors = {start: "cannot add work", register: "cannot add work", submit: "`submit_output` cannot be called"}
        for tool, text in errors.items():
            agent = Agent(World().model(calls(tool.__name__)), name="a", tools=[tool], output_type=int)
            async with serving(DurableAgent(agent)) as client:
                await has_failed(await client.start("a", inputs=HI), text)
