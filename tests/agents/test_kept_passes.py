"""A worker continues a waiting pass instead of replaying it, unless something has changed (11/E-6603)."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest

from littlehorse.agents import DurableLoop, Loop
from littlehorse.agents.definition import AgentDefinition
from littlehorse.agents.journal import Journal
from littlehorse.agents.steps import Step, Steps
from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.testing import async_until
from littlehorse.worker import WorkerContext, Workers
from tests.agents.libraries import LIBRARIES, PROMPT, Library, Shop
from tests.agents.provider import Provider
from tests.agents.runs import PATIENT, answer, failure, in_event_loop, open_form, started
from tests.agents.test_carried_state import readers_of

pytestmark = pytest.mark.usefixtures("lh_server")


@asynccontextmanager
async def served(agent: AgentDefinition) -> AsyncIterator[AsyncRun]:
    """Starts a run whose tasks all go to one worker."""
    await asyncio.to_thread(agent.register)
    async with Workers(agent.tasks), AsyncClient() as client:
        yield await client.start(agent.name, inputs={"prompt": PROMPT})


@pytest.mark.parametrize("library", LIBRARIES.values(), ids=list(LIBRARIES))
@in_event_loop
async def test_further_approvals_repeat_no_work(
    library: Library, provider: Provider, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Six approvals read as many checkpoints and replay as many steps as two."""
    repeated, counts = [], []
    read, replay = WorkerContext._read_checkpoint, Steps.replay

    async def counted_read(context: WorkerContext, id: object) -> object:
        checkpoint = await read(context, id)
        repeated.append(id)
        return checkpoint

    async def counted_replay(steps: Steps, step: Step) -> object:
        repeated.append(step)
        return await replay(steps, step)

    monkeypatch.setattr(WorkerContext, "_read_checkpoint", counted_read)
    monkeypatch.setattr(Steps, "replay", counted_replay)
    for approvals in (2, 6):
        provider.script = [[("send_mail", {"body": "hi", "to": str(number)})] for number in range(approvals)]
        shop, repeated[:] = Shop(), []
        async with served(library(shop)[0]()) as run:
            for number in range(approvals):
                await answer(run, {"approved": number != 4})
            await run.result()
        assert [effect[-1] for effect in shop.effects] == [each for each in "01235" if int(each) < approvals]
        counts.append(len(repeated))
    assert counts[0] == counts[1] > 0


class Payer:
    """A loop that pays three times, and counts its passes."""

    def __init__(self) -> None:
        self.shop = Shop()
        self.passes = self.live_passes = 0
        self.agent = DurableLoop(self.pay, name="payer")

    async def pay(self, loop: Loop, prompt: str) -> None:
        """Pays what was approved."""
        self.passes += 1
        self.live_passes += 1
        try:
            for number in range(3):
                decision = await loop.approve("pay", {"euros": number})
                await loop.tool(
                    "pay", decision.arguments, partial(self.shop.note, f"paid {decision.arguments['euros']}")
                )
        finally:
            self.live_passes -= 1


@in_event_loop
async def test_an_edit_is_replayed() -> None:
    """An adapter applies it when the response is replayed."""
    payer = Payer()
    async with served(payer.agent) as run:
        for arguments in ("", '{"euros": 7}', ""):
            await answer(run, {"approved": True, "arguments": arguments})
        await run.result()
    assert (payer.shop.effects, payer.passes, payer.live_passes) == (["paid 0", "paid 7", "paid 2"], 3, 0)


@in_event_loop
async def test_a_corrected_prompt_is_noticed() -> None:
    """11/E-5606."""
    payer = Payer()
    async with served(payer.agent) as run:
        await answer(run, {"approved": True})
        await open_form(run)
        await run.set_variable("prompt", "Pay nothing")
        await answer(run, {"approved": True})
        assert "The prompt has changed" in await failure(run)
    assert payer.shop.effects == ["paid 0"]


@in_event_loop
async def test_a_pass_expires(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its loop ends, and the run is replayed."""
    monkeypatch.setattr("littlehorse.agents.kept_passes.KEPT_SECONDS", 0.01)
    payer = Payer()

    async def has_ended() -> bool:
        return payer.live_passes == 0

    async with served(payer.agent) as run:
        for _ in range(3):
            await open_form(run)
            await async_until(has_ended, "the end of the pass", 90)
            await answer(run, {"approved": True})
        await run.result()
    assert (payer.shop.effects, payer.passes) == (["paid 0", "paid 1", "paid 2"], 4)


@in_event_loop
async def test_a_kept_pass_has_no_effect_without_a_task() -> None:
    """A branch that wakes up while the run waits is left to the replay."""
    shop, wakes, woke = Shop(), asyncio.Event(), asyncio.Event()

    async def work(loop: Loop, prompt: str) -> None:
        async def late() -> None:
            await wakes.wait()
            woke.set()
            with suppress(Exception):
                await loop.tool("pay", {}, partial(shop.note, "paid"))

        await loop.approve("first", {})
        await asyncio.gather(late(), loop.approve("second", {}))

    async with served(DurableLoop(work)) as run:
        await answer(run, {"approved": True})
        await open_form(run)
        wakes.set()
        await woke.wait()
        form = await open_form(run)
        assert shop.effects == []
        await form.complete("ada", {"approved": True})
        await run.result()
    assert shop.effects == ["paid"]


@in_event_loop
async def test_cold_workers_read_in_proportion_to_the_approvals(monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-6623: the copies have the secret changes too, and a failure in them has been rescued."""
    reads, effects, read = [], [], WorkerContext._read_checkpoint

    async def counted_read(context: WorkerContext, id: object) -> object:
        checkpoint = await read(context, id)
        reads.append(id)
        return checkpoint

    def pay(deps: dict[str, str], number: int) -> None:
        effects.append(number)
        if effects == [0, 1]:
            raise ConnectionError
        deps[f"token {number}"] = "sesame"

    async def work(loop: Loop, prompt: str) -> int:
        for number in range(27):
            await loop.approve("pay", {"number": number})
            await loop.tool("pay", {"number": number}, partial(pay, loop.deps, number))
        return len(loop.deps)

    monkeypatch.setattr(WorkerContext, "_read_checkpoint", counted_read)
    monkeypatch.setattr("littlehorse.agents.copies.TASKS_PER_COPY", 3)
    async with started(partial(DurableLoop, work, deps=lambda _: {})) as run:
        for number in range(27):
            await answer(run, {"approved": True})
            if number == 1:
                await failure(run)
                await run.rescue()
        assert await run.result() == 27
    assert effects == [0, 1, *range(1, 27)]
    assert len(reads) <= 7 * 27  # without copies, more than 27 * 27
    assert readers_of("sesame") == set()


@in_event_loop
async def test_a_crash_after_a_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-6623: the next attempt finds that copy among its own checkpoints."""
    monkeypatch.setattr("littlehorse.agents.copies.TASKS_PER_COPY", 2)
    copy, crashed = Journal._copy, set()

    async def copy_and_crash(journal: Journal, count: int) -> None:
        await copy(journal, count)
        if len(journal.tasks) not in crashed:
            crashed.add(len(journal.tasks))
            raise ConnectionAbortedError

    monkeypatch.setattr(Journal, "_copy", copy_and_crash)
    payer = Payer()
    async with served(DurableLoop(payer.pay, name="payer", model=PATIENT)) as run:
        for _ in range(3):
            await answer(run, {"approved": True})
        await run.result()
    assert (payer.shop.effects, crashed) == (["paid 0", "paid 1", "paid 2"], {2})
