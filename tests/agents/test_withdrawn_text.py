"""Followers get only the text that an agent accepts, or else the pieces that its library streams (11/E-6615)."""

from __future__ import annotations

import asyncio
import io
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any
from unittest.mock import patch

import pytest

from littlehorse._cli.display.run_feed import RunFeed
from littlehorse._connection.admin.admin_pb2 import TaskProgress
from littlehorse._web.dashboard.views.progress import _row
from littlehorse.agents.definition import AgentDefinition
from littlehorse.client import Client, Progress
from littlehorse.durable import workflow
from littlehorse.testing import Server
from tests.agents.libraries import PROMPT, Shop
from tests.agents.provider import Provider, Reply
from tests.agents.runs import PATIENT, Crashes, in_event_loop, progress_of, started, text_on_page

pytestmark = pytest.mark.usefixtures("lh_server")

BESIDE, DRAFT, SECOND = "Let me look. ", "Your tea is lost.", "It is on its way."
VERDICTS = {"accept": DRAFT, "replace": "Your *** is lost.", "extend": DRAFT + " Sorry.", "retry": SECOND, "fail": ""}
"""The answer that remains after each verdict."""


@pytest.fixture(autouse=True)
def talking_model(provider: Provider, monkeypatch: pytest.MonkeyPatch) -> None:
    """The model writes a text beside its call of a tool, then a draft, and another answer if it has seen the draft."""

    def reply(body: Any) -> Reply:
        if not provider.read(body).results:
            return Reply(BESIDE.strip(), [("find_order", {"number": 7})])
        return Reply(" " + (SECOND if DRAFT in str(body) else DRAFT), [], provider.faults.pop(1, ""))

    monkeypatch.setattr("littlehorse.worker.settings.PROGRESS_FLUSH_SECONDS", 60)
    monkeypatch.setattr(provider, "reply", reply)


class Rejected(Exception):
    """The verdict `fail`."""


def judged(text: str, verdict: str) -> str | None:
    """Returns what a guardrail makes of a text, or None if the model must try again."""
    if DRAFT not in text:
        return text
    if verdict == "fail":
        raise Rejected
    return None if verdict == "retry" else text.replace(DRAFT, VERDICTS[verdict])


@dataclass
class Guarded:
    """An agent with a guardrail."""

    create: Callable[..., AgentDefinition]
    stream_alone: Callable[[list[str]], Awaitable[None]]
    """Runs it with its library alone, and lists the pieces of its text."""


def of_pydantic_ai(kind: str, verdict: str) -> Guarded:
    """Judges in an output validator, a hook or a processor of events."""
    import pydantic_ai as ai
    from pydantic_ai.capabilities import Hooks, ProcessEventStream

    from littlehorse.pydantic_ai import DurableAgent

    def validate(text: str) -> str:
        if (accepted := judged(text, verdict)) is None:
            raise ai.ModelRetry("again")
        return accepted

    def check_response(_: object, *, request_context: object, response: Any) -> Any:
        return response if response.tool_calls else replace(response, parts=[ai.TextPart(validate(response.text))])

    async def redact(_: object, events: AsyncIterator[Any]) -> AsyncIterator[Any]:
        async for event in events:
            if isinstance(getattr(event, "delta", None), ai.TextPartDelta):
                event = replace(event, delta=ai.TextPartDelta(event.delta.content_delta.replace("tea", "***")))
            yield event

    capabilities: Any = {"hook": [Hooks(after_model_request=check_response)], "events": [ProcessEventStream(redact)]}
    agent = ai.Agent("openai-chat:fake", name="support", tools=[Shop().find_order], capabilities=capabilities.get(kind))
    if kind == "validator":
        agent.output_validator(validate)

    async def stream_alone(pieces: list[str]) -> None:
        async with agent.run_stream_events(PROMPT) as events:
            async for event in events:
                match event:
                    case ai.PartStartEvent(part=ai.TextPart(content=text)):
                        pieces.append(text)
                    case ai.PartDeltaEvent(delta=ai.TextPartDelta(content_delta=text)):
                        pieces.append(text)

    return Guarded(partial(DurableAgent, agent, model=PATIENT), stream_alone)


