"""The same scenes for every library, with its real package and a local provider. The library alone is the oracle."""

from __future__ import annotations

import json
from collections import Counter

import pytest

from littlehorse._web.dashboard.conversation import last_page
from littlehorse.agents import StepOptions, ToolApproval
from littlehorse.client import Progress
from littlehorse.durable import ask
from littlehorse.model import VariableValue
from littlehorse.testing import async_until
from tests.agents.libraries import LIBRARIES, PROMPT, Library, Shop, Verdict
from tests.agents.provider import LETTER, Provider, Request
from tests.agents.runs import PATIENT, Crashes, answer, failure, in_event_loop, open_form, started

pytestmark = [
    pytest.mark.usefixtures("lh_server"),
    pytest.mark.parametrize("library", LIBRARIES.values(), ids=list(LIBRARIES)),
]
EDIT = Verdict(changes={"to": "ada@example.com"})
REFUSAL = Verdict(approved=False)


async def alone(library: Library, provider: Provider, verdict: Verdict) -> tuple[object, list[str], list[Request]]:
    """Returns the result, effects and requests without the engine."""
    shop = Shop()
    result = await library(shop)[1](verdict)
    requests, provider.requests = provider.requests, []
    return result, sorted(shop.effects), requests


@pytest.mark.parametrize("streams", [True, pytest.param(False, marks=pytest.mark.slow)])
@in_event_loop
async def test_a_crash_after_every_step_and_an_edit(library: Library, provider: Provider, streams: bool) -> None:
    """11/E-5600, 11/E-5610, 11/E-5612, 11/E-5620, 11/E-5621: nothing is repeated, and the whole call is shown."""
    expected = await alone(library, provider, EDIT)
    shop, crashes = Shop(), Crashes()
    async with started(lambda: library(shop)[0](model=PATIENT, streams=streams), crashes) as run:
        assert await answer(run, EDIT.as_form()) == f'send_mail(body={json.dumps(LETTER)}, to="press@example.com")'
        assert (await run.result(), sorted(shop.effects), provider.requests) == expected
    assert shop.effects[-1] == f"sent {len(LETTER)} characters to ada@example.com"
    assert crashes.count >= 5


@in_event_loop
async def test_a_crash_during_every_tool(library: Library, provider: Provider) -> None:
    """11/E-5601: a tool with retries is called again with the same key, and other calls have other keys."""
    result, effects, requests = await alone(library, provider, Verdict())
    shop = Shop()
    durable = library(shop)[0](model=PATIENT, tool=PATIENT)
    async with started(lambda: durable, Crashes(loses_results=True)) as run:
        await answer(run, {"approved": True})
        assert (await run.result(), sorted(set(shop.effects)), provider.requests) == (result, effects, requests)
    assert min(Counter(shop.keys).values()) >= 2
    assert len(set(shop.keys)) == len({key for _, key in shop.keys}) == 3


@pytest.mark.slow
@in_event_loop
async def test_a_tool_without_retries_waits_for_a_rescue(library: Library, provider: Provider) -> None:
    """11/E-5601: by default, a call that may have had its effect is not repeated."""
    shop = Shop(needs_approval=False)
    del provider.script[0]
    durable = library(shop)[0](model=PATIENT)
    async with started(lambda: durable, Crashes(loses_results=True)) as run:
        assert "during a call of send_mail" in await failure(run)
        assert len(shop.keys) == 1
        await run.rescue()
        await run.result()
    assert shop.keys == 2 * shop.keys[:1]


class AskingShop(Shop):
    """Asks a person inside a tool, which only a workflow can do."""

    async def send_mail(self, body: str, to: str) -> str:
        """Sends a mail."""
        await ask(ToolApproval, group="office")
        return await super().send_mail(body, to)


@in_event_loop
async def test_a_question_inside_a_tool_fails_the_run(library: Library, provider: Provider) -> None:
    """11/E-5604: the library must not hand the error to the model, and complete the run without an approval."""
    shop = AskingShop(needs_approval=False)
    del provider.script[0]
    async with started(library(shop)[0]) as run:
        assert "workflow" in await failure(run)
    assert (shop.effects, len(provider.requests)) == ([], 1)


