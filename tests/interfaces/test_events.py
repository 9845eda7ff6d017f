"""`receive` takes any value without an annotation, and the same keys as `send_event`."""

import asyncio
from decimal import Decimal
from uuid import UUID

import pytest

from littlehorse.durable import DirectRun, receive, workflow
from littlehorse.testing import Server, World
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS


async def in_helper():
    return await receive("verdict")


@workflow
async def screen() -> str:
    plain = await receive("verdict")
    timed = await asyncio.wait_for(receive("verdict"), 3600)
    branch = await asyncio.create_task(receive("verdict"))
    ignored = await receive("verdict", None)
    return repr([plain, timed, branch, await in_helper(), ignored])


@workflow
async def payout():
    return await receive("verdict")


@workflow
async def by_keys(number: int, id: UUID) -> list[str]:
    return [await receive("paid", str, key=number), await receive("paid", str, key=id)]


@pytest.mark.parametrize("content", ["fraud", None, 0, {"score": [Decimal("0.90")]}])
def test_a_receive_without_annotation_returns_the_content(content: object, lh_server: Server) -> None:
    """03/E-5310, on a server, in a world and in a direct run."""

    async def run_directly() -> str:
        direct = DirectRun(screen())
        for _ in range(5):
            direct.send_event("verdict", content)
        return await direct.result()

    world = World()
    with served(lh_server, screen) as client:
        run = client.start(screen)
        for _ in range(5):
            run.send_event("verdict", content)
            world.send_event("verdict", content)
        on_server = run.result(timeout=DEADLINE_SECONDS)
    assert {on_server, world.start(screen).result(), asyncio.run(run_directly())} == {repr([content] * 4 + [None])}


def test_a_key_may_be_an_integer_or_a_uuid(lh_server: Server) -> None:
    """05/E-5311."""
    id = UUID(int=7)

    async def run_directly() -> list[str]:
        direct = DirectRun(by_keys(7, id))
        direct.send_event("paid", "second", correlation_key=id)
        direct.send_event("paid", "first", correlation_key="7")
        return await direct.result()

    with served(lh_server, by_keys) as client:
        run = client.start(by_keys, 7, id)
        client.send_event("paid", id, "second")
        client.send_event("paid", "7", "first")
        assert run.result(timeout=DEADLINE_SECONDS) == ["first", "second"]
    assert asyncio.run(run_directly()) == ["first", "second"]