def of_openai_agents(kind: str, verdict: str) -> Guarded:
    """Judges in an output guardrail."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    guardrail = agents.OutputGuardrail[None](lambda *_: agents.GuardrailFunctionOutput(None, verdict == "fail"))
    tools: Any = [agents.function_tool(Shop().find_order)]
    agent = agents.Agent(name="support", model="fake", tools=tools, output_guardrails=[guardrail])

    async def stream_alone(pieces: list[str]) -> None:
        with suppress(agents.OutputGuardrailTripwireTriggered):
            async for event in agents.Runner.run_streamed(agent, PROMPT).stream_events():
                if event.type == "raw_response_event" and event.data.type == "response.output_text.delta":
                    pieces.append(event.data.delta)

    return Guarded(partial(DurableAgent, agent, model=PATIENT), stream_alone)


def of_langgraph(kind: str, verdict: str) -> Guarded:
    """Judges in a middleware."""
    from langchain.agents import create_agent, middleware
    from langchain_core.messages import AIMessage, AIMessageChunk, HumanMessage
    from langgraph.graph import MessagesState, StateGraph

    from littlehorse.langgraph import DurableGraph

    def check_state(state: Any, _: object) -> Any:
        last = state["messages"][-1]
        if (accepted := judged(last.text, verdict)) is None:
            return {"messages": [HumanMessage("again")], "jump_to": "model"}
        if kind == "in place":
            last.content = accepted
        elif accepted != last.text:
            return {"messages": [AIMessage(accepted, id=None if kind == "after_agent" else last.id)]}
        return None

    def wrap(request: Any, handler: Any) -> Any:
        response = handler(request)
        if (accepted := judged(response.result[0].text, verdict)) is None:
            return handler(request.override(messages=[*request.messages, *response.result]))
        response.result[0].content = accepted
        return response

    guard: Any = {
        "after_agent": middleware.after_agent(can_jump_to=["model"])(check_state),
        "wrapper": middleware.wrap_model_call(wrap),
        "pii": middleware.PIIMiddleware("drink", detector="tea", apply_to_input=False, apply_to_output=True),
        "model retry": middleware.ModelRetryMiddleware(initial_delay=0, retry_on=lambda _: True),
    }.get(kind, middleware.after_model(can_jump_to=["model"])(check_state))
    graph: Any = create_agent("openai:fake", [Shop().find_order], middleware=[guard], name="support")
    if kind == "subgraph":
        graph = StateGraph(MessagesState).add_node("inner", graph).set_entry_point("inner").compile(name="support")
    if kind == "tool":
        graph = hidden_in_node([graph])

    async def stream_alone(pieces: list[str]) -> None:
        for _, (message, _) in graph.stream({"messages": PROMPT}, stream_mode="messages", subgraphs=True):
            if isinstance(message, AIMessageChunk) or (kind == "pii" and isinstance(message, AIMessage)):
                pieces.append(str(message.text))

    return Guarded(partial(DurableGraph, graph, model=PATIENT), stream_alone)


def hidden_in_node(agents: list[Any]) -> Any:
    """Returns a graph that does not show its subgraph, as with an agent inside a tool. It survives a rejection."""
    from langgraph.graph import MessagesState, StateGraph

    async def consult(state: Any) -> object:
        with suppress(Rejected):
            return await agents[0].ainvoke(state)
        return {"messages": [("ai", "")]}

    return StateGraph(MessagesState).add_node(consult).set_entry_point("consult").compile(name="support")


GUARDS: dict[str, tuple[Callable[[str, str], Guarded], list[str]]] = {
    "validator": (of_pydantic_ai, list(VERDICTS)),
    "hook": (of_pydantic_ai, ["accept", "replace", "retry"]),
    "guardrail": (of_openai_agents, ["accept", "fail"]),
    "after_model": (of_langgraph, list(VERDICTS)),
    "in place": (of_langgraph, ["replace"]),
    "after_agent": (of_langgraph, ["accept", "replace", "retry"]),
    "wrapper": (of_langgraph, ["accept", "replace", "retry", "fail"]),
    "subgraph": (of_langgraph, ["accept", "replace"]),
}
CASES = [(kind, verdict) for kind, (_, verdicts) in GUARDS.items() for verdict in verdicts]


async def reports_of(create: Callable[[], AgentDefinition], crashes: Crashes | None = None) -> list[Progress]:
    """Returns all progress that the worker of a run sends, as the fastest follower gets it."""
    with patch("littlehorse.client.following.without_withdrawn", list):
        async with started(create, crashes) as run:
            await run.wait(timeout=90)
            return await progress_of(run)


def unchecked(guarded: Guarded) -> Callable[[], AgentDefinition]:
    """Returns a function that creates the agent with the option for unchecked text."""
    return partial(guarded.create, streams="unchecked")


async def pieces_alone(guarded: Guarded) -> list[str]:
    """Returns the pieces of text that the library streams without the engine."""
    pieces: list[str] = []
    with suppress(Rejected):
        await guarded.stream_alone(pieces)
    return [each for each in pieces if each]


@pytest.mark.parametrize("has_crashes", [False, True], ids=["steady", "crashes"])
@pytest.mark.parametrize(("kind", "verdict"), [*CASES, ("tool", "accept"), ("tool", "replace"), ("tool", "fail")])
@in_event_loop
async def test_followers_get_only_accepted_text(kind: str, verdict: str, has_crashes: bool) -> None:
    """11/E-6621: a crash may lose a text beside a call, but never the answer."""
    build = of_langgraph if kind == "tool" else GUARDS[kind][0]
    reports = await reports_of(build(kind, verdict).create, Crashes() if has_crashes else None)
    shown = "".join(each.value for each in reports)
    if has_crashes:
        assert (DRAFT in shown) == (DRAFT in VERDICTS[verdict])
        assert text_on_page(reports).strip().endswith(VERDICTS[verdict])
    else:
        assert shown.strip() == (BESIDE + VERDICTS[verdict]).strip()


@pytest.mark.parametrize("is_tripped", [False, True])
@in_event_loop
async def test_a_text_waits_for_a_slow_input_guardrail(is_tripped: bool, provider: Provider) -> None:
    """11/E-6621: the guardrail runs beside the model."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    has_responded = asyncio.Event()

    class Hooks(agents.AgentHooks[None]):
        async def on_llm_end(self, *_: object) -> None:
            has_responded.set()

    async def judge(*_: object) -> agents.GuardrailFunctionOutput:
        await has_responded.wait()
        return agents.GuardrailFunctionOutput(None, is_tripped)

    tools: Any = [agents.function_tool(Shop().find_order)]
    guardrails = [agents.InputGuardrail[None](judge)]
    agent = agents.Agent(name="support", model="fake", tools=tools, hooks=Hooks(), input_guardrails=guardrails)
    pieces = [each.value for each in await reports_of(partial(DurableAgent, agent))]
    assert pieces == ([] if is_tripped else [BESIDE.strip(), *(f" {word}" for word in DRAFT.split())])


