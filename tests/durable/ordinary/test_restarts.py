"""Aliases, constants and lazily imported classes survive a worker's restart (03/E-5130, E-5131, E-5150)."""

import asyncio
import sys
from contextlib import ExitStack
from pathlib import Path
from types import ModuleType
from unittest import mock

import pytest

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult
from littlehorse._values.notes import lazy_imports
from littlehorse._values.notes.classes import find_class
from littlehorse._values.notes.constants import resolve_constant
from littlehorse.durable.activation.boundaries import read_value
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.serving import states
from littlehorse.durable.state.aliases import RECORDS
from littlehorse.testing import World
from tests.durable.compiler.projects import imported, write
from tests.durable.simulated.runs import SimulatedRun, compiled, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import result_of

PROGRAM = """
from verdicts import FRAUD as BAD, STATS, Verdict
import verdicts
SEEN, TABLE, LARGE = [], {}, {}
PRICES = {"tea": [int(os.environ.get("TEA", 1))]}
def put(key, value): return TABLE.setdefault(key, value)
def fill(): LARGE.update({n: [] for n in range(9000)})
def add(items): items.append(1)
def memo(known={}): return known
@functools.cache
def cached(key): return []
@task
async def change() -> None:
    SEEN.append(1)
    put(len(TABLE), 0)
@task
async def screen() -> Verdict: return verdicts.FRAUD
@task
async def is_fraud(verdict: Verdict) -> bool: return verdict == verdicts.FRAUD
@task
async def count() -> Verdict:
    STATS.label += "+"
    return STATS
@task
async def scan() -> dict:
    from ocr.reader import read
    return read()
@workflow
async def main() -> Any:
    BODY
# verdicts.py
class Verdict:
    def __init__(self, label): self.label = label
FRAUD, STATS = Verdict("fraud"), Verdict("")
# ocr/reader.py
from . import boxes
def read(): return {"box": boxes.Box(2), "side": boxes.Side.LEFT}
# ocr/boxes.py
@dataclass
class Box:
    page: int
Side = enum.Enum("Side", "LEFT")
# unused.py
@dataclass
class Box: ...
"""


def write_program(body: str, folder: Path) -> None:
    write(PROGRAM.replace("BODY", body.replace("\n", "\n    ")), folder)


def in_world(flows: ModuleType) -> object:
    with World() as world:
        world.allow(flows)
        return world.run(flows.main).result()


@pytest.mark.parametrize(
    "body",
    [
        "a = memo(); await echo(1); memo()['n'] = 1; return [a, a is memo()]",
        "a = cached(1); await echo(1); add(cached(1)); return a",
        "a = []; put('mine', a); await echo(1); add(a); await echo(1); return TABLE",
        "a = put(1, [[]]); b = a[0]; await echo(1); add(TABLE[1][0]); return [b, b is a[0]]",
        "fill(); a = LARGE[8999]; await echo(1); add(LARGE[8999]); return a",
        "a = SEEN\nfor n in range(40): await change()\nreturn len(a)",
        "put('a', 1)\ntry:\n    for key in TABLE: await change()\nexcept RuntimeError: return 'changed'",
        "a = put(1, [asyncio.create_task(echo(5))]); await echo(1); return await a[0]",
    ],
)
@pytest.mark.parametrize("uses_extension", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_one_worker_does_what_python_does(body: str, uses_extension: bool, tmp_path: Path) -> None:
    write_program(body, tmp_path)
    results = []
    for execute in (lambda flows: asyncio.run(flows.main()), lambda flows: simulate(flows.main), in_world):
        with imported(tmp_path) as flows, mock.patch("littlehorse.worker.USE_EXTENSION", uses_extension):
            results.append(execute(flows))
    assert results[1:] == results[:1] * 2


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("a: list[int] = SEEN; await change(); return len(a)", 1),
        ("a = put(1, []); await echo(1); add(TABLE[1]); return len(a)", 1),
        ("fill(); a = LARGE[7000]; await echo(1); add(LARGE[7000]); return len(a)", 0),
    ],
)
def test_neither_the_cache_nor_a_shortcut_changes_a_result(body: str, expected: int, tmp_path: Path) -> None:
    """03/E-5151: the last entry is beyond the search, so it is always a copy."""
    write_program(body, tmp_path)
    for take in (states.RUNS.take, lambda run_id: None):
        with imported(tmp_path) as flows, mock.patch.object(states.RUNS, "take", take):
            assert asyncio.run(result_of(flows.main)) == expected


