"""The rows of a workflow get what its tasks have committed, and no later assignment is lost (03/E-2215)."""

import asyncio
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import RunFailed
from tests.durable.values.library_types.saving_programs import session_at
from tests.durable.values.library_types.seat_programs import SeatTable
from tests.durable.values.modules import SECONDS, main_with, module_of, result_of, serving

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]

HEADER = """
from tests.durable.values.library_types.seat_programs import *
@workflow
async def child(url: str, seat: Seat, code: str) -> None: await change(url, seat, code)
"""


@pytest.fixture
def url(tmp_path: Path) -> str:
    url = f"sqlite:///{tmp_path}/seats.db"
    SeatTable.metadata.create_all(session_at(url).get_bind())
    return url


def program(body: str, folder: Path) -> Any:
    return module_of(HEADER + main_with("seat = await create(url)\n" + body, "url: str"), folder).main


@pytest.mark.parametrize("is_direct", [False, True])
@pytest.mark.parametrize("fails", [False, True])
async def test_committed_changes_reach_the_caller(fails: bool, is_direct: bool, url: str, tmp_path: Path) -> None:
    body = f"""
bids = seat.bids
for code in [
    "seat.status = 'held'; seat.notes = dict(a=1)",
    "seat.notes['b'] = 2; seat.bids.append(Bid(price=1))",
    "seat.notes['c'] = 3; seat.bids.append(Bid(price=2))",
    "seat.bids.pop(0); seat.bids[0].price += 5",
]:
    try:
        await change(url, seat, code, {fails})
    except ConnectionError:
        pass
assert bids is seat.bids and bids[0].seat is seat
return [[seat.status, dict(seat.notes), [bid.price for bid in bids]], await stored(url)]
"""
    main = program(body, tmp_path)
    assert await (main(url) if is_direct else result_of(main, url)) == [["held", {"a": 1, "b": 2, "c": 3}, [7]]] * 2


@pytest.mark.parametrize(("first", "length"), [("change", 1), ("child", 1), ("change", 4_000_000)])
async def test_a_later_task_can_undo_a_change(first: str, length: int, url: str, tmp_path: Path) -> None:
    body = f"""
await {first}(url, seat, "seat.status = 'x' * {length}; seat.notes = dict(a=1)")
await change(url, seat, "seat.status = 'free'; seat.notes = dict()")
return await stored(url)
"""
    assert await result_of(program(body, tmp_path), url) == ["free", {}, []]


async def test_a_later_change_of_the_caller_is_kept(url: str, tmp_path: Path) -> None:
    body = """
changing = asyncio.create_task(change(url, seat, "seat.status = 'held'; seat.notes['a'] = 1"))
await asyncio.sleep(0)
seat.status = 'sold'
await changing
await change(url, seat, "seat.notes['b'] = 2")
return await stored(url)
"""
    assert await result_of(program(body, tmp_path), url) == ["sold", {"a": 1, "b": 2}, []]


async def test_the_columns_of_a_task_with_a_masked_input_stay_behind(url: str, tmp_path: Path) -> None:
    body = """
await lock(url, seat, SecretStr("1234"))
status = "status" in vars(seat)
await change(url, seat, "seat.status = 'free'")
return [status, await stored(url)]
"""
    assert await result_of(program(body, tmp_path), url) == [False, ["free", {}, []]]


async def test_the_placeholder_for_none_is_not_shown(url: str, tmp_path: Path) -> None:
    main = program("seat.status = 'held'\nawait change(url, seat, 'pass')", tmp_path)
    async with serving(main) as client:
        run = await client.start(main, url)
        await run.result(timeout=SECONDS)
    command = [str(Path(sys.executable).with_name("lh")), "runs", "describe", run.id]
    shown = await asyncio.to_thread(subprocess.check_output, command, text=True)
    assert "change" in shown
    assert '"value"' not in shown


async def test_the_columns_of_a_task_with_a_masked_result_stay_behind(url: str, tmp_path: Path) -> None:
    source = """
@task
def issue(url: str, seat: Seat) -> str:
    seat.status = "1234"
    commit(url, seat)
    return "1234"
@workflow(masked=["pin"])
async def main(url: str) -> list:
    seat = await create(url)
    pin = await issue(url, seat)
    return [seat.status]
"""
    with pytest.raises(RunFailed, match="DetachedInstanceError"):
        await result_of(module_of(HEADER + source, tmp_path).main, url)


WITHHOLDING = {
    "masked input": 'await lock(url, seat, SecretStr("1234"))',
    "large": """await change(url, seat, "seat.status = 'x' * 2_000_000")""",
    "large, of a failure": """try: await change(url, seat, "seat.status = 'x' * 20_000", True)
except ConnectionError: pass""",
}


@pytest.mark.parametrize("call", WITHHOLDING.values(), ids=WITHHOLDING)
async def test_a_withheld_change_does_not_leave_the_old_value(call: str, url: str, tmp_path: Path) -> None:
    body = f"{call}\nawait asyncio.sleep(0.01)\nassert (seat.id, seat.notes) == (1, dict())\nreturn seat.status"
    with pytest.raises(RunFailed, match=r"DetachedInstanceError.*load the row in the task"):
        await result_of(program(body, tmp_path), url)


async def test_a_failure_with_many_rows_does_not_leave_their_old_values(url: str, tmp_path: Path) -> None:
    body = """
await change(url, seat, "seat.bids = [Bid(price=1) for _ in range(400)]")
try: await change(url, seat, "for bid in seat.bids: bid.price = 2", True)
except ConnectionError: pass
return [len(seat.bids), sum("price" in vars(bid) for bid in seat.bids)]
"""
    assert await result_of(program(body, tmp_path), url) == [400, 0]
