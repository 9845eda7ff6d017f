"""The end of a run fails if it would cancel a branch that may still execute a step (03/E-7508).

Each case is the body of the branch `work`. After `---`, it may have the end of the workflow function.
"""

import sys
import textwrap
from pathlib import Path
from types import ModuleType

import pytest

from littlehorse.client import RunFailed
from littlehorse.testing import World
from tests.durable.pool_programs import HELPERS
from tests.durable.simulated.runs import Failed, SimulatedRun, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.test_remaining_work import MODES, RescuedRun
from tests.durable.values.modules import main_with, module_of

MORE_HELPERS = """
import contextlib
import tenacity
from littlehorse.durable import ask, emit

@dataclass
class Answer:
    is_approved: bool

class Status(enum.Enum):
    OPEN = 1
    PAID = 2

@dataclass
class Order:
    status: Status = Status.OPEN

    @property
    def is_paid(self):
        return self.status is Status.PAID

    async def ship(self):
        await send("a")

    def schedule(self):
        start(send("a"))

@task
async def broken() -> None:
    raise ConnectionError

@tenacity.retry(wait=tenacity.wait_fixed(10), stop=tenacity.stop_after_attempt(2), reraise=True)
async def retried():
    await broken()

@contextlib.asynccontextmanager
async def reserved():
    await send("a")
    yield

async def pause():
    await asyncio.sleep(10)
"""

LOSING = {
    "conditional step": "await pause()\nif not is_done: await send('a')",
    "unknown condition": "await pause()\nif random.random() < 2: await send('a')",
    "method": "await pause(); await order.ship()",
    "plain method of an unknown object": "await pause()\nfor it in [order]: it.schedule()",
    "inner function of a helper": """
async def maybe(is_wanted):
    async def inner():
        if is_wanted: await send('a')
    await inner()
await pause(); await maybe(False); await maybe(True)""",
    "for loop": "for item in 'ab':\n    await send(item); await pause()",
    "form": "await ask(Answer, group='sales'); await send('a')",
    "form after a sleep": "await pause(); await ask(Answer, group='sales')",
    "event": "await receive('paid', bool); await send('a')",
    "emitted event": "await pause(); await emit('late')",
    "future": "await asyncio.Future(); await send('a')",
    "another branch": "await start(pause()); await send('a')",
    "call that it holds": "call = send('a'); await pause(); await call",
    "calls in a list": "calls = [slowly('a')]; await pause(); await asyncio.gather(*calls)",
    "function in a list": "undos = [order.ship]; await pause()\nfor undo in undos: start(undo())",
    "context manager": "await pause()\nasync with reserved(): pass",
    "retry": "await retried()",
    "timeout": "try: await receive('paid', bool, timeout=60)\nexcept TimeoutError: await send('a')",
    "later timeout": """
await pause()
with contextlib.suppress(TimeoutError):
    await asyncio.wait_for(stop.wait(), 60)
    return
await send('a')""",
    "own exception": "try:\n    await pause()\n    raise KeyError\nexcept KeyError: await send('a')",
    "cleanup that has not begun": "await pause()\ntry: pass\nfinally: await send('a')",
    "step after a cleanup": "try: pass\nfinally: await pause()\nawait send('a')",
    "flag that it resets": "await pause(); is_done = False\nif not is_done: await send('a')\n---\nis_done = True",
    "flag that another branch sets": """
await pause()
if is_done: await send('a')
---
async def finish():
    nonlocal is_done
    await asyncio.sleep(5); is_done = True
start(finish())""",
    "event that a handler sets": "await stop.wait(); await send('a')\n---\non('stop')(lambda: stop.set())",
    "event that a timer sets": """
await stop.wait(); await send('a')
---
asyncio.get_running_loop().call_later(5, stop.set)""",
    "loser that is not cancelled": """
await slowly('a')
---
await asyncio.wait([branch, start(other())], return_when=asyncio.FIRST_COMPLETED)""",
    "poll": "while await send('a') != 'b': await pause()",
    "loop that counts": "left = 2\nwhile left:\n    await slowly('a'); left -= 1",
    "step after a heartbeat": "while not stop.is_set(): await slowly('b')\nawait send('a')\n---\nstop.set()",
    "step on the way out": """
while True:
    await pause()
    if is_done:
        await send('a'); return
---
is_done = True""",
    "round that has had a step": "while True:\n    await other(); await slowly('a'); await pause()",
    "round that has had an event": "stop.set()\nwhile True:\n    await stop.wait(); await slowly('a')",
    "flusher with items": """
while True:
    await pause()
    for item in items: await send(item)
    items.clear()
---
items.append('a')""",
    "saver with changes": """
while True:
    await pause()
    if is_done:
        await send('a'); is_done = False
---
is_done = True""",
    "meter with a count": """
nonlocal amount
while True:
    await pause()
    if amount > 0:
        due, amount = amount, 0; await send('a')
---
amount += 5""",
    "saver with a value": """
nonlocal amount
while True:
    await pause()
    if amount is not None:
        latest, amount = amount, None; await send(latest)
---
amount = 'a'""",
    "meter in a dict": """
while True:
    await pause(); await send(str(usage['calls'])); usage['calls'] = 0
---
usage['calls'] += 5""",
    "follower of a changed value": """
sent = None
while True:
    await until(lambda: amount != sent)
    sent = amount; await send('b'); await pause()
---
amount = 1""",
    "cursor behind its list": """
sent = 0
while True:
    await until(lambda: sent < len(items))
    await send(items[sent]); sent += 1; await pause()
---
items.extend('ba'); await asyncio.sleep(1)""",
    "step after the last item of a queue": """
queue = asyncio.Queue()
while item := await queue.get(): await send(item)
await send('a')""",
}

