"""Generated branches that are awaited, cancelled or forgotten: a run that completes has dropped no step (03/E-7508).

The oracle is plain asyncio, in which the remaining branches go on after the return, and get their events and answers.
All waits have different lengths, so that both execute the branches in the same order.
"""

import asyncio
import itertools
import random
import re
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from littlehorse._values.converter.type_hints import json_value
from littlehorse.durable.format import nodes as kinds
from littlehorse.durable.memory.calls import OpenCall
from littlehorse.utils import extract_value
from tests.durable.simulated.runs import compiled
from tests.durable.simulated.schedule import Open
from tests.durable.simulated.workers import Mode
from tests.durable.test_remaining_work import RescuedRun, SkippingSelector
from tests.durable.values.modules import main_with, module_of

ANSWER_SECONDS = 77.777
"""The time after which an event or the answer to a form arrives."""

AFTERMATH_SECONDS = 20_000
"""How long the oracle goes on after the return. Every branch without an endless loop has ended by then."""

HELPERS = """
from littlehorse.durable import ask, each, receive, until

SENT = []

@dataclass
class Answer:
    is_approved: bool

@task
async def send(item: str) -> str:
    SENT.append(item)
    return item

@task
async def beat() -> None: ...

@workflow
async def child(item: str) -> str:
    return await send(item)

async def relay(item, is_wanted=True):
    if is_wanted:
        await send(item)

class Order:
    def __init__(self):
        self.is_open, self.notes = True, []

    def is_closed(self):
        return not self.is_open

    async def ship(self, item):
        await relay(item)
"""

VARIABLES = """
is_paid, order, lock = False, Order(), asyncio.Lock()
stop, gate, receipt = asyncio.Event(), asyncio.Event(), asyncio.Future()
"""

WAITS = (
    "await asyncio.sleep(TIME)",
    "await asyncio.sleep(TIME)",
    "await receive('news', dict, key=ITEM)",
    "await ask(Answer, group='sales')",
    "await gate.wait()\nawait asyncio.sleep(TIME)",
    "await until(lambda: gate.is_set())\nawait asyncio.sleep(TIME)",
    "await asyncio.shield(asyncio.sleep(TIME))",
    "await asyncio.create_task(asyncio.sleep(TIME))",
    "await asyncio.wait([asyncio.Future()], timeout=TIME)",
)

STEPS = (
    "await send(ITEM)",
    "await relay(ITEM)",
    "await relay(ITEM, is_wanted=GUARD)",
    "await order.ship(ITEM)",
    "for other in [Order()]:\n    await other.ship(ITEM)",
    "await child(ITEM)",
    "await asyncio.gather(*map(send, [ITEM, ITEM]))",
    "await asyncio.gather(*(other.ship(ITEM) for other in [order]))",
    "await each([relay(ITEM), relay(ITEM)], at_once=1)",
    "await {'mail': send}['mail'](ITEM)",
    "await getattr(order, 'ship')(ITEM)",
    "[await send(item) for item in [ITEM]]",
)

GUARDS = (
    "is_paid", "not is_paid", "stop.is_set()", "not stop.is_set()", "not receipt.done()", "order.is_open",
    "order.is_closed()", "order.notes", "len(order.notes) == 0", "order.is_open and not is_paid",
)  # fmt: skip

SIGNALS = (
    "is_paid = True", "is_paid = not is_paid", "stop.set()", "stop.clear()", "gate.set()", "order.is_open = False",
    "order.notes.append(1)", "for event in [stop]: event.set()", "receipt.done() or receipt.set_result(1)",
)  # fmt: skip

COMPOUNDS = (
    "if GUARD:\n    BLOCK",
    "if GUARD:\n    BLOCK\nelse:\n    BLOCK",
    "if GUARD:\n    return\nBLOCK",
    "for _ in range(2):\n    BLOCK",
    "NAME = 2\nwhile NAME:\n    BLOCK\n    NAME -= 1",
    "while True:\n    BLOCK\n    if await send(ITEM):\n        break",
    "async def NAME():\n    nonlocal is_paid\n    BLOCK\nawait NAME()",
    "async def NAME():\n    nonlocal is_paid\n    BLOCK\nawait asyncio.gather(NAME())",
    "try:\n    WAIT\nfinally:\n    await send(ITEM)",
    "try:\n    await asyncio.wait_for(asyncio.Event().wait(), TIME)\nexcept TimeoutError:\n    BLOCK",
    "try:\n    async with asyncio.timeout(TIME):\n        await asyncio.Future()\nexcept Exception:\n    BLOCK",
    "async with lock:\n    await asyncio.sleep(TIME)\n    STEP",
)

HARMLESS = (
    "while True:\n    await beat()\n    await asyncio.sleep(TIME)",
    "while not is_over:\n    await asyncio.sleep(TIME)\n    await beat()",
    "while True:\n    await asyncio.sleep(TIME)\n    if is_over:\n        break\n    await beat()",
    "while True:\n    if await receive('news', dict, key=ITEM):\n        await beat()",
    "await asyncio.sleep(9000)\nif not is_over:\n    BLOCK",
    "await asyncio.sleep(9000)\nif is_over:\n    return\nBLOCK",
    "await asyncio.sleep(9000)\nawait relay(ITEM, not is_over)",
)
"""Branches that the code may leave behind: heartbeats, a listener, and watchdogs that a flag has disarmed."""


