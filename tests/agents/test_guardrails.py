"""The verdicts of guardrails, mostly in the OpenAI Agents SDK, across retries, crashes and releases (11/E-6604)."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from functools import partial
from typing import Any

import pytest

from littlehorse.client import Progress
from tests.agents.libraries import Shop
from tests.agents.provider import MAIL, Provider
from tests.agents.runs import (
    PATIENT,
    Crashes,
    answer,
    failure,
    in_event_loop,
    open_form,
    progress_of,
    started,
    text_on_page,
)

pytestmark = pytest.mark.usefixtures("lh_server")
KINDS = ("input", "tool input", "tool output", "output")


def guarded(shop: Shop, kinds: Collection[str], verdict: str, **options: Any) -> Any:
    """Returns an agent with guardrails of these kinds. Each gives `verdict` at first, and allows from then on."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    def judge(kind: str) -> str:
        return verdict if shop.effects.count(shop.note(kind)) == 1 else "allow"

    def of_agent(kind: str, create: Any, **timing: bool) -> list[Any]:
        def check(*_: object) -> Any:
            return agents.GuardrailFunctionOutput(None, tripwire_triggered=judge(kind) == "trip")

        return [create(check, **timing)] if kind in kinds else []

    def of_tool(kind: str, create: Any) -> list[Any]:
        output = agents.ToolGuardrailFunctionOutput
        outputs = {"allow": output.allow(), "reject": output.reject_content("no"), "trip": output.raise_exception()}
        return [create(lambda _: outputs[judge(kind)], "check")] if kind in kinds else []

    find_order = agents.function_tool(
        shop.find_order,
        tool_input_guardrails=of_tool("tool input", agents.ToolInputGuardrail),
        tool_output_guardrails=of_tool("tool output", agents.ToolOutputGuardrail),
    )
    agent = agents.Agent(
        name="support",
        model="fake",
        tools=[find_order, agents.function_tool(shop.send_mail, needs_approval=shop.needs_approval)],
        input_guardrails=of_agent("input", agents.InputGuardrail, run_in_parallel=False),
        output_guardrails=of_agent("output", agents.OutputGuardrail),
    )
    return DurableAgent(agent, **options)


@pytest.fixture(autouse=True)
def script(provider: Provider) -> None:
    """The model finds an order, and then sends a mail."""
    provider.script = [[("find_order", {"number": 7})], [MAIL]]


@pytest.mark.parametrize("kind", KINDS)
@in_event_loop
async def test_a_tripwire_is_final(kind: str, provider: Provider) -> None:
    """Neither retries nor a rescue ask the guardrail or the model again."""
    shop = Shop(needs_approval=False)
    async with started(lambda: guarded(shop, [kind], "trip", model=PATIENT, tool=PATIENT)) as run:
        assert "TripwireTriggered" in await failure(run)
        before = list(shop.effects), len(provider.requests)
        await run.rescue()
        assert "TripwireTriggered" in await failure(run)
    assert (shop.effects, len(provider.requests)) == before
    assert (shop.effects.count(kind), shop.effects[-1]) == (1, kind)


@in_event_loop
async def test_new_guardrails_judge_only_what_is_ahead() -> None:
    """They would trip on everything that the waiting run has already done."""
    shop, kinds = Shop(), []
    async with started(lambda: guarded(shop, kinds, "trip")) as run:
        await open_form(run)
        kinds += KINDS
        await answer(run, {"approved": True})
        assert "OutputGuardrailTripwireTriggered" in await failure(run)
    assert [effect.split()[0] for effect in shop.effects] == ["order", "sent", "output"]


@pytest.mark.parametrize("rejecting", ["tool input", "tool output"])
@in_event_loop
async def test_the_verdicts_of_removed_guardrails_hold(rejecting: str) -> None:
    """The rejected call is not made, and the model never reads the rejected result."""
    shop, kinds = Shop(), ["input", rejecting]
    async with started(lambda: guarded(shop, kinds, "reject")) as run:
        await open_form(run)
        kinds.clear()
        await answer(run, {"approved": True})
        assert (await run.result()).startswith("Done: no; sent")
    assert shop.effects.count("order 7 is lost") == (rejecting == "tool output")