def test_a_world_loads_the_run_at_every_await_and_leaves_no_record(tmp_path: Path) -> None:
    write_program("a = SEEN; await echo(1); await echo(2); return a is SEEN", tmp_path)
    before = set(RECORDS.by_state)
    with imported(tmp_path) as flows, mock.patch.object(RunState, "load", wraps=RunState.load) as load:
        assert (in_world(flows), load.call_count) == (True, 2)
    assert set(RECORDS.by_state) <= before


def test_workers_that_take_turns_still_apply_only_the_changes_of_a_run_with_settings(tmp_path: Path) -> None:
    write_program("a = PRICES\nfor n in range(8): await echo(n)\nreturn a is PRICES", tmp_path)
    with imported(tmp_path) as flows, mock.patch.object(RunState, "load", wraps=RunState.load) as load:
        assert (simulate(flows.main, mode=Mode.ALTERNATING), load.call_count) == (True, 1)


def test_the_change_of_another_worker_is_not_applied_to_a_global(tmp_path: Path) -> None:
    write_program("a = put(1, []); await echo(1); add(a); await echo(1); return [a, TABLE[1]]", tmp_path)
    with imported(tmp_path) as flows:
        assert simulate(flows.main, mode=Mode.ALTERNATING) == [[1], []]


class RepeatingRun(SimulatedRun):
    """Loses the first result of each activation that continues a state."""

    def execute(self, request: ActivationRequest) -> ActivationResult:
        if changes := self.fleet.changes[:]:
            super().execute(request)
            self.fleet.changes = changes
        return super().execute(request)


def test_a_repeated_activation_does_not_see_its_first_try(tmp_path: Path) -> None:
    write_program("a = put(1, []); b = SEEN; await echo(1); add(a); add(b); await echo(1); return [a, b]", tmp_path)
    with imported(tmp_path) as flows:
        assert read_value(RepeatingRun(flows.main, Mode.RELOADED).run({}), list, "the result") == [[1], [1]]


class RestartingRun(SimulatedRun):
    """Imports the program again before each activation, with a higher price."""

    def __init__(self, folder: Path, process: ExitStack) -> None:
        self._folder, self._process, self._price = folder, process, 0
        super().__init__(process.enter_context(imported(folder)).main, Mode.RELOADED)

    def execute(self, request: ActivationRequest) -> ActivationResult:
        self._process.close()
        self._price += 1
        self._process.enter_context(mock.patch.dict("os.environ", TEA=str(self._price)))
        self._process.enter_context(mock.patch("littlehorse._values.notes.classes._written", {}))
        lazy_imports._lazy_imports.cache_clear()
        version = compiled(self._process.enter_context(imported(self._folder)).main)
        self._targets = {task.name: task for task in version.tasks}
        self.fleet.programs = [Program(version.code.bundle, version.code, shares_classes=self._price % 2 == 0)]
        return super().execute(request)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("a = SEEN; await echo(1); await echo(1); return [a is SEEN]", [True]),
        ("a = PRICES; await echo(1); return [a['tea'], PRICES['tea']]", [[1], [2]]),
        ("a = TABLE; put('a', 1); await echo(1); return [a, TABLE]", [{"a": 1}, {}]),
        ("a = await screen(); await echo(1); return [a is BAD, await is_fraud(BAD)]", [True, True]),
        ("a = await screen(); await echo(1); return [a == await screen(), await is_fraud(a)]", [True, True]),
        ("a = await scan(); await echo(1); return [a['box'].page, a['side'].name]", [2, "LEFT"]),
    ],
)
def test_a_restarted_worker_continues(body: str, expected: list[object], tmp_path: Path) -> None:
    write_program(body, tmp_path)
    with ExitStack() as process:
        assert read_value(RestartingRun(tmp_path, process).run({}), list, "the result") == expected


def test_an_instance_that_the_program_changes_is_still_passed_by_value(tmp_path: Path) -> None:
    write_program("return [each.label for each in [await count(), await count()]]", tmp_path)
    with imported(tmp_path) as flows:
        assert in_world(flows) == ["+", "++"]


def test_a_name_alone_chooses_neither_a_constant_nor_an_import(tmp_path: Path) -> None:
    write_program("pass", tmp_path)
    lazy_imports.allow_lazy_imports()
    with imported(tmp_path) as flows:
        assert resolve_constant(flows.Verdict("fraud"), ["FRAUD"]) is flows.BAD
        assert resolve_constant(flows.Verdict("guess"), ["FRAUD"]).label == "guess"
        with pytest.raises(LookupError, match=r"no class unused\.Box"):
            find_class("unused.Box", ())
        assert not {"unused", "ocr"} & sys.modules.keys()