@in_event_loop
async def test_a_late_follower_gets_no_withdrawn_text() -> None:
    """11/E-6615."""
    async with started(unchecked(of_pydantic_ai("validator", "retry"))) as run:
        await run.result()
        assert "".join(each.value for each in await progress_of(run)) == BESIDE + SECOND


def test_a_misspelt_option_is_refused() -> None:
    """It would count as true."""
    with pytest.raises(ValueError, match="'unchecked'"):
        of_openai_agents("guardrail", "accept").create(streams="uncheked")


@pytest.mark.parametrize(("kind", "verdict"), CASES)
@in_event_loop
async def test_an_unchecked_agent_streams_like_its_library(kind: str, verdict: str) -> None:
    """11/E-6608, 11/E-6615: an accepted text is sent exactly once."""
    guarded = GUARDS[kind][0](kind, verdict)
    alone = await pieces_alone(guarded)
    reports = await reports_of(unchecked(guarded))
    pieces = [each.value for each in reports]
    until_verdict = len((BESIDE + DRAFT).split())
    assert pieces[:until_verdict] == alone[:until_verdict]
    is_retried = (kind, verdict) == ("validator", "fail")  # each retry of the validator begins a new report
    assert text_on_page(reports).strip() == ("" if is_retried else BESIDE + VERDICTS[verdict]).strip()
    if verdict == "accept":
        assert (pieces, {each.attempt for each in reports}) == (alone, {0})
    if verdict == "retry" and kind != "wrapper":
        assert pieces[-len(SECOND.split()) :] == alone[until_verdict:]


