"""A run with many waits continues from its latest resume point on any worker (11/E-6624)."""

from __future__ import annotations

import asyncio
import json
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pkgutil import resolve_name
from typing import Any

import pytest
from pydantic import BaseModel

from littlehorse.agents.journal import Journal
from littlehorse.agents.resume_points import _difference, _patched
from littlehorse.agents.steps import Step, Steps
from littlehorse.client import AsyncClient
from littlehorse.durable import deploy, workflow
from littlehorse.testing import async_until
from littlehorse.worker import WorkerContext, Workers
from tests.agents.libraries import LIBRARIES, PROMPT, Shop
from tests.agents.provider import Provider
from tests.agents.runs import answer, failure, in_event_loop, open_form, started
from tests.agents.test_carried_state import readers_of

pytestmark = pytest.mark.usefixtures("lh_server")

PAYMENTS = [[("pay", {"euros": number})] for number in range(4)]


@pytest.fixture
def costs(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Counts the replayed steps, the checkpoints that were read, and the bytes that were stored."""
    counts = Counter[str]()
    replay, read, put = Steps.replay, WorkerContext._read_checkpoint, Journal._put

    async def counted_replay(steps: Steps, step: Step) -> object:
        counts["replays"] += 1
        return await replay(steps, step)

    async def counted_read(context: WorkerContext, id: Any) -> object:
        checkpoint = await read(context, id)
        counts["reads"] += 1
        return checkpoint

    async def counted_put(journal: Journal, value: Any, log: str) -> None:
        counts["bytes"] += value.ByteSize()
        await put(journal, value, log)

    monkeypatch.setattr(Steps, "replay", counted_replay)
    monkeypatch.setattr(WorkerContext, "_read_checkpoint", counted_read)
    monkeypatch.setattr(Journal, "_put", counted_put)
    return counts


def count_conversions(library: str, counts: Counter[str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Counts how often the whole conversation is converted, and how many messages are encoded for records."""

    def count(name: str, path: str) -> None:
        original = resolve_name(path)

        def counted(*arguments: object) -> object:
            counts[name] += 1
            return original(*arguments)

        monkeypatch.setattr(path, counted)

    if library == "pydantic_ai":
        count("conversations", "littlehorse.pydantic_ai.agent_tasks.AgentPass._current_conversation")
        count("messages", "littlehorse.pydantic_ai.resumed_turns.is_plain_json")
    else:
        count("conversations", "littlehorse.agents.durable_loop.FunctionPass._current_conversation")
    if library == "langgraph":
        count("messages", "littlehorse.langgraph.stored_values.StoredValues._from_bytes")


@pytest.fixture
def early_points(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets the second task of a run record a point."""
    monkeypatch.setattr("littlehorse.agents.resume_points.TASKS_WITHOUT_POINT", 1)


@pytest.mark.parametrize(("library", "replays"), [("pydantic_ai", 1), ("openai_agents", 2), ("langgraph", 0)])
@in_event_loop
async def test_each_approval_costs_the_same_on_a_new_worker(
    library: str, replays: int, provider: Provider, costs: Counter[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """With copies of three tasks, the sixth and the twelfth task both read one copy and two tasks."""
    monkeypatch.setattr("littlehorse.agents.copies.TASKS_PER_COPY", 3)
    provider.script = [[("send_mail", {"body": "hi", "to": f"{number:02}"})] for number in range(12)]
    count_conversions(library, costs, monkeypatch)
    shop, tasks = Shop(), []
    async with started(LIBRARIES[library](shop)[0]) as run:
        for _ in provider.script:
            await open_form(run)
            tasks.append(costs.copy())
            costs.clear()
            await answer(run, {"approved": True})
        await run.result()
    assert shop.effects == [f"sent 2 characters to {number:02}" for number in range(12)]
    assert [task["replays"] for task in tasks[4:]] == [replays] * 8
    assert tasks[11]["reads"] == tasks[5]["reads"]
    assert tasks[11]["messages"] == tasks[5]["messages"]
    assert [task["conversations"] for task in tasks] == [1] * 12
    assert tasks[10]["bytes"] < 1.2 * tasks[4]["bytes"]


class Receipt(BaseModel):
    euros: int


@dataclass
class Ledger:
    """The dependencies, which code outside the steps changes too."""

    turns: int = 0
    token: str = ""
    seen: list[str] = field(default_factory=list)


def counting_agent(library: str, name: str = "payer", **options: Any) -> Callable[..., Any]:
    """Returns a function that creates an agent whose answer has everything that its run has counted."""

    def instruct(ledger: Ledger) -> str:
        ledger.turns, ledger.token = ledger.turns + 1, f"token of {library}"
        return f"Turn {ledger.turns}"

    if library == "pydantic_ai":
        from pydantic_ai import Agent, RunContext

        from littlehorse.pydantic_ai import DurableAgent

        async def pay(context: Any, euros: int) -> Receipt:
            earlier = [type(part.content).__name__ for it in context.messages[2::2] for part in it.parts]
            context.deps.seen.append(f"{context.deps.turns} {context.run_step} {context.usage.requests} {earlier}")
            options.get("seen", []).append(list(context.deps.seen))
            return Receipt(euros=euros)

        pay.__annotations__["context"] = RunContext[Ledger]
        agent = Agent("openai-chat:fake", name=name, deps_type=Ledger, capabilities=options.get("hooks"))
        agent.tool(requires_approval=True)(pay)
        agent.instructions(lambda context: instruct(context.deps))
        return partial(DurableAgent, agent, name="payer")

    import agents

    from littlehorse import openai_agents

    async def send(context: Any, euros: int) -> Receipt:
        context.context.seen.append(f"{context.context.turns} {context.usage.requests}")
        options.get("seen", []).append(list(context.context.seen))
        return Receipt(euros=euros)

    send.__annotations__["context"] = agents.RunContextWrapper[Ledger]
    tools: list[Any] = [agents.function_tool(send, name_override="pay", needs_approval=True)]
    first = agents.Agent(
        name, model="fake", tools=tools, instructions=lambda it, _: instruct(it.context), hooks=options.get("hooks")
    )
    return partial(openai_agents.DurableAgent, first, name="payer", deps_type=Ledger)


@pytest.mark.parametrize("library", ["pydantic_ai", "openai_agents"])
@in_event_loop
async def test_a_resumed_run_equals_a_replayed_one(
    library: str, provider: Provider, costs: Counter[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The tools see the same counts and types, and the model gets the same requests."""
    provider.script, outcomes, replays = PAYMENTS, [], []
    for tasks_without_point in (100, 1):
        monkeypatch.setattr("littlehorse.agents.resume_points.TASKS_WITHOUT_POINT", tasks_without_point)
        seen, provider.requests = list[object](), []
        async with started(counting_agent(library, seen=seen)) as run:
            for number in range(4):
                await answer(run, {"approved": number != 1} | ({"arguments": '{"euros": 7}'} if number == 2 else {}))
            outcomes.append((await run.result(), seen, provider.requests))
        replays.append(costs.pop("replays"))
    assert outcomes[1] == outcomes[0]
    assert replays[1] < replays[0]


@pytest.mark.usefixtures("early_points")
@in_event_loop
async def test_readers_see_no_change_that_a_point_has(provider: Provider) -> None:
    """No step has stored this token."""
    await asyncio.to_thread(readers_of, "token of pydantic_ai")  # turns the change feed on
    provider.script = PAYMENTS[:2]
    async with started(counting_agent("pydantic_ai")) as run:
        await answer(run, {"approved": True})
        await answer(run, {"approved": True})
        await run.result()
    assert readers_of("token of pydantic_ai") == set()


@pytest.mark.usefixtures("early_points")
@in_event_loop
async def test_readers_see_no_masked_input_in_instructions(provider: Provider) -> None:
    """The agent reveals its steps, which do not have that text."""
    from pydantic_ai import Agent, Tool

    from littlehorse.pydantic_ai import DurableAgent

    tools = [Tool(Shop().send_mail, requires_approval=True)]
    agent = Agent("openai-chat:fake", name="mailer", deps_type=str, tools=tools)
    agent.instructions(lambda context: f"Sign with {context.deps}")
    mailer = DurableAgent(agent, reveals=True)

    @workflow(masked=["token"])
    async def mailing(token: str) -> None:
        await mailer("Write", token)

    provider.script = [[("send_mail", {"body": "hi", "to": "ada"})]]
    await asyncio.to_thread(readers_of, "simsalabim")  # turns the change feed on
    await asyncio.to_thread(deploy, mailing)
    async with Workers([mailing]), AsyncClient() as client:
        run = await client.start(mailing, "simsalabim")
        form = await async_until(lambda: anext(aiter(client.user_tasks(group="approvers")), None), "a form", 90)
        await form.complete("ada", {"approved": True})
        await run.result()
    assert (provider.requests[-1].instructions, readers_of("simsalabim")) == ("Sign with simsalabim", set())


@pytest.mark.usefixtures("early_points")
@pytest.mark.parametrize("library", ["pydantic_ai", "openai_agents"])
@in_event_loop
async def test_a_hook_sees_every_turn(library: str, provider: Provider) -> None:
    """Only a replay rebuilds what it has counted."""
    from agents import AgentHooks
    from pydantic_ai.capabilities import AbstractCapability

    provider.script, counts = PAYMENTS[:3], []

    class Counting(AbstractCapability[Any], AgentHooks[Any]):
        async def before_model_request(self, ctx: object, request_context: Any) -> Any:
            counts[-1] += 1
            return request_context

        async def on_llm_start(self, *_: object) -> None:
            counts[-1] += 1

    def create() -> Any:
        counts.append(0)
        return counting_agent(library, hooks=[Counting()] if library == "pydantic_ai" else Counting())()

    async with started(create) as run:
        for _ in range(3):
            await answer(run, {"approved": True})
        await run.result()
    assert counts == [0, 1, 2, 3, 4]


def hooks_of(library: str, drops_messages: bool = False) -> object:
    """Returns hooks that list their calls in the dependencies."""
    from agents import AgentHooks
    from pydantic_ai.capabilities import AbstractCapability

    class Listing(AbstractCapability[Any], AgentHooks[Any]):
        async def before_run(self, ctx: Any) -> None:
            ctx.deps.seen.append("start")

        async def before_node_run(self, ctx: Any, *, node: Any) -> Any:
            ctx.deps.seen.append(type(node).__name__)
            return node

        async def before_model_request(self, ctx: Any, request_context: Any) -> Any:
            ctx.deps.seen.append(f"request {len(request_context.messages)}")
            if drops_messages:
                del ctx.messages[1:-2]
            return request_context

        async def on_start(self, context: Any, agent: object) -> None:
            context.context.seen.append("start")

        async def on_llm_start(self, context: Any, agent: object, system_prompt: object, input_items: Any) -> None:
            context.context.seen.append(f"request {len(input_items)}")

    return [Listing()] if library == "pydantic_ai" else Listing()


@pytest.mark.usefixtures("early_points")
@pytest.mark.parametrize(
    ("library", "drops_messages", "last_replays"),
    [("pydantic_ai", False, 1), ("openai_agents", False, 2), ("pydantic_ai", True, 3)],
)
@in_event_loop
async def test_stateless_hooks_are_not_replayed(
    library: str, drops_messages: bool, last_replays: int, provider: Provider, costs: Counter[str]
) -> None:
    """Tools, model and conversation get the same as after whole replays. A point cannot have dropped messages."""
    provider.script, outcomes, replays = PAYMENTS, [], []
    if drops_messages:  # the provider finds its turn by the results in a request
        provider.script = [PAYMENTS[0]] * 3
    for stateless_hooks in (False, True):
        seen, provider.requests = list[object](), []
        create = counting_agent(library, seen=seen, hooks=hooks_of(library, drops_messages))
        async with started(partial(create, stateless_hooks=stateless_hooks)) as run:
            for _ in range(4):
                await open_form(run)
                costs.clear()
                await answer(run, {"approved": True})
            await (open_form(run) if drops_messages else run.result())
            outcomes.append((seen, provider.requests, len((await run.variable("conversation"))["messages"])))
        replays.append(costs["replays"])
    assert outcomes[1] == outcomes[0]
    assert replays == [7, last_replays]


@pytest.mark.usefixtures("early_points")
@in_event_loop
async def test_a_point_follows_a_result_that_a_later_tool_changes(provider: Provider) -> None:
    """The earlier messages of a point are not checked again, unless their JSON differs."""
    from pydantic_ai import Agent, RunContext

    from littlehorse.pydantic_ai import DurableAgent

    async def pay(context: Any, euros: int) -> Receipt:
        if euros == 2:
            context.messages[2].parts[0].content.euros = 100
        return Receipt(euros=euros)

    pay.__annotations__["context"] = RunContext[None]
    agent = Agent("openai-chat:fake", name="payer")
    agent.tool(requires_approval=True)(pay)
    provider.script = PAYMENTS
    async with started(partial(DurableAgent, agent)) as run:
        for _ in range(4):
            await answer(run, {"approved": True})
        await run.result()
    assert [json.loads(each)["euros"] for each in provider.requests[-1].results] == [100, 1, 2, 3]


@pytest.mark.usefixtures("early_points")
@in_event_loop
async def test_a_tool_may_undo_what_a_system_prompt_has_changed(provider: Provider, costs: Counter[str]) -> None:
    """That function runs before the first turn, so it also runs in a pass that resumes."""
    from pydantic_ai import Agent, RunContext

    from littlehorse.pydantic_ai import DurableAgent

    def grant_discount(context: Any) -> str:
        context.deps.token = "discount"
        return "The first payment has a discount"

    async def pay(context: Any, euros: int) -> str:
        token, context.deps.token = context.deps.token, ""
        return token or "full price"

    pay.__annotations__["context"] = RunContext[Ledger]
    agent = Agent("openai-chat:fake", name="payer", deps_type=Ledger)
    agent.system_prompt(grant_discount)
    agent.tool(requires_approval=True)(pay)
    provider.script = PAYMENTS[:3]
    async with started(partial(DurableAgent, agent)) as run:
        for _ in range(3):
            await answer(run, {"approved": True})
        assert await run.result() == "Done: discount; full price; full price"
    assert costs["replays"] == 3


@pytest.mark.usefixtures("early_points")
@in_event_loop
async def test_a_message_that_a_system_prompt_enqueues_is_sent_once(provider: Provider) -> None:
    """Each pass enqueues it again, and only a replay puts it into the first turn."""
    from pydantic_ai import Agent, Tool

    from littlehorse.pydantic_ai import DurableAgent

    def remind(context: Any) -> str:
        context.enqueue("Be brief")
        return "Write"

    agent = Agent("openai-chat:fake", name="mailer", tools=[Tool(Shop().send_mail, requires_approval=True)])
    agent.system_prompt(remind)
    provider.script = 2 * [[("send_mail", {"body": "hi", "to": "ada"})]]
    async with started(partial(DurableAgent, agent)) as run:
        for _ in range(2):
            await answer(run, {"approved": True})
        await run.result()
    assert [each.prompts for each in provider.requests] == 3 * [[PROMPT, "Be brief"]]


@pytest.mark.usefixtures("early_points")
@in_event_loop
async def test_the_retries_of_a_tool_are_counted_across_waits(provider: Provider, costs: Counter[str]) -> None:
    """With Pydantic AI alone, the fourth call exceeds three retries too."""
    from pydantic_ai import Agent, ModelRetry

    from littlehorse.pydantic_ai import DurableAgent

    agent = Agent("openai-chat:fake", name="payer")

    @agent.tool_plain(requires_approval=True, retries=3)
    async def pay(euros: int) -> str:
        raise ModelRetry("The bank is closed")

    provider.script = PAYMENTS
    async with started(partial(DurableAgent, agent)) as run:
        for _ in range(4):
            await answer(run, {"approved": True})
        assert "exceeded max retries count of 3" in await failure(run)
    assert costs["replays"] == 4


@pytest.mark.usefixtures("early_points")
@in_event_loop
async def test_a_release_may_rename_the_agent_and_raise_its_limit(provider: Provider) -> None:
    """The SDK refuses a state with an unknown agent, and its state has the earlier limit."""
    provider.script, seen, release = PAYMENTS, list[object](), {"name": "payer", "max_turns": 3}

    def create() -> Any:
        return counting_agent("openai_agents", str(release["name"]), seen=seen)(max_turns=release["max_turns"])

    async with started(create) as run:
        for change in ({}, {}, {"max_turns": 5}, {"name": "treasurer"}):
            await open_form(run)
            release |= change
            await answer(run, {"approved": True})
        assert await run.result() == "Done: euros=1; euros=2; euros=3"
    assert (len(seen), provider.requests[-1].prompts) == (4, [PROMPT])


def test_differences_restore_generated_data() -> None:
    """The order of keys and the types of numbers stay."""
    dice = random.Random(0)

    def generate(depth: int) -> object:
        items = [generate(depth - 1) for _ in range(dice.randrange(4))] if depth else []
        keyed = dict(zip(dice.choice(["abc", "abc", "bac"]), items, strict=False))
        return dice.choice([items, keyed, keyed] if depth else [None, 1, True, 1.0, "a"])

    for _ in range(2000):
        old, new = generate(dice.randrange(4)), generate(dice.randrange(4))
        before = json.dumps(old)
        restored = _patched(old, json.loads(json.dumps(_difference(old, new))))
        assert (json.dumps(restored), json.dumps(old)) == (json.dumps(new), before)
