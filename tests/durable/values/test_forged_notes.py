"""Anybody who may start a run can write type notes. They import and call nothing outside the table (03/E-2204)."""

import copy
import importlib
import inspect
import json
import random
import sys
import traceback
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar

import pytest
from pydantic import BaseModel, Field

from littlehorse._values.classes import is_installed
from littlehorse._values.compiled import converter_for
from littlehorse._values.notes import lazy_imports
from littlehorse._values.notes.format import notes_of, with_notes
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from tests.durable.values.boundaries import as_argument, parameter_type
from tests.durable.values.modules import module_of
from tests.durable.values.random_values import DEFINITIONS, Shapes

pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")


class Trap:
    """A plain class of the project, whose code no note may call."""

    calls: ClassVar[list[str]] = []

    def __init__(self, *arguments: object) -> None:
        self.calls.append("__init__")

    def __new__(cls, *arguments: object) -> "Trap":
        cls.calls.append("__new__")
        return super().__new__(cls)

    def __setattr__(self, name: str, value: object) -> None:
        self.calls.append("__setattr__")

    def __setstate__(self, state: object) -> None:
        self.calls.append("__setstate__")


@dataclass
class Finalized:
    path: str

    def __del__(self) -> None:
        Trap.calls.append("__del__")


class Transfer(BaseModel):
    cents: int = Field(gt=0)


NAMES = [
    "subprocess.Popen", "os.system", "builtins.eval", "eval", "antigravity.Fly", "this.s", "pickle.Unpickler",
    "logging.FileHandler", "tempfile.TemporaryDirectory", "threading.Thread", "littlehorse.content",
    "littlehorse.class", "loguru.Logger", f"{__name__}.Trap", f"{__name__}.Finalized", f"{__name__}.Trap.__init__",
    f"{__name__}.sys.exit", "..", "",
]  # fmt: skip
KEYS = ["type", "class", "of", "with", "secret", "member", "raw", "unset", "extra", "own", "attributes", "private"]
KEYS += ["parts", "each", "at", "key", "keys", "hints", "constant", "__class__", "__dict__", "a", "0"]

_EFFECTS = ("os.", "subprocess.", "socket.", "pickle.", "ctypes.", "shutil.", "tempfile.")
_seen: list[list[str]] = []


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    is_own_import = event == "import" and arguments[0].startswith("littlehorse._integrations.")
    is_time_zone = event in ("import", "os.listdir") and "tzdata" in str(arguments[0])
    if _seen and not (is_own_import or is_time_zone) and (event == "import" or event.startswith(_EFFECTS)):
        # The search for the program's own imports lists folders. No data has a part in it.
        callers = [frame.f_code.co_name for frame, _ in traceback.walk_stack(inspect.currentframe())]
        if not (event in ("os.listdir", "os.scandir") and "_lazy_imports" in callers):
            _seen[-1].append(f"{event} {arguments[:1]}")


sys.addaudithook(_audit)


@contextmanager
def without_effects() -> Iterator[None]:
    """Fails if its block imports a module, starts a process, or calls the code of a trap."""
    Trap.calls.clear()
    _seen.append([])
    try:
        with pytest.MonkeyPatch.context() as patches:
            patches.setattr(sys, "dont_write_bytecode", True)  # `zoneinfo` may be the first to load a part of tzdata
            yield
    finally:
        effects = _seen.pop()
    assert (effects, Trap.calls) == ([], [])


def forged(message: VariableValue, note: object, kind: bytes = b"r") -> VariableValue:
    bare = copy.copy(message)
    bare.DiscardUnknownFields()
    return with_notes(bare, kind + json.dumps(note).encode())


def read(annotation: Any, message: VariableValue) -> str:
    try:
        converter_for(parameter_type(annotation)).read(message)
    except SerdeException:
        return "refused"
    return "read"


