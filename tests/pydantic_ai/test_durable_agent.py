"""Agents run as workflows: each request to the model and each tool call happens once, whatever fails."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, nullcontext
from dataclasses import dataclass
from functools import partial

import pytest
from pydantic import BaseModel, field_validator
from pydantic_ai import (
    Agent,
    ApprovalRequired,
    ModelRetry,
    RunContext,
    Tool,
    ToolFailed,
)
from pydantic_ai.capabilities import BatchModelRequests, HandleDeferredToolCalls, RequestInput
from pydantic_ai.models.test import TestModel

from littlehorse._cli.main import main
from littlehorse._web.in_process import serve
from littlehorse.client import AsyncClient, AsyncUserTask, InvalidRequest, Progress
from littlehorse.model import ExponentialBackoffRetryPolicy
from littlehorse.pydantic_ai import DurableAgent, StepOptions, worker_context
from littlehorse.testing import Server, async_until
from littlehorse.worker import Workers
from tests.pydantic_ai.scripted_model import ScriptedModel
from tests.web.dashboard.conftest import Browser

pytestmark = pytest.mark.usefixtures("lh_server")
AT_ONCE = ExponentialBackoffRetryPolicy(base_interval_ms=1, multiplier=1.0, max_delay_ms=1)
PATIENT = StepOptions(retries=2, exponential_backoff=AT_ONCE)
HI = {"prompt": "hi"}


def in_event_loop(test: Callable[[], Awaitable[None]]) -> Callable[[], None]:
    """Makes a test of a coroutine function."""

    def run() -> None:
        asyncio.run(test())  # type: ignore[arg-type]

    run.__doc__ = test.__doc__
    return run


@asynccontextmanager
async def serving(durable: DurableAgent) -> AsyncIterator[AsyncClient]:
    """Registers the agent, and executes its tasks."""
    await asyncio.to_thread(durable.register)
    async with Workers(durable.tasks), AsyncClient() as client:
        yield client


async def approval(client: AsyncClient) -> AsyncUserTask:
    """Returns the next open approval."""

    async def find() -> AsyncUserTask | None:
        return await anext(aiter(client.user_tasks(group="approvers")), None)

    found = await async_until(find, "an approval")
    assert found is not None
    return found


class Refunds:
    """A tool that refunds money, and records its calls."""

    def __init__(self, *failures: Exception) -> None:
        self.calls: list[float] = []
        self.keys: list[str] = []
        self._failures = iter(failures)

    async def refund(self, amount: float) -> str:
        """Refunds an amount."""
        self.calls.append(amount)
        self.keys.append(worker_context().unique_idempotency_key)
        for failure in self._failures:
            raise failure
        return f"refunded {amount}"


@in_event_loop
async def test_another_worker_continues_after_the_last_step() -> None:
    """While a refund waits for its approval, the program restarts. Nothing is asked or refunded twice."""
    refunds = Refunds()
    tools = [Tool(refunds.refund, requires_approval=True), Tool(lambda number: f"tea, {number}", name="find_order")]
    model = ScriptedModel([("find_order", {"number": 7}), ("refund", {"amount": 9.5})], "You have your money.")
    first, second = (DurableAgent(Agent(model, name="support", tools=tools)) for _ in range(2))
    async with serving(first) as client:
        id = (await client.start("support", inputs=HI)).id
        task = await approval(client)
        assert task.notes == "refund(amount=9.5)"
    assert (len(model.requests), refunds.calls) == (1, [])
    async with serving(second) as client:
        await (await approval(client)).complete("ada", {"approved": True})
        assert await client.run_by_id(id).result(str, timeout=30) == "You have your money. "
    assert (len(model.requests), refunds.calls) == (2, [9.5])
    assert "refunded 9.5" in model.requests[1]
    assert "tea, 7" in model.requests[1]


@in_event_loop
async def test_a_replay_leaves_past_messages_as_they_were() -> None:
    """01/E-2050: that includes their times, so that the server stores only the new messages of a conversation."""
    model = ScriptedModel([("find_order", {"number": 7})], [("refund", {"amount": 9.5})], "You have your money.")
    tools = [Tool(Refunds().refund, requires_approval=True), Tool(lambda number: f"tea, {number}", name="find_order")]
    async with serving(DurableAgent(Agent(model, name="support", tools=tools))) as client:
        run = await client.start("support", inputs=HI)
        task = await approval(client)
        before = (await run.variable("conversation"))["messages"]
        await task.complete("ada", {"approved": True})
        await run.result(str, timeout=30)
        after = (await run.variable("conversation"))["messages"]
    assert (len(before), after[:4]) == (4, before)


@in_event_loop
async def test_the_model_reads_why_a_call_was_denied() -> None:
    """The tool is not called."""
    refunds = Refunds()
    model = ScriptedModel([("refund", {"amount": 9.5})], "Sorry.")
    agent = Agent(model, name="support", tools=[Tool(refunds.refund, requires_approval=True)])
    async with serving(DurableAgent(agent)) as client:
        run = await client.start("support", inputs=HI)
        await (await approval(client)).complete("ada", {"approved": False, "reason": "too late"})
        assert await run.result(str, timeout=30) == "Sorry. "
    assert "denied: too late" in model.requests[1]
    assert refunds.calls == []


@in_event_loop
async def test_a_running_tool_requests_an_approval() -> None:
    """Whether a call needs one can depend on its arguments."""

    async def refund(ctx: RunContext[None], amount: float) -> str:
        if amount > 5 and not ctx.tool_call_approved:
            raise ApprovalRequired(metadata={"limit": 5})
        return f"refunded {amount} {ctx.tool_call_metadata}"

    model = ScriptedModel(
        [("refund", {"amount": 9.5}), ("refund", {"amount": 1.5})], [("refund", {"amount": 8})], "Done."
    )
    async with serving(DurableAgent(Agent(model, name="support", tools=[refund]))) as client:
        run = await client.start("support", inputs=HI)
        await (await approval(client)).complete("ada", {"approved": True})
        await async_until(lambda: as_coroutine(len(model.requests) == 2), "the second request")
        await (await approval(client)).complete("ada", {"approved": False})
        await run.result(timeout=30)
    assert "refunded 9.5 {'limit': 5}" in model.requests[1]
    assert "refunded 1.5 None" in model.requests[1]
    assert "The tool call was denied." in model.requests[2]


async def as_coroutine(value: bool) -> bool:
    """Returns the value."""
    return value


@in_event_loop
async def test_a_failed_tool_is_retried_alone() -> None:
    """Its attempts have the same idempotency key, and the model is not asked again."""
    refunds, model = (
        Refunds(ConnectionError("the bank is closed")),
        ScriptedModel([("refund", {"amount": 9.5})], "Done."),
    )
    durable = DurableAgent(Agent(model, name="support", tools=[refunds.refund]), tools={"refund": PATIENT})
    async with serving(durable) as client:
        assert await (await client.start("support", inputs=HI)).result(str, timeout=30) == "Done. "
    assert refunds.calls == [9.5, 9.5]
    assert len(set(refunds.keys)) == 1
    assert len(model.requests) == 2


@in_event_loop
async def test_a_rescue_repeats_only_the_failed_tool() -> None:
    """Tools have no retries by default, so the run fails with the first exception."""
    refunds = Refunds(ConnectionError("the bank is closed"))
    model = ScriptedModel([("refund", {"amount": 9.5})], "Done.")
    async with serving(DurableAgent(Agent(model, name="support", tools=[refunds.refund]))) as client:
        run = await client.start("support", inputs=HI)
        assert await run.wait(timeout=30) == "ERROR"
        assert "the bank is closed" in await run.explain()
        await run.rescue()
        assert await run.result(str, timeout=30) == "Done. "
    assert refunds.calls == [9.5, 9.5]
    assert len(model.requests) == 2


@in_event_loop
async def test_a_failure_cancels_no_approval() -> None:
    """As in Pydantic AI, other tools of the response run first. So none can fail while an approval is open."""
    refunds, found = Refunds(), []

    async def find_order() -> str:
        found.append("tea")
        if len(found) == 1:
            raise ConnectionError("no connection")
        return "tea"

    model = ScriptedModel([("find_order", {}), ("refund", {"amount": 9.5})], "Done.")
    agent = Agent(model, name="support", tools=[find_order, Tool(refunds.refund, requires_approval=True)])
    async with serving(DurableAgent(agent)) as client:
        run = await client.start("support", inputs=HI)
        assert await run.wait(timeout=30) == "ERROR"
        assert [task async for task in run.user_tasks()] == []
        await run.rescue()
        await (await approval(client)).complete("ada", {"approved": True})
        assert await run.result(str, timeout=30) == "Done. "
    assert (found, refunds.calls) == (["tea", "tea"], [9.5])
    assert "refunded 9.5" in model.requests[1]


@in_event_loop
async def test_a_new_release_has_other_tools() -> None:
    """A run of the old workflow calls a tool that the workflow does not contain."""
    refunds = Refunds()
    model = ScriptedModel([("refund", {"amount": 1})], [("find_order", {})], [("refund", {"amount": 2})], "Done.")
    old = Agent(model, name="support", tools=[Tool(refunds.refund, requires_approval=True)])
    new = Agent(model, name="support", tools=[Tool(lambda: "tea", name="find_order")])
    async with serving(DurableAgent(old)) as client:
        id = (await client.start("support", inputs=HI)).id
        await approval(client)
    async with serving(DurableAgent(new)) as client:
        await (await approval(client)).complete("ada", {"approved": False})
        assert await client.run_by_id(id).result(str, timeout=30) == "Done. "
    assert "tea" in model.requests[2]
    assert "refund" in model.requests[3]  # it does not exist any more
    assert refunds.calls == []


@in_event_loop
async def test_a_rejected_response_is_not_paid_twice() -> None:
    """The agent rejects the first response and asks again, which fails. The next attempt repeats only that request."""

    async def refund(amount: float) -> str:
        return f"refunded {amount}"

    script = [("refund", {"amount": "much"})], ConnectionError("overloaded"), [("refund", {"amount": 1})], "Done."
    model = ScriptedModel(*script)
    async with serving(DurableAgent(Agent(model, name="support", tools=[refund]), model=PATIENT)) as client:
        assert await (await client.start("support", inputs=HI)).result(str, timeout=30) == "Done. "
    assert len(model.requests) == 4
    assert ["valid number" in request for request in model.requests] == [False, True, True, False]


@in_event_loop
async def test_the_model_reads_that_a_tool_failed() -> None:
    """ToolFailed is an answer, and needs no retry of the task."""
    refunds, model = (
        Refunds(ToolFailed("the account is closed")),
        ScriptedModel([("refund", {"amount": 9.5})], "Sorry."),
    )
    async with serving(DurableAgent(Agent(model, name="support", tools=[refunds.refund]))) as client:
        assert await (await client.start("support", inputs=HI)).result(str, timeout=30) == "Sorry. "
    assert "the account is closed" in model.requests[1]
    assert refunds.calls == [9.5]


@in_event_loop
async def test_a_tool_asks_the_model_to_try_again() -> None:
    """The agent's limit of such retries applies over all turns."""
    refunds = Refunds(ModelRetry("give euros"), ModelRetry("give cents"))
    model = ScriptedModel(*[[("refund", {"amount": amount})] for amount in range(2)])
    agent = Agent(model, name="support", tools=[Tool(refunds.refund, max_retries=1)])
    async with serving(DurableAgent(agent)) as client:
        run = await client.start("support", inputs=HI)
        assert await run.wait(timeout=30) == "ERROR"
        assert "Tool 'refund' exceeded max retries count of 1" in await run.explain()
    assert refunds.calls == [0, 1]
    assert "give euros" in model.requests[1]