class Program:
    """The body of a workflow. It `is_tidy` if it awaits or cancels each branch that is not harmless."""

    def __init__(self, seed: int) -> None:
        self._draw = draw = random.Random(seed)
        self._numbers = itertools.count()
        fates = draw.choices(["awaited", "cancelled", "harmless", "forgotten"], [2, 2, 2, 5], k=draw.randint(1, 3))
        self.is_tidy = "forgotten" not in fates
        lines = [VARIABLES, "is_over = False"]
        for number, fate in enumerate(fates):
            body = self._filled(draw.choice(HARMLESS) if fate == "harmless" else "WAIT\nBLOCK", depth=0)
            lines += [f"async def work{number}():\n    nonlocal is_paid", textwrap.indent(body, "    ")]
            lines += [f"branch{number} = asyncio.create_task(work{number}())", self._pause()]
        for signal in draw.sample(SIGNALS, 2):
            lines += [signal, self._pause()]
        lines += [f"branch{number}.cancel()" for number, fate in enumerate(fates) if fate == "cancelled"]
        lines += [f"gate.set()\nawait branch{number}" for number, fate in enumerate(fates) if fate == "awaited"]
        self.body = "\n".join([*lines, "is_over = True", "return f'{is_paid} {order.is_open} {len(order.notes)}'"])

    def _pause(self) -> str:
        return f"await asyncio.sleep({self._draw.randint(1, self._draw.choice([1_000, 60_000])) / 1000})"

    def _filled(self, template: str, depth: int) -> str:
        draw, lines = self._draw, []
        for line in template.replace("NAME", f"name{next(self._numbers)}").splitlines():
            if (hole := line.strip()) == "BLOCK":
                tables = [WAITS, STEPS, STEPS, SIGNALS, *[COMPOUNDS] * (4 - 2 * depth)]
                inner = "\n".join(
                    self._filled(draw.choice(it), depth + 1) for it in draw.sample(tables, 2 - bool(depth))
                )
            elif hole in ("WAIT", "STEP"):
                inner = self._filled(draw.choice(WAITS if hole == "WAIT" else STEPS), depth)
            else:
                inner = re.sub("TIME|ITEM|GUARD", lambda it: self._word(it[0]), hole)
            lines.append(textwrap.indent(inner, line.removesuffix(hole)))
        return "\n".join(lines)

    def _word(self, hole: str) -> str:
        if hole == "GUARD":
            return self._draw.choice(GUARDS)
        return str(self._draw.randint(20_000, 120_000) / 1000) if hole == "TIME" else f"'item-{next(self._numbers)}'"


class ConditionSelector(SkippingSelector):
    """Ends the calls of `until` whose conditions hold before it advances the clock."""

    def __init__(self) -> None:
        super().__init__()
        self.conditions: dict[asyncio.Future[None], Callable[[], bool]] = {}

    def select(self, timeout: float | None = None) -> Any:
        met = [waiter for waiter, condition in self.conditions.items() if not waiter.done() and condition()]
        for waiter in met:
            waiter.set_result(None)
        return super().select(0 if met else timeout)


def in_asyncio(body: str) -> tuple[str, list[str]]:
    """Returns the result of a program, and what it sends until long after its return."""
    selector = ConditionSelector()

    async def answer(*_: object, **__: object) -> bool:
        return await asyncio.sleep(ANSWER_SECONDS, True)

    async def until(condition: Callable[[], bool]) -> None:
        selector.conditions[waiter := asyncio.Future[None]()] = condition
        await waiter

    async def each(calls: list[Any], at_once: int) -> None:
        for call in calls:
            await call

    async def with_aftermath() -> str:
        result: str = await names["main"]()
        await asyncio.sleep(AFTERMATH_SECONDS)
        return result

    def new_loop() -> asyncio.AbstractEventLoop:
        loop = asyncio.SelectorEventLoop(selector)
        vars(loop)["time"] = lambda: selector.now
        return loop

    names: dict[str, Any] = {"asyncio": asyncio, "ask": answer, "receive": answer, "until": until, "each": each}
    exec(re.sub("(?m)^(@|from ).*", "", HELPERS + main_with(body, result="str")), names)
    return asyncio.run(with_aftermath(), loop_factory=new_loop), sorted(names["SENT"])


class AnsweredRun(RescuedRun):
    """A run that gets each event and each answer after a while."""

    def on_begun(self, call: OpenCall) -> None:
        super().on_begun(call)
        if call.kind in (kinds.RECEIVE, kinds.ASK):
            self.schedule.open[call.step.operation].due_ms = self.schedule.now_ms + round(ANSWER_SECONDS * 1000)

    def _finish(self, call: OpenCall, operation: Open) -> None:
        if call.kind in (kinds.RECEIVE, kinds.ASK):
            operation.execute = lambda: json_value({"is_approved": True})
        super()._finish(call, operation)

    def on_stopping(self, call: OpenCall) -> None:
        super().on_stopping(call)
        if call.kind == kinds.ASK:  # a form ends at once
            self._finish(call, self.schedule.open.pop(call.step.operation))


@pytest.mark.parametrize("seed", [*range(40), *(pytest.param(it, marks=pytest.mark.slow) for it in range(40, 400))])
def test_a_run_completes_with_all_steps_at_once_or_after_a_rescue(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = Program(seed)
    module = module_of(HELPERS + main_with(program.body, result="str"), tmp_path)
    monkeypatch.setitem(sys.modules, "flows", module)
    run = AnsweredRun(module.main, Mode.RELOADED if seed % 3 == 0 else Mode.CACHED)
    assert (extract_value(run.run({})), sorted(module.SENT)) == in_asyncio(program.body), program.body
    if program.is_tidy:
        assert (run.rescues, compiled(module.main).forgotten_awaits) == (0, ()), program.body
