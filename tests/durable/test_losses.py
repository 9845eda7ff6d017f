"""A run completes only if no failure and no call in it was lost (03/E-7501, E-7502, E-7503)."""

import asyncio
import contextlib
import gc
import random
import warnings
from pathlib import Path
from types import ModuleType

import pytest

from tests.durable.simulated.runs import Failed, SimulatedRun, simulate
from tests.durable.simulated.schedule import Open
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of

HELPERS = """
from littlehorse.durable import each
from littlehorse.exceptions import LHTaskException
EFFECTS = []
@task
async def work(name: str = "work") -> str:
    EFFECTS.append(name)
    return name
@task
async def broken() -> str: raise ConnectionError("the bank is down")
@task
async def declined() -> str: raise LHTaskException("declined", "no money")
@workflow
async def broken_child() -> None: await broken()
async def buggy():
    await work("bug")
    raise KeyError("bug")
async def limited(lock, call):
    async with lock:
        return await call
class Trip:
    def __init__(self): self.calls = {}
    def cancel(self): self.calls["car"] = work("cancelled")
"""

MODES = [Mode.CACHED, Mode.RELOADED, Mode.TRACKED]
PAUSE = "await asyncio.sleep(60)"
LARGE = "rows = [[number] for number in range(600)]"


def program(body: str, folder: Path) -> ModuleType:
    return module_of(HELPERS + main_with(body), folder)


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    ("start", "text"),
    [
        ("asyncio.create_task(broken())", "the bank is down"),
        ("branch = asyncio.create_task(broken())", "the bank is down"),
        (f"{LARGE}\nasyncio.create_task(broken())", "the bank is down"),
        ("asyncio.create_task(broken_child())", "the bank is down"),
        ("asyncio.create_task(buggy())", "KeyError"),
        ("asyncio.create_task(declined())", "no code has read it"),
        ("asyncio.gather(broken(), work())", "the bank is down"),
        ("asyncio.shield(broken())", "the bank is down"),
        ("await asyncio.wait([asyncio.create_task(broken())])", "the bank is down"),
        ("asyncio.get_running_loop().call_soon(lambda: 1 / 0)", "A callback has raised ZeroDivisionError"),
    ],
)
def test_an_unread_failure_fails_the_run_before_its_next_step(
    start: str, text: str, mode: Mode, tmp_path: Path
) -> None:
    module = program(f"{start}\n{PAUSE}\nawait work('shipped')", tmp_path)
    with pytest.raises(Failed, match=text) as failed:
        simulate(module.main, mode=mode)
    assert failed.value.failure["name"].isupper()  # an error, which a rescue can continue
    assert "shipped" not in module.EFFECTS


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("end", ["return len(branches)", "main.continue_as_new() if branches else None"])
def test_a_failure_that_the_code_could_still_read_fails_the_run_at_its_end(
    end: str, mode: Mode, tmp_path: Path
) -> None:
    module = program(f"branches = [asyncio.create_task(broken())]\n{PAUSE}\nawait work('shipped')\n{end}", tmp_path)
    with pytest.raises(Failed, match="the bank is down"):
        simulate(module.main, mode=mode)
    assert module.EFFECTS == ["shipped"]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "body",
    [
        "calls = []\ncalls.append(work())",
        "pending = work()\nif pending and not await work():\n    await pending",
        "calls = [work(), work()]\nawait calls[0]\nawait work()\nlen(calls)",
        f"{LARGE}\ncalls = [work(), work()]\nawait calls[0]\nawait work()\nlen(calls)",
        "calls = [work() for _ in range(200)]\nfor call in calls[1:]:\n    await call",
        "list(map(work, ['a', 'b']))",
        "calls = {}\ntry:\n    await broken()\nexcept ConnectionError:\n    calls['a'] = work()",
        "calls = {}\ntry:\n    await declined()\nexcept LHTaskException:\n    calls['a'] = work()\n    raise",
        "calls = {'a': work()}\ntry:\n    await broken()\nexcept ConnectionError:\n    pass\nlen(calls)",
        "calls = {'a': work()}\nmain.continue_as_new()",
    ],
)
def test_a_call_that_never_starts_fails_the_run(body: str, mode: Mode, tmp_path: Path) -> None:
    with pytest.raises(Failed, match=r"flows.py:\d+: work\(\) is never awaited"):
        simulate(program(body, tmp_path).main, mode=mode)


