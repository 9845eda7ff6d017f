"""A deployment refuses a branch whose step the return would cancel (03/E-7509)."""

import re
from pathlib import Path

import pytest

from tests.durable.pool_programs import HELPERS
from tests.durable.test_remaining_work import sent_by_cpython
from tests.durable.values.modules import main_with, module_of

LOSING = {
    "at the end": 'asyncio.create_task(slowly("a"))',
    "before a task": 'asyncio.ensure_future(slowly("a"))\nawait other()',
    "for each item": 'for item in "abc":\n    asyncio.create_task(slowly(item))\nawait other()',
    "kept in a list": 'branches = [asyncio.create_task(slowly(it)) for it in "abc"]\nawait other()',
    "after a wait": 'await asyncio.sleep(5)\nasyncio.create_task(slowly("a"))',
    "in the last round": 'for item in "ba":\n    await asyncio.sleep(60)\n    asyncio.create_task(slowly(item))',
    "beside a shorter sleep": 'asyncio.create_task(slowly("a"))\nawait asyncio.sleep(1)',
    "beside a condition": 'asyncio.create_task(slowly("a"))\nawait until(lambda: True)',
    "beside another branch that is cancelled": """
heartbeat = asyncio.create_task(beating())
asyncio.create_task(slowly("a"))
heartbeat.cancel()""",
    "left by an early return": """
branch = asyncio.create_task(slowly("a"))
if await send("b"):
    return
await branch""",
    "in a while loop": 'items = ["a"]\nwhile items:\n    asyncio.create_task(slowly(items.pop()))',
    "through a plain helper": """
def schedule(item):
    asyncio.create_task(slowly(item))
schedule("a")""",
    "through a helper that keeps it": """
branches = set()
def spawn(call):
    branches.add(asyncio.create_task(call))
spawn(slowly("a"))""",
    "as a method": """
class Customer:
    async def follow_up(self):
        await slowly("a")
asyncio.create_task(Customer().follow_up())""",
    "in a loop that counts": """
async def instalments():
    left = 3
    while left > 0:
        await slowly("a")
        left -= 1
asyncio.create_task(instalments())""",
    "after a poll": """
async def capture():
    while await send("status") != "delivered":
        await asyncio.sleep(10)
    await send("a")
asyncio.create_task(capture())""",
    "at the exit of a poll": """
async def capture():
    while True:
        await asyncio.sleep(10)
        if await send("status"):
            await send("a")
            return
asyncio.create_task(capture())""",
    "in the last batch": """
batch = ["a"]
async def flush():
    while True:
        await asyncio.sleep(10)
        await send(batch.pop())
asyncio.create_task(flush())""",
    "by closure": """
item = "a"
async def later():
    await asyncio.sleep(10)
    if item:
        await send(item)
asyncio.create_task(later())""",
    "with pauses": """
async def one_by_one():
    for item in "ba":
        await send(item)
        await asyncio.sleep(10)
asyncio.create_task(one_by_one())
await other()""",
    "beside a gather of tasks": 'asyncio.create_task(slowly("a"))\nawait asyncio.gather(other(), other())',
    "from each item": """
async def onboard(item):
    await other()
    asyncio.create_task(slowly(item))
await asyncio.gather(*(onboard(it) for it in "abc"))""",
    "from a helper": """
async def finish():
    asyncio.create_task(slowly("a"))
    await other()
await finish()""",
}

