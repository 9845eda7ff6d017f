"""A rescue with a fix keeps the values that the record does not explain, and never drops the fix silently."""

import pytest

from littlehorse.client import Conflict
from tests.durable.changes.company import WORLD, Company, failure_of, result_of
from tests.durable.changes.test_replays import FIX, failed_runs, write

pytestmark = pytest.mark.anyio


async def test_a_setting_in_a_variable_keeps_its_value(company: Company, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-3007"""
    monkeypatch.setenv("TARIFF", "1000")
    body = 'tariff = int(os.environ["TARIFF"])\nawait mail_N("Hi")\nreturn await pay_N(RATE) + tariff'
    [run] = await failed_runs(company, body)
    monkeypatch.setenv("TARIFF", "2000")
    async with await company.release(FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 1119


async def test_a_changed_setting_does_not_hide_an_early_fix(company: Company, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-3008"""
    monkeypatch.setenv("GREETING", "Hi")
    body = 'total = net * RATE\nawait mail_N(os.environ["GREETING"])\nreturn await pay_N(total)'
    [run] = await failed_runs(company, body)
    monkeypatch.setenv("GREETING", "Hello")
    async with await company.release(FIX):
        with pytest.raises(Conflict, match="has other values for the call of pay"):
            await run.rescue(migrate=True)
        await run.rescue(migrate=True, force=True)
        assert await result_of(run) == 119
    assert WORLD.subjects("mail") == ["Hi"]


async def test_a_fix_beside_an_unrecorded_value_needs_force(company: Company) -> None:
    """03/E-3008"""
    body = 'bill = [RATE, secrets.token_hex()]\nawait mail_N("Hi")\nawait pay_N(1)\nreturn bill[0]'
    [run] = await failed_runs(company, body)
    async with await company.release(FIX):
        with pytest.raises(Conflict, match="The fix changes bill, but"):
            await run.rescue(migrate=True)
        await run.rescue(migrate=True, force=True)
        assert await result_of(run) == 119
    assert (WORLD.subjects("mail"), len(WORLD.keys["bank"])) == (["Hi"], 1)


async def test_a_second_fix_reaches_values_from_before_the_first(company: Company) -> None:
    """03/E-3008"""
    [run] = await failed_runs(company, 'total = net * RATE\nawait pay_N(1)\nawait mail_N("Hi")\nreturn total')
    WORLD.down.add("mail")
    first_fix = {"pay_N(1)": "pay_N(2)"}
    async with await company.release(first_fix):
        await run.rescue(migrate=True)
        await failure_of(run)
    WORLD.down.clear()
    async with await company.release(first_fix | FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 119
    assert WORLD.subjects("bank") == [1, 2]


async def test_failed_attempts_and_their_pauses_need_no_force(company: Company) -> None:
    """03/E-3004"""
    body = """
        total = net * RATE
        for _ in range(2):
            try:
                return await pay_N(total)
            except ConnectionError:
                await asyncio.sleep(total / 2000)
        return await pay_N(total)
    """
    [run] = await failed_runs(company, body)
    async with await company.release(FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 119
    assert WORLD.subjects("bank") == [190, 190, 190, 119]


async def test_a_longer_timeout_needs_no_force(company: Company) -> None:
    """03/E-3004"""
    [run] = await failed_runs(company, 'async with asyncio.timeout(0.1):\n    return await receive("tip", int)')
    async with await company.release({"timeout(0.1)": "timeout(3600)"}):
        await run.rescue(migrate=True)
        await run.send_event("tip", 4)
        assert await result_of(run) == 4


async def test_the_refusal_says_that_a_changed_child_starts_over(company: Company) -> None:
    """03/E-3006"""
    [run] = await failed_runs(company, "return await fee_N(RATE)")
    async with await company.release(FIX):
        with pytest.raises(Conflict, match="a new child run, which repeats the steps") as refusal:
            await run.rescue(migrate=True)
    assert "Already done" not in str(refusal.value)


ADDRESSES = """
from pydantic import BaseModel

class Address(BaseModel):
    city: str

@task
async def check_N(address: Address) -> Address:
    WORLD.call("register", address.city)
    return address
"""


async def test_a_new_field_with_a_default_needs_no_force(company: Company) -> None:
    """03/E-3004"""
    write(company, 'address = await check_N(Address(city="Bern"))\nreturn await pay_N(RATE, address.city)')
    company.program += ADDRESSES
    WORLD.down.add("bank")
    async with await company.release():
        run = await company.failed_run()
    WORLD.down.clear()
    async with await company.release(FIX | {"city: str": 'city: str\n    zip: str = ""'}):
        await run.rescue(migrate=True)
        assert await result_of(run) == 119
    assert WORLD.subjects("register") == ["Bern"]
