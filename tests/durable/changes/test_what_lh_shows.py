"""`lh` describes a deployment and a repair in the words of the program."""

import re

import pytest

from tests.durable.changes.company import WORLD, Company, result_of
from tests.durable.changes.test_replays import write

pytestmark = pytest.mark.anyio

IMPORT = """
from littlehorse.durable import each

@task
async def save_N(cents: int) -> int:
    return cents

async def import_row(price: str) -> int:
    return await save_N(int(price))

@workflow
async def main_N(prices: list[str]) -> int:
    return sum(await each((import_row(price) for price in prices), at_once=1))
"""
FIX = {"int(price)": "int(price.strip('$'))"}


async def test_a_deployment_speaks_python_into_a_pipe(company: Company) -> None:
    company.program = IMPORT
    printed = await company.deploy()
    assert f"VERSION task {company.name('save')} workflow {company.workflow} 0.0" in printed
    assert """--var prices='["STR"]'""" in printed


async def test_a_rescue_with_a_fix_keeps_the_failed_item_and_shows_the_migration(company: Company) -> None:
    """03/E-3400, E-3401"""
    company.program = IMPORT
    await company.deploy()
    async with company.workers():
        run = await company.failed_run(prices=["1", "$2", "3"])
    await company.deploy(FIX)
    async with company.workers(FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 6
    printed = await company.lh("runs", "describe", run.id)
    assert sorted(re.findall(r"─ (each|migration|rescue|raise)", printed)) == ["each", "each", "migration", "rescue"]
    assert re.findall(r"each 2 × import_row(, 1 failed)?", printed) == [", 1 failed", ""]  # one row for each version
    assert "migration from version 0.0 to 0.1" in printed


async def test_a_step_after_a_fix_is_not_shown_as_the_retry_of_another(company: Company) -> None:
    """The replay gives the number of the failed operation to the new one."""
    write(company, "return await settle()")
    company.program += "\nasync def settle() -> int:\n    return await pay_N(int(str(RATE)))\n"
    WORLD.down.add("bank")
    async with await company.release():
        run = await company.failed_run()
    fix = {"return await settle()": 'await mail_N("free")\n    return 0'}
    async with await company.release(fix):
        await run.rescue(migrate=True)
        await result_of(run)
    line = company.file(fix).read_text().partition('("free")')[0].count("\n") + 1
    [row] = [row for row in await company.lh_lines("runs", "describe", run.id) if 'text="free"' in row]
    assert row.endswith(f"line {line}")
