"""Generated producers, stages and consumers: a run that completes has sent every item (03/E-7508).

The oracle is the ledger of the task `send`. Each program produces the items a to e, whatever its shape.
"""

import random
import sys
import textwrap
from pathlib import Path

import pytest

from tests.durable.pool_programs import HELPERS
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of

ITEMS = list("abcde")

WAITS = [
    "await asyncio.sleep(1)",
    "await asyncio.sleep(7)",
    "await asyncio.sleep(60)",
    "await asyncio.sleep(120)",
    "await other()",
    "try: await asyncio.wait_for(asyncio.Event().wait(), 90)\nexcept TimeoutError: pass",
]

PRODUCERS = [
    "for item in items:\n    WAIT\n    await target.put(item)",
    "for item in items:\n    target.put_nowait(item)\n    WAIT",
    "while items:\n    WAIT\n    await target.put(items.pop())",
    "while True:\n    await target.put(items.pop())\n    if not items: return\n    WAIT",
    "WAIT\nawait asyncio.gather(*(target.put(item) for item in items))",
    "put = target.put_nowait\nWAIT\nfor item in items: put(item)",
    "while items:\n    for _ in range(1):\n        target.put_nowait(items.pop())\n        WAIT",
    "while items:\n    try: await asyncio.wait_for(asyncio.Event().wait(), 70)\n"
    "    except TimeoutError: target.put_nowait(items.pop())",
]

PROMPT = [
    "while True:\n    item = await source.get()\n    DONE\n    WAIT\n    PASS(item)",
    "while True:\n    item = await source.get()\n    PASS(item)\n    DONE\n    WAIT",
    "seen = set()\nwhile True:\n    item = await source.get()\n    if item not in seen:\n"
    "        seen.add(item)\n        PASS(item)\n    DONE",
    "batch = []\nwhile True:\n    try:\n        batch.append(await asyncio.wait_for(source.get(), 30))\n        DONE\n"
    "    except TimeoutError:\n        while batch: PASS(batch.pop())",
    "text = ''\nwhile True:\n    try:\n        async with asyncio.timeout(30): item = await source.get()\n"
    "        text += item\n        DONE\n    except TimeoutError:\n"
    "        if text: PASS(text)\n        text = ''",
    "while True:\n    batch = [await source.get()]\n    WAIT\n"
    "    while not source.empty(): batch.append(source.get_nowait())\n    PASS(''.join(batch))",
]
"""Consumers that pass every item on, given time."""

HOARDING = [
    "batch = []\nwhile True:\n    batch.append(await source.get())\n    DONE\n"
    "    if len(batch) == SIZE:\n        PASS(''.join(batch))\n        batch.clear()",
    "while True:\n    batch = [await source.get() for _ in range(SIZE)]\n    for item in batch: PASS(item)",
    "while True:\n    first = await source.get()\n    PASS(first + await source.get())",
    "groups = {}\nwhile True:\n    item = await source.get()\n    groups.setdefault(item < 'c', []).append(item)\n"
    "    DONE\n    if len(groups[item < 'c']) == SIZE: PASS(''.join(groups.pop(item < 'c')))",
    "async def collect():\n    found = []\n    while len(found) < SIZE: found += [await source.get()]\n"
    "    return found\nwhile True: PASS(''.join(await collect()))",
    "batch = []\nasync def flush():\n    nonlocal batch\n    full, batch = batch, []\n    PASS(''.join(full))\n"
    "while True:\n    batch.append(await source.get())\n    DONE\n    if len(batch) == SIZE: await flush()",
    "import heapq\nheap = []\nwhile True:\n    heapq.heappush(heap, await source.get())\n    DONE\n"
    "    if len(heap) == SIZE: PASS(heapq.heappop(heap))",
    "async def batches():\n    while True: yield [await source.get() for _ in range(SIZE)]\n"
    "async for batch in batches(): PASS(''.join(batch))",
    "taken, sent, get = [], 0, source.get\nwhile True:\n    taken.append(await get())\n"
    "    if len(taken) - sent == SIZE:\n        PASS(''.join(taken[sent:]))\n        sent = len(taken)",
    "async def add(items, item):\n    items.append(item)\n    if len(items) == SIZE:\n        PASS(''.join(items))\n"
    "        del items[:]\nbatch = []\nwhile True: await add(batch, await source.get())",
]
"""Consumers that wait for a full batch."""


def function(header: str, template: str, passing: str, chance: random.Random) -> str:
    lines = []
    for line in template.splitlines():
        indentation = line.removesuffix("WAIT")
        lines.append(textwrap.indent(chance.choice(WAITS), indentation) if line.endswith("WAIT") else line)
    body = "\n".join(lines).replace("PASS", passing).replace("SIZE", chance.choice("235"))
    body = body.replace("DONE", chance.choice(["pass", "source.task_done()"]))
    return f"async def {header}:\n{textwrap.indent(body, '    ')}\n"


def program(seed: int) -> tuple[str, bool]:
    """Returns the body of a workflow, and whether it must complete."""
    chance = random.Random(seed)
    *stages, last = consumers = chance.choices(PROMPT + HOARDING, k=chance.choice([1, 1, 2]))
    body = function("produce(items, target)", chance.choice(PRODUCERS), "", chance)
    body += function("consume(source)", last, "await send", chance)
    body += f"queue = asyncio.Queue()\nbranches = [start(produce({ITEMS}, queue))]\n"
    for stage in stages:
        body += function("forward(source, target)", stage, "await target.put", chance)
        body += "branches.append(start(forward(queue, queue := asyncio.Queue())))\n"
    body += "branches.append(start(consume(queue)))\n"
    pause = f"await asyncio.sleep({chance.choice([0.5, 3.5, 20.5, 100.5, 400.5])})"
    ending = chance.choice(["early", "early", "produced", "produced", "late", "cancelled"])
    body += {
        "early": chance.choice([pause, "pass"]),
        "produced": f"await branches[0]\n{pause}",
        "late": "await branches[0]\nawait asyncio.sleep(1500)",
        "cancelled": f"{pause}\nfor branch in branches: branch.cancel()\nreturn 'cancelled'",
    }[ending]
    return body, ending == "cancelled" or (ending == "late" and all(it in PROMPT for it in consumers))


@pytest.mark.parametrize("seed", [*range(24), *(pytest.param(it, marks=pytest.mark.slow) for it in range(24, 150))])
def test_a_run_that_completes_has_sent_every_item(seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    body, must_complete = program(seed)
    monkeypatch.setitem(sys.modules, "flows", module := module_of(HELPERS + main_with(body), tmp_path))
    try:
        result = simulate(module.main, mode=Mode.RELOADED if seed % 3 == 0 else Mode.CACHED)
    except Failed as failed:
        if must_complete or "The workflow has ended while" not in str(failed):
            pytest.fail(f"{failed}\n{body}")
    else:
        assert result == "cancelled" or sorted("".join(module.SENT)) == ITEMS, body