def test_a_call_by_a_method_that_is_not_deployed_fails_the_run(tmp_path: Path) -> None:
    module = program("trip = Trip()\ntrip.cancel()\ntrip.calls['car'].close()", tmp_path)
    with pytest.raises(Failed, match=r"flows.py:\d+: work\(\) is never awaited"):
        simulate(module.main)


def test_a_deployment_refuses_a_list_of_calls_that_is_only_counted(tmp_path: Path) -> None:
    module = program("calls = [work(name) for name in 'ab']\nreturn len(calls)", tmp_path)
    (error,) = module.main.compile().forgotten_awaits
    assert "work() is never awaited" in error.reason


def caught(body: str, error: str = "ConnectionError") -> str:
    return "try:\n    " + body.replace("\n", "\n    ") + f"\nexcept {error}:\n    pass"


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "body",
    [
        f"branch = asyncio.create_task(broken())\n{PAUSE}\nawait work()\n" + caught("await branch"),
        f"branch = asyncio.create_task(broken())\n{PAUSE}\nbranch.cancel()\nbranch.exception()",
        f"asyncio.create_task(broken()).add_done_callback(lambda branch: branch.exception())\n{PAUSE}",
        "await asyncio.gather(broken(), declined(), return_exceptions=True)",
        caught("await asyncio.gather(broken(), broken(), broken())"),
        "racers = [asyncio.create_task(call) for call in (work(), broken(), broken())]\n"
        "await asyncio.wait(racers, return_when=asyncio.FIRST_COMPLETED)\nfor racer in racers:\n    racer.cancel()",
        "call = work()\nawait work()\ncall.close()",
        caught("await each([broken() for _ in range(9)], at_once=2)"),
        "calls = [broken(), work(), work()]\n" + caught("for call in calls:\n    await call"),
        "calls = [work(), work()]\n" + caught("await broken()\nawait asyncio.gather(*calls)"),
        caught("await asyncio.gather(work(), work(str(1 / 0)))", "ZeroDivisionError"),
        caught("await asyncio.wait_for(work(), 0)", "TimeoutError"),
        "lock = asyncio.Lock()\n"
        + caught(
            "async with asyncio.timeout(5):\n"
            "    await asyncio.gather(limited(lock, asyncio.sleep(60)), limited(lock, work()))",
            "TimeoutError",
        ),
        "lock = asyncio.Semaphore(3)\nawait asyncio.gather(*[limited(lock, work()) for _ in range(150)])",
        "asyncio.create_task(limited(asyncio.Lock(), work())).cancel()\nawait work()",
    ],
)
@pytest.mark.parametrize("seed", [1, 2])
def test_what_the_code_has_seen_or_given_up_is_no_loss(body: str, mode: Mode, seed: int, tmp_path: Path) -> None:
    assert simulate(program(f"{body}\nreturn 'done'", tmp_path).main, mode=mode, seed=seed) == "done"


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    ("batches", "is_loss"), [([[0, 1]], False), ([[1, 0]], False), ([[0], [1]], False), ([[1], [0]], True)]
)
def test_a_cancelled_racer_may_fail_unless_it_has_ended_the_race_alone(
    batches: list[list[int]], is_loss: bool, mode: Mode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`batches` has the indexes of the racers whose outcomes each activation gets."""
    body = (
        "racers = [asyncio.create_task(call) for call in (work(), broken())]\n"
        "await asyncio.wait(racers, return_when=asyncio.FIRST_COMPLETED)\nfor racer in racers:\n    racer.cancel()"
    )
    run = SimulatedRun(program(body, tmp_path).main, mode)
    remaining, numbers = iter(batches), list[int]()

    def next_batch() -> list[Open]:
        numbers[:] = numbers or sorted(run.schedule.open)
        return [run.schedule.open.pop(numbers[index]) for index in next(remaining)]

    monkeypatch.setattr(run.schedule, "next_batch", next_batch)
    with pytest.raises(Failed, match="the bank is down") if is_loss else contextlib.nullcontext():
        run.run({})


@pytest.mark.parametrize(
    ("body", "warning"),
    [
        (f"asyncio.create_task(broken())\n{PAUSE}", "never retrieved"),
        ("calls = []\ncalls.append(work())", "never awaited"),
    ],
)
def test_a_run_that_began_under_earlier_rules_completes(
    body: str, warning: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-7500"""
    run = SimulatedRun(program(body, tmp_path).main)
    run.first_version = 0
    run.run({})
    assert caplog.text.count(warning) == 1


_MAKERS = ("{call}", "asyncio.create_task({call})", "asyncio.gather({call}, work())", "limited(asyncio.Lock(), {call})")


def generated(dice: random.Random) -> str:
    """Returns a workflow that makes some calls and branches, and later awaits, gives up or forgets each of them."""
    lines, later = ["held = {}"], []
    for number in range(dice.randint(1, 4)):
        maker, item = dice.choice(_MAKERS), f"held[{number}]"
        lines.append(f"{item} = {maker.format(call=dice.choice(['work()', 'work()', 'broken()', 'buggy()']))}")
        uses = [f"await asyncio.gather({item}, return_exceptions=True)"] * 3 + ["pass"]
        if maker.startswith("asyncio.create_task"):
            uses += [f"{item}.exception()", f"{item}.done()", f"await asyncio.wait([{item}])"]
        elif maker == "{call}":
            uses.append(f"{item}.close()")
        later.append(dice.choice(uses))
    dice.shuffle(later)
    return "\n".join([*lines, "await asyncio.sleep(PAUSE)", *later, "await work()", "return len(held)"])


def cpython_reports_a_loss(body: str) -> bool:
    """Executes a workflow as a plain coroutine, and returns whether CPython complains of anything."""
    plain = "\n".join(line for line in (HELPERS + main_with(body)).splitlines() if not line.startswith("@"))
    names: dict[str, object] = {}
    exec(f"import asyncio\nfrom typing import Any\nPAUSE = 0\n{plain}", names)
    reports: list[object] = []

    async def until_all_have_ended(_: float) -> None:
        await asyncio.gather(*(_ended(task) for task in asyncio.all_tasks() - {asyncio.current_task()}))
        await asyncio.tasks.sleep(0)

    with warnings.catch_warnings(record=True) as warned, contextlib.closing(asyncio.new_event_loop()) as loop:
        warnings.simplefilter("always")
        loop.set_exception_handler(lambda _, context: reports.append(context["message"]))
        names["asyncio"] = type("asyncio", (), {**vars(asyncio), "sleep": until_all_have_ended})
        loop.run_until_complete(names["main"]())
        gc.collect()
        while warned:  # a warning keeps its coroutine alive, and thus the coroutines among its arguments
            reports.append(str(warned.pop().message))
    return bool(reports)


async def _ended(task: asyncio.Task[object]) -> None:
    await asyncio.wait([task])


@pytest.mark.parametrize("seed", range(40))
def test_a_generated_run_fails_exactly_if_cpython_reports_a_loss(seed: int, tmp_path: Path) -> None:
    body = generated(random.Random(seed))
    gc.collect()
    is_loss = cpython_reports_a_loss(body)
    main = module_of(f"PAUSE = 60\n{HELPERS}{main_with(body)}", tmp_path).main
    with pytest.raises(Failed) if is_loss else contextlib.nullcontext():
        simulate(main, mode=MODES[seed % len(MODES)], seed=seed)