@pytest.fixture(autouse=True)
def _worker_of_this_module(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A worker may import what its program imports in functions, so the other tests must not count as its program."""
    monkeypatch.setattr(lazy_imports, "_is_worker", True)
    monkeypatch.setattr(lazy_imports, "program_modules", lambda: [sys.modules[__name__]])
    lazy_imports._lazy_imports.cache_clear()
    yield
    lazy_imports._lazy_imports.cache_clear()


@pytest.fixture(scope="module", autouse=True)
def _loaded_table() -> None:
    """A name in the table may load its own library."""
    importlib.import_module("littlehorse._integrations.loguru")
    importlib.import_module("importlib.readers")  # with which Python looks for a time zone
    # The first such question about a folder reads the records of the installer.
    assert is_installed(BaseModel)
    assert not is_installed(Trap)


@pytest.mark.parametrize("annotation", [Any, dict[str, Any], Transfer])
def test_a_name_chooses_no_code(annotation: Any) -> None:
    message = as_argument(annotation, {"cents": 1, "path": "a", "args": "true"} if annotation is not Transfer else None)
    message = message if message.json_obj else VariableValue(json_obj='{"cents": 1}')
    read(annotation, forged(message, "dict"))
    with without_effects():
        for name in NAMES:
            named = [name, {"class": name}, {"class": name, "raw": 1}, {"type": name, "with": [name]}]
            for note in named:
                read(annotation, forged(message, note))
                read(annotation, forged(message, {"parts": dict.fromkeys(["cents", "path"], note)}))


@pytest.mark.parametrize(
    "note",
    [
        {"class": f"{__name__}.Transfer", "raw": 1},
        {"class": f"{__name__}.Trap", "raw": 1},
        "dict",
    ],
)
def test_notes_bypass_no_check_of_an_argument(note: object) -> None:
    assert read(Transfer, forged(VariableValue(json_obj='{"cents": -1}'), note)) == "refused"


def test_notes_cannot_replace_a_checked_field() -> None:
    message = forged(VariableValue(json_obj='{"cents": 1}'), {"own": {"cents": [-1]}})
    try:
        assert converter_for(Transfer).read(message).cents == 1
    except SerdeException as error:
        assert "cents" in str(error)  # noqa: PT017  # either is right


def mutated(note: Any, draw: random.Random, others: list[Any]) -> Any:
    """Returns a note with one part replaced, added or removed."""
    if isinstance(note, dict) and note and draw.random() < 0.7:
        key = draw.choice(list(note))
        choice = draw.random()
        if choice < 0.15:
            return {name: part for name, part in note.items() if name != key}
        target = draw.choice(KEYS) if choice < 0.4 else key
        return note | {target: mutated(note[key], draw, others)}
    if isinstance(note, list) and note and draw.random() < 0.7:
        position = draw.randrange(len(note))
        return [*note[:position], mutated(note[position], draw, others), *note[position + 1 :]]
    return draw.choice([draw.choice(others), draw.choice(NAMES), None, -1, 2**70, [], {}, [[note]], {"each": [note]}])


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 12))])
def test_mutated_notes_are_read_or_refused(seed: int, tmp_path: Path) -> None:
    shapes = Shapes(seed)
    drawn = [shapes.shape(2) for _ in range(80)]
    names = vars(module_of(DEFINITIONS + "".join(shapes.classes), tmp_path))
    samples = []
    for shape in drawn:
        annotation = eval(shape.annotation, names)
        message = as_argument(annotation, eval(shape.value(), names))
        assert read(annotation, message) == "read"
        if notes := notes_of(message):
            samples.append((annotation, message, json.loads(notes[1:])))
    draw = random.Random(seed)
    others = [note for _, _, note in samples]
    outcomes = Counter[str]()
    with without_effects():
        for _ in range(3000):
            annotation, message, note = draw.choice(samples)
            kind = draw.choice([b"r", b"r", b"o", b"u", b"s", b"?"])
            outcomes[read(annotation, forged(message, mutated(note, draw, others), kind))] += 1
            damaged = bytearray(notes_of(message))
            damaged[draw.randrange(len(damaged))] = draw.randrange(256)
            bare = copy.copy(message)
            bare.DiscardUnknownFields()
            outcomes[read(annotation, with_notes(bare, bytes(damaged)))] += 1
    assert min(outcomes["read"], outcomes["refused"]) > 300


def test_notes_cannot_multiply_the_size_of_a_value() -> None:
    message = VariableValue(json_arr=json.dumps(["2027-01-01T00:00:00"] * 100_000))
    assert read(list[Any], forged(message, {"each": [{"type": "datetime", "with": ["x" * 100_000]}]})) == "refused"
    assert read(list[Any], with_notes(message, b"r" + b'{"each":[' * 100_000)) == "refused"