HARMLESS = {
    "flag": "await pause()\nif not is_done: await send('a')\n---\nis_done = True",
    "flag that is set again": "await pause()\nif not is_done: await send('a')\nis_done = True\n---\nis_done = True",
    "flag that a handler sets again": """
await pause()
if not stop.is_set(): await send('a')
---
on('stop')(lambda: stop.set()); stop.set()""",
    "property": "await pause()\nif order.is_paid: return\nawait send('a')\n---\norder.status = Status.PAID",
    "comparison": "await pause()\nif order.status in (Status.PAID, None): await send('a')",
    "finished branch": """
await pause()
if not items[0].done(): await send('a')
---
items.append(start(other())); await items[0]""",
    "empty list": "await pause()\nfor item in items: await send(item)",
    "last round of a for loop": "for item in 'b':\n    await send(item); await pause()",
    "event that nothing sets": "await stop.wait(); await send('a')",
    "condition that nothing meets": "await until(lambda: is_done); await send('a')",
    "open form with a reminder": "await ask(Answer, group='sales', remind=lambda: send('a'), remind_after=60)",
    "cleanup": "try: await pause()\nfinally: await send('b')",
    "handler of the cancellation": """
try: await asyncio.wait_for(pause(), 60)
except asyncio.CancelledError: await send('b')""",
    "lock without a step": "await pause()\nasync with asyncio.Lock(): items.append(1)",
    "heartbeat with a flag": "while not is_done: await slowly('a')\n---\nis_done = True",
    "heartbeat with a break": "while True:\n    await slowly('a')\n    if stop.is_set(): break\n---\nstop.set()",
    "heartbeat with a timeout": """
while True:
    try:
        await asyncio.wait_for(stop.wait(), 10)
        return
    except TimeoutError: await send('a')""",
    "heartbeat that reports errors": "try: await beating()\nexcept Exception: await send('a')",
    "heartbeat for several items": "while True:\n    for item in 'bc': await send(item)\n    await pause()",
    "heartbeat with a window": """
while True:
    items.append(await send('b'))
    if len(items) > 5: items.pop(0)
    await pause()""",
    "heartbeat with a list of its own": "while True:\n    found = []; found.append(await send('b')); await pause()",
    "heartbeat that counts its misses": """
misses = 0
while True:
    if await send('b') == 'c': misses = 0
    else: misses += 1
    if misses > 3: await send('a')
    await pause()""",
    "heartbeat behind a gate": "while True:\n    await until(lambda: not is_done); await send('b'); await pause()",
    "follower that is up to date": """
sent = None
while True:
    await until(lambda: amount != sent)
    sent = amount; await send('b'); await pause()""",
    "guard of None": "await pause()\nif amount is None: await send('a')",
    "listener": "while True: await slowly(await receive('item', str))",
    "flusher without items": "while True:\n    await pause()\n    while items: await send(items.pop())",
    "rest of a failed gather": """
pass
---
lock = asyncio.Lock()
with contextlib.suppress(ConnectionError): await asyncio.gather(broken(), limited(lock, 'a'), limited(lock, 'a'))""",
}


