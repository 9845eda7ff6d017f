"""Rows that were damaged or forged are refused, or give objects that the version's own code could have made."""

import asyncio
import collections
import datetime
import decimal
import enum
import functools
import itertools
import json
import os
import random
import re
import resource
import subprocess
import sys
import uuid
import zlib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationResult, StateChange
from littlehorse.durable import task, workflow
from littlehorse.durable.activation import run_state
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.state.heaps import new_heap
from littlehorse.durable.state.loading import DamagedRows, reading_rows
from littlehorse.worker.calling.activations import CannotExecute
from tests.durable.simulated.runs import SimulatedRun, compiled

MUTATIONS = int(os.environ.get("LH_ROW_MUTATIONS", "600"))
GROWTH_KIB_MAX = 100 << 10
LARGE = 10**9
ODD: list[Any] = [
    None, True, 0, -1, LARGE, 1e308, "", "x", "1e999999999", "(a*)*", [], {}, [[]], [0], [1], [LARGE], ["@"],
    *(["@", name] for name in (
        "class:os:system", "class:subprocess:Popen", "class:builtins:eval", "class:builtins:type", "class:this:Error",
        "class:builtins:bytearray", "class:builtins:range", "class:builtins:list", "class:builtins:object",
        "class:pathlib:os.system", "class:dataclasses:types.FunctionType", "class:uuid:os._wrap_close", "rt:__import__",
        "class:antigravity:Error", "class:turtle:Error", "class:fractions:Fraction", "u:0", "u:1", "u:2", "u:999",
    )),
    ["range", 0, LARGE, 1],
]  # fmt: skip
# Audit events of Python by which code would act beyond the objects of the run.
FORBIDDEN = ("os.", "subprocess.", "socket.", "ctypes.", "shutil.", "webbrowser.", "pickle.")


@pytest.fixture(autouse=True, params=[True, False], ids=["native", "python"])
def each_heap(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("littlehorse.worker.USE_EXTENSION", request.param)


class Colour(enum.Enum):
    RED = "red"


@dataclass
class Node:
    name: str
    links: list[Any] = field(default_factory=list)


@task
async def echo(number: int) -> int:
    return number


@workflow
async def varied() -> int:
    node = Node("a")
    node.links += [node, (node, 1), {Colour.RED: {1, 2}}, frozenset({(1, 2)}), b"ab", bytearray(b"cd"), 2**80, 1j]
    node.links += [collections.deque([1], 5), collections.Counter("ab"), collections.defaultdict(list), range(3)]
    node.links += [datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC), decimal.Decimal("1.5"), uuid.UUID(int=1)]
    node.links += [re.compile("a"), ValueError("no"), iter([1, 2]), iter({1: 2}), itertools.count(), lambda: node]
    node.links += [
        functools.partial(Node, "b"),
        (it for it in "ab"),
        zip("ab", "cd", strict=True),
        random.Random(1).random(),
    ]
    for number in range(3):
        node.links += await asyncio.gather(echo(number), echo(number))
    return await echo(len(node.links))


def place_in(data: Any, rng: random.Random) -> tuple[Any, Any]:
    """Returns a list or a dict in JSON with one of its keys."""
    key = rng.choice(range(len(data)) if isinstance(data, list) else list(data))
    return (
        place_in(data[key], rng)
        if isinstance(data[key], (list, dict)) and data[key] and rng.random() < 0.85
        else (data, key)
    )


def mutated(texts: list[str], tags: list[str], rng: random.Random) -> list[StateChange]:
    changes = list(map(json.loads, texts))
    change = rng.choice([changes[0], *changes])
    (owner, key), (other, other_key) = (place_in(change if rng.random() < 0.1 else change[1], rng) for _ in "ab")
    made = [rng.choice(tags), *rng.choices(ODD, k=rng.randint(0, 3))]
    value = rng.choice(
        [rng.choice(ODD), rng.choice(ODD), other[other_key], rng.choice(tags), made, [rng.randint(1, 99)]]
    )
    owner[key] = json.loads(json.dumps(value))
    return [StateChange(id=b"1", rows=b"j" + json.dumps(change).encode()) for change in changes]