class Reply(BaseModel):
    """A structured output."""

    text: str
    mood: int


@dataclass
class Customer:
    """Dependencies of an agent."""

    name: str


@in_event_loop
async def test_outputs_dependencies_and_conversations_are_typed() -> None:
    """Another run continues the conversation."""

    async def greet(ctx: RunContext[Customer]) -> str:
        return f"hello {ctx.deps.name}"

    model = TestModel(custom_output_args={"text": "bye", "mood": 3})
    agent = Agent(model, name="support", tools=[greet], deps_type=Customer, output_type=Reply)
    async with serving(DurableAgent(agent, model=StepOptions())) as client:
        run = await client.start("support", inputs={**HI, "deps": {"name": "ada"}})
        assert await run.result(Reply, timeout=30) == Reply(text="bye", mood=3)
        conversation = await run.variable("conversation")
        assert "hello ada" in str(conversation["messages"])
        assert conversation["usage"]["requests"] == 2
        more = {"prompt": "thanks", "deps": {"name": "ada"}, "conversation": conversation}
        later = await client.start("support", inputs=more)
        assert await later.result(Reply, timeout=30) == Reply(text="bye", mood=3)
        assert (await later.variable("conversation"))["usage"]["requests"] == 3
        with pytest.raises(InvalidRequest, match=r"deps\.name: it must be given"):
            await client.start("support", inputs={**HI, "deps": {"age": 7}})


