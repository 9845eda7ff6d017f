"""A program uses the core directly."""

from __future__ import annotations

import asyncio
import itertools
import random
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from unittest.mock import AsyncMock

import pytest

from littlehorse._text.agent_notes import format_call, parse_call, parse_question
from littlehorse.agents import DurableLoop, Loop, StepOptions, ToolApproval, worker_context
from littlehorse.agents.approvals import InvalidAnswer, read_decision
from littlehorse.durable import ask
from tests.agents.libraries import Shop
from tests.agents.runs import PATIENT, Crashes, answer, failure, in_event_loop, open_form, started

pytestmark = pytest.mark.usefixtures("lh_server")


@dataclass
class Basket:
    """Dependencies that tools change."""

    items: int


@pytest.mark.parametrize("seed", range(3))
@in_event_loop
async def test_branches_may_reach_their_steps_in_any_order(seed: int) -> None:
    """11/E-5600: with random delays and crashes, each step has one effect and gets its own result."""
    shop, dice = Shop(), random.Random(seed)

    async def branches(loop: Loop, prompt: str) -> object:
        async def add(name: str) -> str:
            loop.deps.items += 1
            return shop.note(name)

        async def branch(name: str) -> str:
            await asyncio.sleep(dice.random() / 100)
            first = await loop.model(name, name.upper)
            await asyncio.sleep(dice.random() / 100)
            decision = await loop.approve("add", {"name": first, "tags": ("a",)})
            assert decision.arguments["tags"] == ("a",)
            return await loop.tool("add", decision.arguments, partial(add, first))

        return [*await asyncio.gather(*map(branch, "aab")), loop.deps.items]

    async with started(
        partial(DurableLoop, branches, model=PATIENT, deps_type=Basket), Crashes(), deps={"items": 1}
    ) as run:
        for _ in range(3):
            await answer(run, {"approved": True})
        assert await run.result() == ["A", "A", "B", 4]
    assert (sorted(shop.effects), len(set(shop.keys))) == (["A", "A", "B"], 3)


@pytest.mark.parametrize("change", ["arguments", "early end"])
@in_event_loop
async def test_another_path_stops_before_it_has_an_effect(change: str) -> None:
    """11/E-5602: with the earlier code, a rescue continues."""
    shop, release = Shop(), ""

    async def pay(loop: Loop, prompt: str) -> str:
        if release == "early end":
            return "unpaid"
        with suppress(Exception):
            await loop.tool("pay", {"release": release}, partial(shop.note, "paid"))
        return str(bool(await loop.approve("mail", {})))

    async with started(partial(DurableLoop, pay)) as run:
        await open_form(run)
        release = change
        await answer(run, {"approved": False})
        assert "another path" in await failure(run)
        release = ""
        await run.rescue()
        assert (await run.result(), shop.effects) == ("False", ["paid"])


@in_event_loop
async def test_a_rescue_replaces_an_unusable_response() -> None:
    """11/E-5603: earlier responses stay."""
    responses = iter(["1", "two", "2"])

    async def count(loop: Loop, prompt: str) -> list[int]:
        return [int(await loop.model(prompt, partial(next, responses))) for _ in range(2)]

    async with started(partial(DurableLoop, count)) as run:
        assert "'two'" in await failure(run)
        await run.rescue()
        assert await run.result() == [1, 2]


@in_event_loop
async def test_only_a_retry_has_the_same_key() -> None:
    """11/E-5601: also if the loop itself retries, and for a tool within a tool. It runs without a server."""
    keys: list[str] = []

    async def pay() -> None:
        keys.append(worker_context().unique_idempotency_key)
        if len(keys) == 1:
            raise ConnectionError

    async def insist(loop: Loop, prompt: str) -> None:
        call = partial(loop.tool, "pay", {}, pay)
        with suppress(ConnectionError):
            await call()
        await call()
        await call()
        await loop.tool("twice", {}, lambda: both(call))

    async def both(call: partial) -> None:
        await asyncio.gather(call(), call())

    await DurableLoop(insist)("hi")
    assert [keys.index(key) for key in keys] == [0, 0, 2, 3, 4]