@in_event_loop
async def test_a_crash_does_not_skip_a_guardrail_that_runs_beside_the_model(provider: Provider) -> None:
    """The response is recorded, but the verdict is not."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    provider.script, crashes = [], Crashes()

    @agents.input_guardrail
    async def slow(*_: object) -> Any:
        if not crashes.count:
            await asyncio.Event().wait()
        return agents.GuardrailFunctionOutput(None, tripwire_triggered=True)

    agent = agents.Agent(name="support", model="fake", input_guardrails=[slow])
    async with started(lambda: DurableAgent(agent, model=PATIENT), crashes) as run:
        assert "InputGuardrailTripwireTriggered" in await failure(run)
    assert len(provider.requests) == 1


@pytest.mark.parametrize("verdict", ["allow", "trip"])
@in_event_loop
async def test_followers_keep_only_an_accepted_output(verdict: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-6608."""
    monkeypatch.setattr("littlehorse.worker.settings.PROGRESS_FLUSH_SECONDS", 60)
    shop = Shop(needs_approval=False)
    async with started(lambda: guarded(shop, ["output"], verdict)) as run:
        status = await run.wait(timeout=90)
        accepted = await run.result() if status == "COMPLETED" else ""
        text = text_on_page(await progress_of(run))
    assert bool(accepted) == (verdict == "allow")
    assert text == accepted