class Adult(BaseModel):
    age: int

    @field_validator("age")
    @classmethod
    def require_adult(cls, age: int) -> int:
        if age < 18:
            raise ValueError("too young")
        return age


@in_event_loop
async def test_the_worker_applies_the_validators_of_dependencies() -> None:
    """The server knows only their schema."""
    async with serving(DurableAgent(Agent(TestModel(), name="bar", deps_type=Adult))) as client:
        run = await client.start("bar", inputs={**HI, "deps": {"age": 7}})
        assert await run.wait(timeout=30) == "ERROR"
        assert "The input deps is invalid" in await run.explain()


@in_event_loop
async def test_followers_read_the_text_while_it_arrives() -> None:
    """Each part of the text is an event."""
    async with serving(DurableAgent(Agent(ScriptedModel("Once upon a time"), name="tale"))) as client:
        run = await client.start("tale", inputs=HI)
        words = [news.value async for news in run.follow() if isinstance(news, Progress)]
    assert words == ["Once ", "upon ", "a ", "time "]


@pytest.mark.parametrize("sizes", [[[3_200_000]], [[4_300_000]], [[1_600_000]] * 2, [[1_600_000] * 2]])
def test_a_conversation_that_is_too_large_says_so(sizes: list[list[int]]) -> None:
    """The error names the limit and what to do, and no request follows. `sizes` has the results of each turn."""

    async def read(size: int) -> str:
        return "x" * size

    async def explain() -> str:
        async with serving(DurableAgent(Agent(model, name="reader", tools=[read]))) as client:
            run = await client.start("reader", inputs=HI)
            assert await run.wait(timeout=30) == "ERROR"
            return await run.explain()

    model = ScriptedModel(*([("read", {"size": size}) for size in turn] for turn in sizes), "Done.")
    explanation = asyncio.run(explain())
    assert "The conversation is too large" in explanation
    assert "3,145,728" in explanation
    assert len(model.requests) == len(sizes)