@in_event_loop
async def test_a_refusal_with_default_options(library: Library, provider: Provider) -> None:
    """The model reads the reason, followers get its text once, and another run continues the conversation."""
    expected = await alone(library, provider, REFUSAL)
    shop = Shop()
    create = library(shop)[0]
    async with started(create) as run:
        await answer(run, REFUSAL.as_form())
        assert (await run.result(), sorted(shop.effects), provider.requests) == expected
        assert "".join([each.value async for each in run.follow() if isinstance(each, Progress)]) == expected[0]
        conversation = await run.variable("conversation")
    assert "too much" in str(expected[0])
    page = last_page(VariableValue(json_obj=json.dumps(conversation)))  # 11/E-5640
    parts = [part for message in page["messages"] for part in message]
    assert " ".join(part["role"] for part in parts) == "user call call result result call result assistant"
    assert [parts[at]["text"] for at in (0, 1, 3, -1)] == [PROMPT, "number: 7", "order 7 is lost", expected[0]]
    async with started(create, prompt="Why?", conversation=conversation) as run:
        await run.result()
    assert provider.requests[3:] == [provider.requests[2]._replace(prompts=[PROMPT, "Why?"])]


@in_event_loop
async def test_a_429_and_a_broken_stream(library: Library, provider: Provider) -> None:
    """11/E-5603: only the failed requests are sent again."""
    result, effects, requests = await alone(library, provider, Verdict())
    shop = Shop()
    provider.faults = {1: "429", 2: "broken"}
    durable = library(shop)[0](model=PATIENT)
    async with started(lambda: durable) as run:
        await answer(run, {"approved": True})
        assert (await run.result(), sorted(shop.effects)) == (result, effects)
    assert provider.requests == [requests[turn] for turn in (0, 1, 1, 2, 2)]


@in_event_loop
async def test_a_changed_prompt_and_a_mistyped_edit(library: Library, provider: Provider) -> None:
    """11/E-5622: the form opens again. Only new requests have the new instructions."""
    result, effects, requests = await alone(library, provider, EDIT)
    shop = Shop()
    async with started(lambda: library(shop)[0]()) as run:
        await open_form(run)
        shop.instructions = "Be brief."
        await answer(run, Verdict(changes={"too": "ada@example.com"}).as_form())
        assert (await answer(run, EDIT.as_form())).endswith("has no argument 'too'; it has: body, to")
        assert (await run.result(), sorted(shop.effects)) == (result, effects)
    assert provider.requests == [*requests[:2], requests[2]._replace(instructions="Be brief.")]


@pytest.mark.parametrize("verdict", [REFUSAL, EDIT], ids=["refusal", "edit"])
@pytest.mark.slow
@in_event_loop
async def test_a_release_drops_an_open_approval(library: Library, provider: Provider, verdict: Verdict) -> None:
    """11/E-5602: the call that the approver has not accepted is never made."""
    shop = Shop()
    del provider.script[0]
    async with started(lambda: library(shop)[0]()) as run:
        await open_form(run)
        shop.needs_approval = False
        await answer(run, verdict.as_form())
        assert await run.wait() == "COMPLETED" or "another path" in await failure(run)
    assert "press@example.com" not in str(shop.effects)


@in_event_loop
async def test_a_retry_waits_as_long_as_the_provider_asks(library: Library, provider: Provider) -> None:
    """11/E-5605: the default retries take 31 seconds, which is less than the window of most rate limits."""
    provider.faults, provider.retry_after = {0: "429"}, "200"
    async with started(library(Shop())[0]) as run:
        assert await async_until(lambda: run.variable("_delay"), "a delay", 90) == 200
    assert len(provider.requests) == 1


@in_event_loop
async def test_a_rerun_with_another_prompt(library: Library, provider: Provider) -> None:
    """11/E-5606: the call that was approved for the old prompt is not made again."""
    shop = Shop()
    async with started(library(shop)[0]) as run:
        await answer(run, {"approved": True})
        result = await run.result()
        again = await run.rerun("support-agent", variables={"prompt": "Send nothing."})
        assert "The prompt has changed" in await failure(again)
        assert len(shop.effects) == 3
        await again.set_variable("prompt", PROMPT)
        await again.rescue()
        assert await again.result() == result


@in_event_loop
async def test_a_failed_run_shows_its_conversation(library: Library, provider: Provider) -> None:
    """Whoever rescues the run can read what the agent has already done."""
    provider.faults = {1: "429"}
    async with started(lambda: library(Shop())[0](model=StepOptions())) as run:
        await failure(run)
        assert "order 7 is lost" in str(await run.variable("conversation"))
