"""Handoffs, guardrails and contexts of the OpenAI Agents SDK."""

import sys
import tomllib
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.agents.libraries import PROMPT, Shop
from tests.agents.provider import Provider
from tests.agents.runs import PATIENT, Crashes, answer, in_event_loop, started

pytestmark = pytest.mark.usefixtures("lh_server")


@dataclass
class Visit:
    """The context of a run."""

    desks: list[str]


def create_team(shop: Shop) -> Any:
    """Returns an agent that hands off to another, which can hand back."""
    import agents
    from openai import AsyncOpenAI

    @agents.input_guardrail(run_in_parallel=False)
    def polite(*_: object) -> Any:
        return agents.GuardrailFunctionOutput(shop.note("checked"), tripwire_triggered=False)

    async def is_large(_: object, arguments: Any, __: str) -> bool:
        return arguments["cents"] > 100

    @agents.function_tool(needs_approval=is_large)
    def refund(context: agents.RunContextWrapper[Visit], cents: int) -> Visit:
        shop.note(f"refunded {cents}")
        return context.context

    @agents.function_tool(failure_error_function=lambda _, error: repr(error))
    async def broken() -> str:
        raise KeyError(shop.note("failed"))

    model = agents.OpenAIChatCompletionsModel("fake", AsyncOpenAI())
    billing = agents.Agent(name="billing", instructions="Refund.", model=model, tools=[refund, broken])
    handoff = agents.handoff(billing, on_handoff=lambda context: context.context.desks.append(shop.note("billing")))
    triage = agents.Agent(name="triage", model="fake", handoffs=[handoff], input_guardrails=[polite])
    billing.handoffs.append(triage)
    return triage


@in_event_loop
async def test_handoffs_guardrails_and_the_context(provider: Provider) -> None:
    """11/E-5610: with a crash after every step, everything happens once, as with the SDK alone."""
    from agents import Runner

    from littlehorse.openai_agents import DurableAgent

    calls = [("refund", {"cents": 5}), ("broken", {}), ("refund", {"cents": 500})]
    provider.script = [[("transfer_to_billing", {})], calls, [("transfer_to_triage", {})]]
    plain, shop = Shop(), Shop()
    result = await Runner.run(team := create_team(plain), PROMPT, context=Visit([]))
    state = result.to_state()
    state.approve(*result.interruptions)
    expected = (await Runner.run(team, state)).final_output
    requests, provider.requests = provider.requests, []
    create = partial(DurableAgent, create_team(shop), model=PATIENT, deps_type=Visit)
    async with started(create, Crashes(), deps={"desks": []}) as run:
        assert await answer(run, {"approved": True}) == "refund(cents=500)"
        assert await run.result() == expected
    assert "Visit(desks=['billing'])" in expected
    assert (sorted(shop.effects), provider.requests) == (sorted(plain.effects), requests)


def test_unsupported_features_are_refused() -> None:
    """11/E-5611: also behind a handoff, and in an agent that serves as a tool."""
    from agents import Agent, LocalShellTool, function_tool

    from littlehorse.openai_agents import DurableAgent

    clerk = Agent(name="clerk", tools=[function_tool(Shop().send_mail)])
    features = {
        "MCP servers": {"mcp_servers": [object()]},
        "LocalShellTool": {"tools": [LocalShellTool(executor=str)]},
        "MCP servers of clerk": {"tools": [clerk.clone(mcp_servers=[object()]).as_tool("clerk", "Sends mail.")]},
    }
    for text, options in features.items():
        with pytest.raises(ValueError, match=text):
            DurableAgent(Agent(name="first", handoffs=[Agent(name="second", **options)]))
    with pytest.raises(TypeError, match="no option 'session'"):
        DurableAgent(clerk, session=object())


def test_another_release_of_the_sdk_fails_at_import(repository: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-5611: the error has the range of the extra."""
    extras = tomllib.loads((repository / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    monkeypatch.setattr("importlib.metadata.version", lambda _: "0.31.0")
    monkeypatch.delitem(sys.modules, "littlehorse.openai_agents", raising=False)
    with pytest.raises(ImportError, match=f"supports {extras['openai-agents'][0]}, but 0.31.0 is installed"):
        import littlehorse.openai_agents  # noqa: F401


@pytest.mark.parametrize("streams", [True, False])
@in_event_loop
async def test_a_paused_response_is_continued(streams: bool) -> None:
    """11/E-5610."""
    from agents import Agent
    from agents.testing import ModelStep, ScriptedModel, assistant_message

    from littlehorse.openai_agents import DurableAgent

    model = ScriptedModel([ModelStep(checkpoint_reason="reasoning_deadline_exceeded"), [assistant_message("Void")]])
    async with started(partial(DurableAgent, Agent(name="reader", model=model), streams=streams)) as run:
        assert await run.result() == "Void"