def peak_kib() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def test_mutated_rows_are_harmless(repository: Path) -> None:
    """In a new process: an audit hook sees all threads and cannot be removed, and the peak of memory never falls."""
    program = f"from {__name__} import load_mutated_rows; load_mutated_rows()"
    subprocess.run([sys.executable, "-c", program], cwd=repository, check=True)


def load_mutated_rows() -> None:
    run_state._CHAIN_BYTES_MIN = LARGE
    run = SimulatedRun(varied)
    run.run({})
    stored = [it.rows for it in run.fleet.changes[:3]]
    texts = [(zlib.decompress(rows[1:]) if rows[:1] == b"z" else rows[1:]).decode() for rows in stored]
    code = compiled(varied).code
    assert code is not None
    program, outcomes = Program(code.bundle, code, shares_classes=False), collections.Counter[str]()
    tags, events, is_watching = sorted(program.shapes_by_tag), list[str](), [True]
    sys.addaudithook(lambda event, _: is_watching and event.startswith(FORBIDDEN) and events.append(event))
    modules = set(sys.modules)
    peak = peak_kib()
    try:
        for seed in range(MUTATIONS):
            changes = mutated(texts, tags, random.Random(seed))
            try:
                if seed % 3:
                    RunState.load(program, changes)
                else:
                    RunState.load(program, changes[:1]).catch_up(changes[1:])
                outcomes["loaded"] += 1
            except (DamagedRows, CannotExecute):
                outcomes["refused"] += 1
            assert peak_kib() - peak < GROWTH_KIB_MAX, seed
    finally:
        is_watching.clear()
    assert not set(events) - {"os.listdir"}
    assert not {"this", "antigravity", "turtle"} & (sys.modules.keys() - modules)
    assert min(outcomes["loaded"], outcomes["refused"]) > MUTATIONS / 10


@pytest.mark.parametrize(
    "rows", [b"", b"j", b"z", b"zx", b"j[]", b"j" + b"[" * 100_000, b"z" + zlib.compress(b" " * 5000)], ids=len
)
def test_unreadable_rows_are_refused(rows: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_state, "STATE_BYTES_MAX", 1000)
    code = compiled(varied).code
    assert code is not None
    with pytest.raises(DamagedRows):
        RunState.load(Program(code.bundle, code), [StateChange(rows=rows)])


PATH = ["path", "/nowhere"]


@pytest.mark.parametrize(
    "row",
    [
        ["attrgetter", "__globals__"],
        ["method", ["@", "u:0"], "__getattribute__"],
        ["method", ["@", "class:builtins:object"], "__subclasses__"],
        ["method", PATH, "write_text"],
        ["immutable", ["@", "class:builtins:bytes"], LARGE],
        ["fraction", "1e99999", None],
    ],
    ids=lambda row: f"{row[0]}-{row[-1]}",
)
def test_a_row_chooses_neither_code_nor_a_size(row: list[Any]) -> None:
    code = compiled(varied).code
    assert code is not None
    program = Program(code.bundle, code)
    assert next(new_heap(program).load({1: ["iterator", ["range", 0, 10**18, 1], False, 10**17]})) == 10**17
    with pytest.raises(DamagedRows), reading_rows():
        new_heap(program).load({1: row})


def test_a_worker_hands_back_only_what_is_too_new(monkeypatch: pytest.MonkeyPatch) -> None:
    code = compiled(varied).code
    assert code is not None
    program = Program(code.bundle, code)

    def stored(*event: str) -> list[StateChange]:
        state = RunState(program)
        state.loop.unread = (event,)
        result = ActivationResult()
        state.write()
        state.add_change(result)
        return [result.change]

    without_id, with_id = stored("paid", "key", "content"), stored("paid", "key", "content", "paid/guid")
    assert RunState.load(program, with_id).loop.unread[0][3] == "paid/guid"
    monkeypatch.setattr(run_state, "STATE_VERSION", 1)
    assert RunState.load(program, without_id).loop.unread == (("paid", "key", "content"),)
    with pytest.raises(CannotExecute, match="newer release"):
        RunState.load(program, with_id)
