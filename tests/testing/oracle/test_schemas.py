"""A world refuses the same values for their schemas as a server (09/E-4463)."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Literal

import pytest
from pydantic import Field

from littlehorse.client import Client, InvalidRequest, RunFailed
from littlehorse.durable import ask, receive, send_event, task, workflow
from littlehorse.testing import Server, World, until

Amount = Annotated[int, Field(gt=0)]


@dataclass
class Offer:
    amount: Amount
    reason: str


@task(retries=1)
async def grade(amount: int) -> Literal["good"]:
    return "good" if amount > 0 else "bad"


@workflow
async def pays(amount: Amount) -> None: ...


@workflow
async def listens() -> None:
    await receive("offer", Offer)


@workflow
async def asks(user: str) -> None:
    await ask(Offer, user=user)


@workflow
async def forwards(place: str, amount: int) -> str:
    try:
        if place == "result":
            await grade(amount)
        elif place == "child":
            await pays(amount)
        elif place == "start":
            await pays.start(amount)
        else:
            await send_event("offer", Offer(amount, "fair"), run_id=await listens.start())
    except Exception as error:
        return type(error).__name__
    return "accepted"


def ending_of(action: Callable[..., object], *arguments: object) -> str:
    try:
        result = action(*arguments)
    except RunFailed as failed:
        return failed.status
    except InvalidRequest:
        return "refused"
    return result if isinstance(result, str) else "accepted"


def answer(host: World | Client, user: str, offer: Offer) -> None:
    run = host.start(asks, user)
    if isinstance(host, World):
        run.answer(offer)
        return
    [form] = until(lambda: list(host.user_tasks(user=user)), seconds=90)
    form.complete(user, offer)


def endings_in(host: World | Client, amount: int) -> dict[str, str]:
    places = ("result", "child", "start", "send")
    endings = {place: ending_of(host.start(forwards, place, amount).result) for place in places}
    endings["input"] = ending_of(host.start, pays, amount)
    endings["event"] = ending_of(host.start(listens).send_event, "offer", Offer(amount, "fair"))
    endings["answer"] = ending_of(answer, host, f"buyer-{amount}", Offer(amount, "fair"))
    endings["blank"] = ending_of(answer, host, f"seller-{amount}", Offer(1, "x" * amount))
    return endings


def test_values_end_alike(lh_server: Server, world: World) -> None:
    world.allow(grade)
    with lh_server.workers(forwards, asks), Client() as client:
        wrong, right = endings_in(client, 0), endings_in(client, 1)
    assert "accepted" not in wrong.values()
    assert set(right.values()) == {"accepted"}
    assert endings_in(world, 0) == wrong
    assert endings_in(world, 1) == right


def test_a_planned_event_is_refused_when_it_arrives(world: World) -> None:
    world.send_event("offer", Offer(0, "fair"))
    with pytest.raises(InvalidRequest, match=r"content\.amount"):
        world.run(listens)