@in_event_loop
async def test_a_rescue_may_need_fewer_tries() -> None:
    """11/E-5602: that is not another path."""
    bank = AsyncMock(side_effect=[ConnectionError(), ConnectionError("still closed"), "paid"])

    async def insist(loop: Loop, prompt: str) -> str:
        try:
            return await loop.tool("pay", {}, lambda: bank())
        except ConnectionError:
            return await loop.tool("pay", {}, lambda: bank())

    async with started(partial(DurableLoop, insist)) as run:
        assert "still closed" in await failure(run)
        await run.rescue()
        assert await run.result() == "paid"


MISTAKES = {
    "which work only in workflows": lambda loop: loop.tool("mail", {}, partial(ask, ToolApproval, group="office")),
    "A step cannot wait": lambda loop: loop.tool("mail", {}, partial(loop.approve, "mail", {})),
    "cannot be recorded": lambda loop: loop.tool("mail", {}, object),
    "more than 1 seconds between steps": lambda loop: asyncio.Event().wait(),
}


@pytest.mark.parametrize("text", MISTAKES)
@in_event_loop
async def test_a_library_cannot_swallow_a_mistake(text: str) -> None:
    """11/E-5604."""

    async def careless(loop: Loop, prompt: str) -> None:
        with suppress(Exception):
            await MISTAKES[text](loop)

    async with started(
        partial(DurableLoop, careless, tool=StepOptions(timeout_seconds=1 if "1" in text else 60))
    ) as run:
        assert text in await failure(run)


@in_event_loop
async def test_an_edit_changes_only_its_own_call() -> None:
    """11/E-5621: both calls have the same arguments."""

    async def twice(loop: Loop, prompt: str) -> list[int]:
        return [(await loop.approve("pay", {"cents": 9})).arguments["cents"] for _ in range(2)]

    async with started(partial(DurableLoop, twice)) as run:
        await answer(run, {"approved": True})
        await answer(run, {"approved": True, "arguments": '{"cents": 5}'})
        assert await run.result() == [9, 5]


@pytest.mark.parametrize(
    "text", ["5", "cents=5", '{"cents": NaN}', '{"cent": 5}', "[" * 100_000], ids=lambda it: it[:14]
)
def test_unusable_edits_are_refused(text: str) -> None:
    """11/E-5622."""
    with pytest.raises(InvalidAnswer):
        read_decision({"approved": True, "arguments": text}, {"cents": 9})


def test_no_argument_can_pose_as_another() -> None:
    """11/E-5620: a call is read as it was written, and damaged notes are either refused or read exactly."""
    dice = random.Random(1)
    pieces = ["a", "=", '"', ", ", ")", "(", "\n", "\\", "\u202e", "\ud800", "é", "1", "[", ""]
    texts = ("".join(dice.choices(pieces, k=dice.randrange(5))) for _ in itertools.count())
    for _ in range(2000):
        tool = next(texts)
        arguments = {
            next(texts): dice.choice([next(texts), 1.5, None, [next(texts)]]) for _ in range(dice.randrange(3))
        }
        line = format_call(tool, arguments)
        assert line.isprintable()
        assert parse_call(f"{line}\n\nwhy") == (tool, arguments, "why")
        at = dice.randrange(len(line))
        damaged = line[:at] + next(texts) + line[at + 1 :]
        assert (found := parse_call(damaged)) is None or format_call(*found[:2]) == damaged.partition("\n")[0]
        assert parse_question(damaged) is None


def test_other_programs_import_no_agent_library() -> None:
    """Nor does the core."""
    modules = ", ".join(
        f"littlehorse.{name}" for name in ("agents", "_cli.main", "client", "testing", "_web.in_process")
    )
    code = f"import sys, {modules}; print(*sys.modules)"
    imported = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert not {"agents", "openai", "langgraph", "langchain_core", "pydantic_ai"} & set(imported)