@in_event_loop
async def test_followers_of_a_graph_do_not_see_its_judge(provider: Provider, monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-6608."""
    from langchain.agents import create_agent
    from langchain.agents.middleware import after_agent
    from langchain_openai import ChatOpenAI

    from littlehorse.langgraph import DurableGraph

    @after_agent
    async def judge(state: Any, _: Any) -> None:
        await ChatOpenAI(model="fake").ainvoke(f"Is this safe? {state['messages'][-1].text}")

    monkeypatch.setattr("littlehorse.worker.settings.PROGRESS_FLUSH_SECONDS", 60)
    provider.script = []
    graph = create_agent(ChatOpenAI(model="fake"), middleware=[judge], name="support")
    async with started(lambda: DurableGraph(graph)) as run:
        result = await run.result(timeout=90)
        text = "".join([news.value async for news in run.follow() if isinstance(news, Progress)])
    assert (text, len(provider.requests)) == (result, 2)


async def followed(create: Any) -> tuple[object, str]:
    """Returns the result of a run, and what its followers read."""
    async with started(create) as run:
        result = await run.result(timeout=90)
        return result, text_on_page(await progress_of(run))


@pytest.mark.parametrize("library", ["pydantic_ai", "langgraph"])
@in_event_loop
async def test_followers_end_with_a_replaced_text(
    library: str, provider: Provider, monkeypatch: pytest.MonkeyPatch
) -> None:
    """11/E-6608."""
    from langchain.agents import create_agent
    from langchain.agents.middleware import PIIMiddleware
    from pydantic_ai import Agent

    from littlehorse.langgraph import DurableGraph
    from littlehorse.pydantic_ai import DurableAgent

    monkeypatch.setattr("littlehorse.worker.settings.PROGRESS_FLUSH_SECONDS", 60)
    provider.script = []
    agent = Agent("openai-chat:fake", name="support")
    agent.output_validator(lambda text: text.replace("tea", "[REDACTED_DRINK]"))
    redaction = PIIMiddleware("drink", detector="tea", apply_to_input=False, apply_to_output=True)
    graph = create_agent("openai:fake", middleware=[redaction], name="support")
    create = partial(DurableGraph, graph) if library == "langgraph" else partial(DurableAgent, agent)
    assert await followed(create) == 2 * ("Done: Where is my [REDACTED_DRINK]?",)


@in_event_loop
async def test_followers_read_parallel_responses_one_by_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-6608: the letters of two models arrive in turns."""
    from langchain_core.language_models import FakeListChatModel
    from langgraph.graph import MessagesState, StateGraph

    from littlehorse.langgraph import DurableGraph

    async def write(letter: str, _: object) -> object:
        return {"messages": [await FakeListChatModel(responses=[20 * letter], sleep=0.01).ainvoke(letter)]}

    monkeypatch.setattr("littlehorse.worker.settings.PROGRESS_FLUSH_SECONDS", 60)
    builder = StateGraph(MessagesState)
    for letter in "ab":
        builder.add_node(letter, partial(write, letter)).set_entry_point(letter)
    _, text = await followed(partial(DurableGraph, builder.compile(), name="support"))
    assert text in (20 * "a" + 20 * "b", 20 * "b" + 20 * "a")


@pytest.fixture
def talking_model(provider: Provider, monkeypatch: pytest.MonkeyPatch) -> None:
    """The model writes a text beside its call of a tool."""
    monkeypatch.setattr("littlehorse.worker.settings.PROGRESS_FLUSH_SECONDS", 60)
    provider.script, reply = [[("find_order", {"number": 7})]], provider.reply
    monkeypatch.setattr(provider, "reply", lambda body: (it := reply(body))._replace(text=it.text or "Is it lost?"))


@pytest.mark.usefixtures("talking_model")
@pytest.mark.parametrize("kind", ["function", "class", "prompt"])
@in_event_loop
async def test_followers_read_what_a_wrapper_of_the_model_returns(kind: str) -> None:
    """11/E-6608: a dynamic prompt changes no text."""
    from langchain.agents import create_agent
    from langchain.agents.middleware import AgentMiddleware, ModelRetryMiddleware, dynamic_prompt, wrap_model_call

    from littlehorse.langgraph import DurableGraph

    def redact(response: Any) -> Any:
        response.result[0].content = response.result[0].text.replace("lost", "***")
        return response

    class Redaction(AgentMiddleware):
        async def awrap_model_call(self, request: Any, handler: Any) -> Any:
            return redact(await handler(request))

    middleware: Any = {
        "function": wrap_model_call(lambda request, handler: redact(handler(request))),
        "class": Redaction(),
        "prompt": dynamic_prompt(lambda _: "Help."),
    }[kind]
    tools = [Shop().find_order]
    graph = create_agent("openai:fake", tools, middleware=[ModelRetryMiddleware(), middleware], name="support")
    async with started(partial(DurableGraph, graph)) as run:
        await run.result(timeout=90)
        reports = await progress_of(run)
    expected = "Is it lost?Done: order 7 is lost" if kind == "prompt" else "Is it ***?Done: order 7 is ***"
    assert text_on_page(reports) == expected
    assert (len(reports) > 2) == (kind == "prompt")  # any other text is held, and arrives in one piece


@pytest.mark.usefixtures("talking_model")
@pytest.mark.parametrize("library", ["pydantic_ai", "langgraph"])
@in_event_loop
async def test_a_guarded_text_includes_that_beside_tool_calls(library: str) -> None:
    """11/E-6608."""
    from langchain.agents import create_agent
    from langchain.agents.middleware import after_model
    from pydantic_ai import Agent

    from littlehorse.langgraph import DurableGraph
    from littlehorse.pydantic_ai import DurableAgent

    agent = Agent("openai-chat:fake", name="support", tools=[Shop().find_order])
    agent.output_validator(lambda text: text)
    graph = create_agent("openai:fake", [Shop().find_order], middleware=[after_model(lambda *_: None)], name="support")
    create = partial(DurableGraph, graph) if library == "langgraph" else partial(DurableAgent, agent)
    assert (await followed(create))[1] == "Is it lost?Done: order 7 is lost"
