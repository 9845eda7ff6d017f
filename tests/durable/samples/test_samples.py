"""Each sample runs on a server, on its ordinary path and on those that its original handles."""

import asyncio
import functools
from collections.abc import Awaitable, Callable
from datetime import date
from decimal import Decimal

import pytest

from littlehorse.client import AsyncClient, AsyncRun, RunFailed
from littlehorse.testing import Server, async_until
from tests.durable.samples.agent_approval import State, supervised_agent
from tests.durable.samples.daily_batch import import_period
from tests.durable.samples.effects import EFFECTS
from tests.durable.samples.guest_list import guest_list
from tests.durable.samples.meal_delivery import Meal, Stage, deliver_meal
from tests.durable.samples.money_transfer import Transfer, move_money
from tests.durable.samples.polling import fetch_export
from tests.durable.samples.research_agent import research
from tests.durable.samples.shop_checkout import buy
from tests.durable.samples.trip_saga import Trip, book_trip
from tests.durable.samples.word_count import word_count

SECONDS = 30


@pytest.fixture(autouse=True)
def _no_effects() -> None:
    EFFECTS.clear()


def in_loop(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    return functools.wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


def take_effects() -> list[str]:
    effects = EFFECTS.copy()
    EFFECTS.clear()
    return effects


async def require_failure(run: AsyncRun, text: str) -> None:
    with pytest.raises(RunFailed, match=text):
        await run.result(timeout=SECONDS)


@in_loop
async def test_money_arrives_or_returns(lh_server: Server) -> None:
    async with lh_server.workers(move_money), AsyncClient() as client:
        run = await client.start(move_money, Transfer("a", "b", Decimal("2.50")))
        assert await run.result(timeout=SECONDS) == "booked as entry-1 and entry-2"
        assert take_effects() == ["a -2.50", "b +2.50"]
        await require_failure(await client.start(move_money, Transfer("a", "closed", Decimal(7))), "closed takes no 7")
        assert take_effects() == ["a -7", "a +7"]


@in_loop
async def test_each_day_of_a_period_is_imported(lh_server: Server) -> None:
    async with lh_server.workers(import_period), AsyncClient() as client:
        run = await client.start(import_period, date(2024, 2, 27), date(2024, 3, 2), "q")
        assert await run.result(timeout=SECONDS) is None
    assert EFFECTS == ["q/2024-02-28/0", "q/2024-02-29/0", "q/2024-02-29/1", "q/2024-03-01/0"]


@in_loop
async def test_guests_are_welcomed_in_order(lh_server: Server) -> None:
    async with lh_server.workers(guest_list), AsyncClient() as client:
        run = await client.start(guest_list)
        for guest in "abc":
            await run.send_event("guest-arrived", guest)
        await run.send_event("doors-closed")
        assert await run.result(timeout=SECONDS) == ["Welcome, a", "Welcome, b", "Welcome, c"]


@in_loop
async def test_an_export_is_polled_ten_times_at_most(lh_server: Server) -> None:
    async with lh_server.workers(fetch_export), AsyncClient() as client:
        run = await client.start(fetch_export, "sales")
        await lh_server.async_skip(seconds=11)
        assert await run.result(timeout=SECONDS) == "sales.csv"
        assert take_effects() == ["asked for sales"] * 3
        run = await client.start(fetch_export, "lost")
        await lh_server.async_skip(minutes=1)
        await require_failure(run, "lost never became ready")
        assert take_effects() == ["asked for lost"] * 10


@in_loop
async def test_a_trip_is_confirmed_or_undone(lh_server: Server) -> None:
    async with lh_server.workers(book_trip), AsyncClient() as client:
        await (await client.start(book_trip, Trip(route="ab", car="van", card="good"))).result(timeout=SECONDS)
        assert take_effects()[3:] == ["confirm AB", "confirm VAN"]
        await require_failure(
            await client.start(book_trip, Trip(route="ab", car="none", card="good")), "nothing is left"
        )
        assert take_effects() == ["hold ab", "release AB"]
        await require_failure(await client.start(book_trip, Trip(route="ab", car="van", card="expired")), "has expired")
        payment = EFFECTS[2]
        assert take_effects() == ["hold ab", "hold van", payment, f"re{payment}", "release VAN", "release AB"]


@in_loop
async def test_a_meal_shows_its_stages(lh_server: Server) -> None:
    events = {
        "cooked": Stage.COOKING,
        "courier-found": Stage.NEEDS_COURIER,
        "picked-up": Stage.AWAITS_COURIER,
        "handed-over": Stage.ON_THE_WAY,
    }
    async with lh_server.workers(deliver_meal), AsyncClient() as client:
        unpaid = await client.start(deliver_meal, Meal("north", {"soup": 90}, 45_000, 0))
        assert await unpaid.result(Stage, variable="stage", timeout=SECONDS) is Stage.UNPAID
        run = await client.start(deliver_meal, Meal("north", {"soup": 2, "tea": 1}, 1250, 600_500))
        await lh_server.async_skip(minutes=5)
        assert (await run.variable("stage", Stage), EFFECTS) == (Stage.PLANNED, [])
        await lh_server.async_skip(minutes=6)
        for event, stage in events.items():
            await async_until(lambda event=event: run.waits_for(event))
            assert await run.variable("stage", Stage) is stage
            await run.send_event(event)
        assert await run.result(Stage, variable="stage", timeout=SECONDS) is Stage.ARRIVED
    assert EFFECTS == ["north cooks 3", "courier to north"]


@in_loop
async def test_words_are_counted_by_paragraph(lh_server: Server) -> None:
    async with lh_server.workers(word_count), AsyncClient() as client:
        run = await client.start(word_count, "to be\n\nor not\n\nto be")
        assert await run.result(timeout=SECONDS) == {"to": 2, "be": 2, "or": 1, "not": 1}


@pytest.mark.parametrize(
    ("payment", "effects"),
    [
        ("settled", ["tea -1", "order 41 paid"]),
        ("declined", ["tea -1", "tea +1", "order 41 void"]),
        (None, ["tea -1", "tea +1", "order 41 void"]),
    ],
)
@in_loop
async def test_stock_is_kept_for_paid_orders_only(lh_server: Server, payment: str | None, effects: list[str]) -> None:
    async with lh_server.workers(buy), AsyncClient() as client:
        assert await (await client.start(buy, "sold out")).result(timeout=SECONDS) is None
        assert take_effects() == ["sold out -1", "order 41 void"]
        run = await client.start(buy, "tea")
        assert await run.event("payment-due", timeout=SECONDS) == 41
        await (run.send_event("payment-result", payment) if payment else lh_server.async_skip(seconds=61))
        assert await run.result(timeout=SECONDS) == 41
    assert effects == EFFECTS


@pytest.mark.parametrize(
    ("is_given", "failure"), [(True, None), (False, "a1 may not pay"), (None, "no answer in time")]
)
@in_loop
async def test_an_agent_needs_consent(lh_server: Server, is_given: bool | None, failure: str | None) -> None:
    async with lh_server.workers(supervised_agent), AsyncClient() as client:
        run = await client.start(supervised_agent, "a1", "pay")
        await async_until(lambda: run.waits_for("consent"))
        (question,) = [it async for it in client.user_tasks(group="supervisors")]
        assert (question.notes, (await run.variable("state", State)).phase) == ("May a1 pay?", "asking")
        await (
            lh_server.async_skip(seconds=61) if is_given is None else question.complete("u1", {"is_given": is_given})
        )
        if failure:
            await require_failure(run, failure)
        else:
            assert await run.result(timeout=SECONDS) == "a1 is done"
        assert (await run.variable("state", State)).phase == ("stopped" if failure else "allowed")


@in_loop
async def test_research_ends_for_each_of_its_reasons(lh_server: Server) -> None:
    reports = {"ab": "ab: 2, ab+: 3, ab++: 4", "void": "void: 4", "workflow": "workflow: 8, workflow+: 9"}
    async with lh_server.workers(research), AsyncClient() as client:
        for subject, report in reports.items():
            run = await client.start(research, subject)
            assert await run.result(timeout=SECONDS) == report
            assert [event.content async for event in run.events()] == list(range(1, report.count(":") + 1))
