"""A cancelled asyncio task keeps the value that its task returns, and no cancellation is lost (03/E-5132)."""

import asyncio

import pytest

from littlehorse.durable import task, workflow
from tests.durable.simulated.reference import in_cpython
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.schedule import Open
from tests.durable.simulated.workers import Mode


@task
async def step(text: str) -> str:
    return text


async def nested(depth: int) -> str:
    return await (asyncio.create_task(nested(depth - 1)) if depth else step("first words"))


async def converse(shape: str, log: list[str]) -> None:
    reply = asyncio.create_task(nested(2 if shape == "nested" else 0))
    if shape == "cleanup":
        try:
            await asyncio.Future()
        except asyncio.CancelledError:
            reply.cancel()
    log.append(await reply)
    if shape != "last":
        log.append(await step("next step"))


@workflow
async def chat(shape: str) -> list[str]:
    log: list[str] = []
    branch = asyncio.create_task(converse(shape, log))
    await step("stop")
    branch.cancel()
    await asyncio.wait([branch])
    return [*log, "cancelled" if branch.cancelled() else "returned"]


@pytest.mark.parametrize(
    ("shape", "rest"),
    [
        ("last", ["returned"]),
        ("plain", ["cancelled"]),
        ("nested", ["cancelled"]),
        ("cleanup", ["next step", "returned"]),
    ],
)
def test_a_cancelled_branch_keeps_its_value(shape: str, rest: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Open, "is_interruptible", False)
    for mode in Mode:
        assert simulate(chat, shape, mode=mode) == ["first words", *rest]
    assert in_cpython(chat, shape) == ["first words", *rest]
