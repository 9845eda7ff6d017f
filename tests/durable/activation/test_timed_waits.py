"""`timeout=`, deadlines that have passed, and `wait_for_handlers`, in direct calls, in a world and on a server."""

import asyncio
import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from littlehorse.client import Client
from littlehorse.durable import DirectRun, ask, ask_signed, on, receive, task, wait_for_handlers, workflow
from littlehorse.testing import Server, World, until
from tests.durable.background_workers import served

PAID: list[str] = []


@dataclass
class Approval:
    is_given: bool


@task
async def pay(reason: str) -> None:
    PAID.append(reason)


@workflow
async def draining(key: str | None) -> list[object]:
    await receive("due")
    seen: list[object] = []
    with contextlib.suppress(TimeoutError):
        seen.append(await receive("item", int, key=key, timeout=0))
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(0), asyncio.timeout_at(0):
            seen.append(await receive("item", key=key))
            await pay("after the deadline")
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(-1):
            while True:
                seen.append(await receive("item", int, key=key))
    await asyncio.sleep(0.01)  # no cancellation is left over
    return seen


@workflow
async def patient(seconds: float) -> list[str]:
    waits = [
        lambda: receive("paid", timeout=seconds),
        lambda: ask(Approval, group="finance", timeout=timedelta(seconds=seconds)),
        lambda: ask_signed(Approval, group="finance", timeout=seconds),
    ]
    errors = []
    for wait in waits:
        try:
            await wait()
        except TimeoutError as error:
            errors.append(type(error).__name__)
    return errors


@workflow
async def answered() -> list[Any]:
    content = await receive("paid", timeout=None)
    approval = await ask(Approval, user="ada", timeout=3600)
    return [content, approval.is_given]


@workflow
async def adding() -> list[int]:
    total = 0

    @on("add")
    async def add(number: int) -> None:
        nonlocal total
        await pay("item")
        total += number

    await wait_for_handlers()
    first = total
    await receive("checkout")
    await wait_for_handlers()
    return [first, total]


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, draining, patient, answered, adding) as client:
        yield client


def result_in(place: str, request: pytest.FixtureRequest, definition: Any, arguments: list[Any], *events: Any) -> Any:
    """Returns the result of a run that has all `events` in time: each is a name, a content and a correlation key."""

    def send_to(run: Any, **options: str) -> None:
        for name, content, key in events:
            run.send_event(name, content, correlation_key=key, **options)

    async def run_directly() -> Any:
        send_to(run := DirectRun(definition(*arguments)))
        return await run.result()

    if place == "direct":
        return asyncio.run(run_directly())
    if place == "world":
        with World() as world:
            send_to(run := world.start(definition, *arguments))
            return run.result()
    client: Client = request.getfixturevalue("client")
    send_to(client.run(request.node.name), if_missing="keep")
    return client.start(definition, *arguments, key=request.node.name).result(timeout=60)


PLACES = pytest.mark.parametrize("place", ["direct", "world", "server"])


@PLACES
@pytest.mark.parametrize("key", [None, "k"])
@pytest.mark.parametrize("count", [0, 5])
def test_a_stored_event_wins_against_a_deadline_that_has_passed(
    place: str, key: str | None, count: int, request: pytest.FixtureRequest
) -> None:
    """03/E-6406. As with a queue of asyncio, the first other await is cancelled."""
    PAID.clear()
    items = [("item", number, key) for number in range(count)]
    assert result_in(place, request, draining, [key], *items, ("due", None, None)) == list(range(count))
    assert PAID == []


def test_an_event_that_is_stored_at_its_key_wins_too(client: Client) -> None:
    """03/E-6406"""
    for number in range(5):
        client.send_event("item", "series", number)
    run = client.start(draining, "series")
    run.send_event("due")
    assert run.result(timeout=60) == list(range(5))


@PLACES
@pytest.mark.parametrize("seconds", [0, 0.05])
def test_a_wait_ends_with_its_timeout(place: str, seconds: float, request: pytest.FixtureRequest) -> None:
    """03/E-6405"""
    assert result_in(place, request, patient, [seconds]) == ["TimeoutError"] * 3


def test_a_wait_with_a_timeout_has_its_result(world: World) -> None:
    """03/E-6405"""
    run = world.start(answered)
    run.send_event("paid", {"cents": 5})
    run.answer(Approval(True))
    assert run.result() == [{"cents": 5}, True]


def test_handlers_stay_open_after_they_were_awaited(client: Client) -> None:
    """03/E-6407"""
    for number in (1, 2):
        client.run("cart").send_event("add", number, if_missing="keep")
    run = client.start(adding, key="cart")
    until(lambda: run.waits_for("checkout"))
    run.send_event("add", 4)
    run.send_event("checkout")
    assert run.result(timeout=60) == [3, 7]


@pytest.mark.anyio
async def test_a_direct_call_waits_for_its_handlers() -> None:
    run = DirectRun(adding())
    run.send_event("add", 3)
    run.send_event("add", 4)
    run.send_event("checkout")
    assert await run.result() == [7, 7]