def test_a_missing_package_is_named() -> None:
    """Without the extra, the error says what to install."""
    program = "import sys; sys.modules['pydantic_ai'] = None; import littlehorse.pydantic_ai"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert "pip install pydantic-ai-slim" in done.stderr


def test_mistakes_are_found_at_once() -> None:
    """Before anything is registered."""
    with pytest.raises(ValueError, match="has no name"):
        DurableAgent(Agent("test"))
    with pytest.raises(ValueError, match="letters, digits and inner hyphens"):
        DurableAgent(Agent("test", name="my agent"))
    with pytest.raises(ValueError, match=r"\['pay'\], but the agent has only \['read'\]"):
        DurableAgent(Agent("test", name="a", tools=[Tool(lambda: "x", name="read")]), tools={"pay": PATIENT})
    is_deprecated = issubclass(RequestInput, HandleDeferredToolCalls)  # which then takes a handler with a token
    with pytest.warns(match="`RequestInput` is deprecated") if is_deprecated else nullcontext():
        request_input = RequestInput(lambda *_: None)
    with pytest.raises(ValueError, match="cannot have the capability RequestInput"):
        DurableAgent(Agent("test", name="a", capabilities=[request_input]))
    if is_deprecated:
        with_token = HandleDeferredToolCalls(lambda _ctx, _requests, _token: None)  # type: ignore[arg-type, misc]
        with pytest.raises(ValueError, match="HandleDeferredToolCalls: it waits in the memory of one process"):
            DurableAgent(Agent("test", name="a", capabilities=[with_token]))
    with pytest.raises(ValueError, match="cannot have the capability BatchModelRequests"):
        DurableAgent(Agent("test", name="a", capabilities=[BatchModelRequests()]))
    with pytest.raises(TypeError, match="cannot create Refunds from JSON"):
        DurableAgent(Agent("test", name="a", deps_type=Refunds))