def program(case: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    work, _, end = case.partition("\n---\n")
    body = f"""
is_done, stop, items, order = False, asyncio.Event(), [], Order()
amount, usage = 0, {{"calls": 0}}
async def work():
    nonlocal is_done
{textwrap.indent(work, "    ")}
branch = start(work())
await asyncio.sleep(1)
{end}"""
    monkeypatch.setitem(sys.modules, "flows", module := module_of(HELPERS + MORE_HELPERS + main_with(body), folder))
    return module


@pytest.mark.parametrize("case", LOSING)
def test_a_branch_that_may_execute_a_step_fails_the_run(
    case: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = program(LOSING[case], tmp_path, monkeypatch)
    for mode in MODES:
        with pytest.raises(Failed, match=r"the branch work .* waits before a step: await it, or cancel it"):
            simulate(module.main, mode=mode)


@pytest.mark.parametrize("case", HARMLESS)
def test_any_other_branch_is_cancelled(case: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    module = program(HARMLESS[case], tmp_path, monkeypatch)
    for mode in MODES:
        simulate(module.main, mode=mode)
    assert "a" not in module.SENT


@pytest.mark.parametrize("case", ["round that has had a step", "flusher with items", "saver with changes"])
def test_a_rescue_lets_an_endless_loop_finish_its_round(
    case: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = program(LOSING[case], tmp_path, monkeypatch)
    (run := RescuedRun(module.main, Mode.RELOADED)).run({})
    assert (module.SENT, run.rescues) == (["a"], 1)


def test_a_branch_is_not_cancelled_while_the_step_of_another_one_depends_on_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    case = "await pause(); stop.set()\n---\nasync def ship():\n    await other(); await stop.wait(); await send('a')"
    with pytest.raises(Failed, match=r"the branch ship .* waits before a step"):
        simulate(program(f"{case}\nstart(ship())", tmp_path, monkeypatch).main)


def test_a_rescue_does_not_wait_for_a_loop_that_is_never_between_rounds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = program("while True:\n    await other(); await slowly('a')", tmp_path, monkeypatch)
    with pytest.raises(Failed, match="--migrate"):
        RescuedRun(module.main, Mode.RELOADED).run({})


def test_a_run_that_began_under_earlier_rules_drops_the_step(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-7500"""
    run = SimulatedRun((module := program(LOSING["conditional step"], tmp_path, monkeypatch)).main)
    run.first_version = 0
    run.run({})
    assert not module.SENT


def test_the_end_of_a_run_calls_no_callback_before_its_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`asyncio.run` drops it too."""
    case = "await pause()\n---\nasyncio.get_running_loop().call_later(3600, lambda: start(send('a')))"
    module = program(case, tmp_path, monkeypatch)
    for mode in MODES:
        simulate(module.main, mode=mode)
    assert not module.SENT


@pytest.mark.parametrize(
    "statement",
    [
        "async with contextlib.AsyncExitStack() as stack: stack.callback(send, 'a')",
        "with contextlib.ExitStack() as stack: stack.callback(slowly, 'a')",
        "asyncio.get_running_loop().call_later(1, send, 'a'); await pause()",
    ],
)
def test_a_step_as_a_plain_callback_fails_the_run(
    statement: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-7503: nothing awaits what such a callback returns."""
    module = program(f"pass\n---\n{statement}", tmp_path, monkeypatch)
    for mode in MODES:
        with pytest.raises(Failed, match="await"):
            simulate(module.main, mode=mode)


BUS = """
class Bus:
    def __init__(self, subscriber):
        self.subscriber = subscriber

    def publish(self):
        self.subscriber("a")

    def call(self):
        return self.subscriber("a")
"""


@pytest.mark.parametrize("subscriber", ["send", "slowly"])
def test_a_method_of_the_workers_own_class_cannot_drop_a_call(
    subscriber: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-7503: a worker executes such a class as it is, without the checks of frozen code."""
    body = f"await Bus({subscriber}).call(); Bus({subscriber}).publish()"
    monkeypatch.setitem(
        sys.modules, "flows", module := module_of(HELPERS + BUS + MORE_HELPERS + main_with(body), tmp_path)
    )
    with World() as world:
        world.allow(module.send)
        with pytest.raises(RunFailed, match=rf"flows.py:\d+: {subscriber}\(\) is never awaited"):
            world.start(module.main).result()
    assert module.SENT == ["a"]
