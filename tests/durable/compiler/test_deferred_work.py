"""A deployment refuses a branch whose step the return would cancel (03/E-7509)."""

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
    "reminder": 'asyncio.create_task(slowly("a"))\nawait receive("paid", bool)\nawait other()',
    "reminder on some paths": 'asyncio.create_task(slowly("a"))\nif await send("b"):\n    await receive("paid", bool)',
    "reminder beside a helper": """
async def paid():
    await other()
    await receive("paid", bool)
asyncio.create_task(slowly("a"))
await paid()""",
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
    "heartbeat": "asyncio.create_task(beating())\nawait other()",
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
    assert "sleeps, and so cancel its later steps: await the branch, cancel it" in str(error)
    lines = Path(str(module.__file__)).read_text().splitlines()
    line = max(number for number, text in enumerate(lines, 1) if "create_task(" in text or "ensure_future(" in text)
    assert f":{line}" in str(error)


@pytest.mark.parametrize("case", CORRECT)
def test_other_branches_are_deployed(case: str, tmp_path: Path) -> None:
    assert module_of(HELPERS + main_with(CORRECT[case]), tmp_path).main.compile().forgotten_awaits == ()