CORRECT = {
    "awaited": 'branch = asyncio.create_task(slowly("a"))\nawait other()\nawait branch',
    "gathered": 'branches = [asyncio.create_task(slowly(it)) for it in "abc"]\nawait asyncio.gather(*branches)',
    "cancelled": 'watchdog = asyncio.create_task(slowly("a"))\nawait other()\nwatchdog.cancel()',
    "in a group": 'async with asyncio.TaskGroup() as group:\n    group.create_task(slowly("a"))',
    "cancelled reminder": 'reminder = asyncio.create_task(slowly("a"))\nawait receive("paid", bool)\nreminder.cancel()',
    "race": """
timer, payment = asyncio.create_task(slowly("a")), asyncio.create_task(receive("paid", bool))
await asyncio.wait([timer, payment], return_when=asyncio.FIRST_COMPLETED)""",
    "awaited in finally": """
branch = asyncio.create_task(slowly("a"))
try:
    if await send("b"):
        return
finally:
    await branch""",
    "returned by a helper": """
def begin():
    return asyncio.create_task(slowly("a"))
branch = begin()
await other()
await branch""",
    "counted": """
sent = []
async def later(item):
    await slowly(item)
    sent.append(item)
asyncio.create_task(later("a"))
await until(lambda: sent)""",
    "workflow without an end": 'while True:\n    asyncio.create_task(slowly(await receive("item", str)))',
    "watchdog with a value": """
decision = None
async def watch():
    await asyncio.sleep(10)
    if decision is None:
        await send("a")
asyncio.create_task(watch())
decision = await send("b")""",
    "watchdog with a flag": """
finished = False
async def watch():
    await asyncio.sleep(10)
    if finished:
        return
    await send("a")
asyncio.create_task(watch())
await other()
finished = True""",
    "heartbeat with a cleanup": """
async def hold():
    try:
        await beating()
    finally:
        await send("released")
asyncio.create_task(hold())""",
    "heartbeat": "asyncio.create_task(beating())\nawait other()",
    "listener": """
async def listen():
    while True:
        await send(await receive("item", str))
asyncio.create_task(listen())""",
    "no sleep": 'asyncio.create_task(send("a"))',
    "sleep after the step": """
async def rest():
    await send("a")
    await asyncio.sleep(10)
asyncio.create_task(rest())""",
    "either a sleep or a step": """
async def either(item):
    if not item:
        await asyncio.sleep(10)
        return
    await send(item)
asyncio.create_task(either("a"))""",
    "only yields": """
async def soon():
    await asyncio.sleep(0)
    await send("a")
asyncio.create_task(soon())
await other()""",
    "recursion": """
async def again(count):
    if count:
        await again(count - 1)
asyncio.create_task(again(2))""",
}


@pytest.mark.parametrize("case", LOSING)
def test_a_branch_whose_step_cpython_loses_is_refused(case: str, tmp_path: Path) -> None:
    assert "a" not in sent_by_cpython(LOSING[case])
    module = module_of(HELPERS + main_with(LOSING[case]), tmp_path)
    (error,) = module.main.compile().forgotten_awaits
    assert "waits, which would drop its later steps: keep the branch in a variable" in str(error)
    lines = Path(str(module.__file__)).read_text().splitlines()
    line = max(number for number, text in enumerate(lines, 1) if re.search("create_task|ensure_future|spawn", text))
    assert f":{line}" in str(error)


@pytest.mark.parametrize("case", CORRECT)
def test_other_branches_are_deployed(case: str, tmp_path: Path) -> None:
    assert module_of(HELPERS + main_with(CORRECT[case]), tmp_path).main.compile().forgotten_awaits == ()


@pytest.mark.parametrize("start", ["", "branch = "])
def test_a_reminder_must_be_cancelled(start: str, tmp_path: Path) -> None:
    """Nothing else tells it from a follow-up."""
    body = f'{start}asyncio.create_task(slowly("a"))\nawait receive("paid", bool)'
    (error,) = module_of(HELPERS + main_with(body), tmp_path).main.compile().forgotten_awaits
    assert "cancel it if it is a reminder" in str(error)


def test_a_handler_must_not_drop_a_branch(tmp_path: Path) -> None:
    body = (
        '@on("paid")\ndef paid(item: str) -> None:\n    asyncio.create_task(slowly(item))\nawait receive("end", bool)'
    )
    (error,) = module_of(HELPERS + main_with(body), tmp_path).main.compile().forgotten_awaits
    assert "the branch slowly(item) waits" in str(error)


def test_a_step_after_an_event_must_not_be_dropped(tmp_path: Path) -> None:
    body = (
        'async def ship():\n    if await receive("paid", bool):\n        await send("a")\nasyncio.create_task(ship())'
    )
    (error,) = module_of(HELPERS + main_with(body), tmp_path).main.compile().forgotten_awaits
    assert "the branch ship() waits" in str(error)


def test_a_step_after_a_form_must_not_be_dropped(tmp_path: Path) -> None:
    helpers = """
from dataclasses import dataclass
from littlehorse.durable import ask
@dataclass
class Ok:
    ok: bool
"""
    body = 'async def refund():\n    await ask(Ok, group="a")\n    await send("a")\nasyncio.create_task(refund())'
    (error,) = module_of(HELPERS + helpers + main_with(body), tmp_path).main.compile().forgotten_awaits
    assert "the branch refund() waits" in str(error)
