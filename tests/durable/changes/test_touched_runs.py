"""A repair selects the runs that a task has touched, and says beforehand what it would repeat."""

from datetime import timedelta

import pytest

from littlehorse.testing import Server
from tests.durable.changes.company import WORLD, Company, result_of

pytestmark = pytest.mark.anyio

PRICING = """
@dataclass
class Item:
    name: str
    currency: str

@dataclass
class Price:
    cents: int

@task
async def price_N(item: Item) -> Price:
    WORLD.call("prices", item.name)
    return Price(1 if "wrong prices" in WORLD.down else 500)

@task
async def quote_N(name: str, cents: int) -> None:
    WORLD.call("mail", (name, cents))

@workflow
async def main_N(name: str, currency: str) -> int:
    price = await price_N(Item(name, currency))
    await quote_N(name, price.cents)
    return price.cents
"""


async def test_runs_are_selected_by_task_time_and_field(company: Company, lh_server: Server) -> None:
    """07/E-2431"""
    company.program = PRICING
    await company.deploy()
    task = ("--status", "completed", "--task", company.name("price"))

    async def selected(*flags: str) -> set[str]:
        repair = await company.json("repairs", "rerun", company.workflow, *task, *flags)
        await company.lh("repairs", "stop", repair["id"])
        return {names[id] for id in repair["preview"]["first_runs"]}

    async with company.workers():
        names = {}
        for name, currency in (("early", "EUR"), ("euro", "EUR"), ("dollar", "USD"), ("late", "EUR")):
            WORLD.down = {"wrong prices"} if name in ("euro", "dollar") else set()
            run = await company.start(name=name, currency=currency)
            await result_of(run)
            names[run.id] = name
            await lh_server.async_skip(hours=1)
        since, until = ((lh_server.now() - timedelta(hours=hours)).isoformat() for hours in (3.5, 1.5))
        assert await selected("--task-since", since, "--task-until", until) == {"euro", "dollar"}
        assert await selected("--where", "result.cents<100") == {"euro", "dollar"}
        assert await selected("--where", "input.item.currency=EUR", "--task-since", since) == {"euro", "late"}
        assert await selected("--where", "result.cents>500") == set()
        assert len(WORLD.calls) == 8

        repair = await company.json("repairs", "rerun", company.workflow, *task, "--where", "result.cents=1")
        shown = await company.lh("repairs", "show", repair["id"])
        assert f"Would run again {company.name('quote')} in 2 runs" in shown
        assert "Nothing has been changed yet" in shown
        await company.finish(repair["id"])
    assert sorted(WORLD.subjects("mail")[4:]) == [("dollar", 500), ("euro", 500)]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--task", "nothing"], "There is no task nothing"),
        (["--task", "price", "--where", "cents"], "cents"),
        (["--task", "price", "--where", "output.cents=1"], "input"),
    ],
)
async def test_a_wrong_selection_is_refused(company: Company, flags: list[str], message: str) -> None:
    """07/E-2431"""
    company.program = PRICING
    await company.deploy()
    flags = [company.name(flag) if flag == "price" else flag for flag in flags]
    assert message in await company.lh(
        "repairs", "rerun", company.workflow, "--status", "completed", *flags, exit_code=1
    )


@pytest.mark.parametrize("first", ["price", "quote"])
async def test_a_preview_lists_the_failed_step(company: Company, first: str) -> None:
    """07/E-2431: the mail may have been sent although its task has failed."""
    company.program = PRICING
    await company.deploy()
    WORLD.down.add("mail")
    async with company.workers():
        run = await company.failed_run(name="euro", currency="EUR")
    flags = ("--from", company.name(first), "--dry-run")
    shown = await company.lh("repairs", "rerun", company.workflow, "--status", "error", *flags)
    assert f"Would run again {company.name('quote')} in 1 run" in shown
    assert await company.json("runs", "rerun", run.id, *flags) == {"repeats": [company.name("quote")]}