@pytest.mark.parametrize(
    ("kind", "verdict"),
    [
        ("validator", "replace"),
        ("validator", "retry"),
        ("validator", "fail"),
        ("guardrail", "fail"),
        ("in place", "replace"),
        ("after_model", "fail"),
        ("after_agent", "replace"),
        ("wrapper", "replace"),
    ],
)
@in_event_loop
async def test_a_text_of_a_crashed_attempt_is_withdrawn(kind: str, verdict: str) -> None:
    """11/E-6615: the worker crashes after each step, so another attempt gives the verdict."""
    reports = await reports_of(unchecked(GUARDS[kind][0](kind, verdict)), Crashes())
    assert text_on_page(reports).strip() == VERDICTS[verdict]


@pytest.mark.parametrize(("build", "kind"), [(of_pydantic_ai, "events"), (of_langgraph, "pii")], ids=["events", "pii"])
@in_event_loop
async def test_followers_never_get_what_the_library_hides(build: Callable[[str, str], Guarded], kind: str) -> None:
    """11/E-6608."""
    guarded = build(kind, "accept")
    pieces = [each.value for each in await reports_of(guarded.create)]
    assert "".join(pieces) == "".join(await pieces_alone(guarded))
    assert "tea" not in "".join(pieces)


@in_event_loop
async def test_a_middleware_retries_a_broken_response(provider: Provider) -> None:
    """11/E-6615."""
    provider.faults[1] = "broken"
    reports = await reports_of(of_langgraph("model retry", "accept").create)
    assert text_on_page(reports) == BESIDE + DRAFT


@in_event_loop
async def test_a_long_replacement_arrives() -> None:
    """11/E-6615: it exceeds the size of a message."""
    from pydantic_ai import Agent

    from littlehorse.pydantic_ai import DurableAgent

    agent = Agent("openai-chat:fake", name="support", tools=[Shop().find_order])
    agent.output_validator(lambda _: 40_000 * "茶")
    assert (
        text_on_page(await reports_of(partial(DurableAgent, agent, streams="unchecked")))
        == BESIDE.strip() + 40_000 * "茶"
    )


@workflow
async def complaint() -> None:
    """Awaits the agent that a test has put into `support`."""
    await support(PROMPT)


support: Any = None


def test_a_parent_and_a_terminal_start_again(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-6615."""
    monkeypatch.setitem(globals(), "support", unchecked(of_pydantic_ai("validator", "replace"))())
    monkeypatch.setattr("littlehorse.client.following.without_withdrawn", list)
    with lh_server.workers(complaint), Client() as client:
        reports = [news for news in client.start("complaint").follow() if isinstance(news, Progress)]
    assert text_on_page(reports) == BESIDE + VERDICTS["replace"]
    assert (reports[-1].attempt, reports[-1].number) == (1000, 1)
    feed = RunFeed(screen := io.StringIO())
    for report in reports:
        feed.show(report)
    assert screen.getvalue().splitlines() == [f"support-agent {BESIDE}{it}" for it in (DRAFT, VERDICTS["replace"])]


def test_the_dashboard_starts_again() -> None:
    """11/E-6615: its page discards the text of another attempt."""
    message = TaskProgress(attempt_number=2, number=2**32 + 1)
    message.task_run_id.task_guid = "0-1"
    assert _row(message)["attempt"] == 1002


@in_event_loop
async def test_the_text_before_a_search_of_the_provider_stays() -> None:
    """11/E-6615: Pydantic AI leaves it out of the output, although nothing has rejected it."""
    from pydantic_ai import Agent, ModelResponse, NativeToolCallPart, TextPart
    from pydantic_ai.models import CompletedStreamedResponse
    from pydantic_ai.models.test import TestModel

    from littlehorse.pydantic_ai import DurableAgent

    class Searching(TestModel):
        @asynccontextmanager
        async def request_stream(self, _: Any, __: Any, parameters: Any, *___: Any) -> AsyncIterator[Any]:
            response = ModelResponse([TextPart(BESIDE), NativeToolCallPart("web_search", {}), TextPart(DRAFT)])
            yield CompletedStreamedResponse(response, model_request_parameters=parameters, replay_events=True)

    agent = Agent(Searching(), name="support")
    assert [each.value for each in await reports_of(partial(DurableAgent, agent))] == [BESIDE, DRAFT]