def test_packages_of_providers_are_imported_in_a_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    """They take seconds, in which other tasks and the application must continue."""
    threads = []

    def infer(provider: str) -> None:
        threads.append(threading.current_thread())
        raise ValueError(provider)

    monkeypatch.setattr("littlehorse.pydantic_ai.agent_tasks.infer_provider_class", infer)

    async def ask_twice() -> None:
        async with serving(DurableAgent(Agent("test", name="slow-import", defer_model_check=True))) as client:
            for _ in range(2):
                await (await client.start("slow-import", inputs=HI)).result(str, timeout=30)

    asyncio.run(ask_twice())
    assert len(threads) == 1
    assert threads[0] is not threading.main_thread()


def test_people_see_each_step(capsys: pytest.CaptureFixture[str], lh_server: Server) -> None:
    """In `lh runs describe` and in the dashboard, with the log of a tool and the error of a failed attempt."""

    async def refund(amount: float) -> str:
        worker_context().log("asking the bank")
        if worker_context().attempt_number == 0:
            raise ConnectionError("closed")
        return "refunded"

    async def run_agent() -> None:
        agent = Agent(ScriptedModel([("refund", {"amount": 9.5})], "Done."), name="support", tools=[refund])
        async with serving(DurableAgent(agent, tool=PATIENT)) as client:
            await (await client.start("support", key="first", inputs=HI)).result(timeout=30)

    asyncio.run(run_agent())
    assert main(["runs", "describe", "first"]) == 0
    text = capsys.readouterr().out
    titles = [title.partition(" function:")[0] for title in re.findall(r"checkpoint \d+: (.*)", text)]
    failed, retry = "refund(amount=9.5) raised ConnectionError: closed", "retry after ConnectionError: closed"
    assert titles == ["request to", failed, retry, "refund(amount=9.5)", "request to", "output"]
    assert text.count("asking the bank") == 2
    dashboard = serve("127.0.0.1:0", lh_server.address)
    assert dashboard is not None
    with closing(dashboard):
        view = partial(Browser(dashboard.url).view, id="first", tenant=lh_server.settings.get("LHC_TENANT_ID", ""))
        position = next(step["position"] for step in view("run")["threads"][0]["steps"] if step["attempts"])
        detail = view("step", thread="0", position=str(position))["detail"]
    assert detail["checkpoints"][1]["text"].startswith(failed)
