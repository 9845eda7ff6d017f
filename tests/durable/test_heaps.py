"""The heap in the extension writes the same bytes as the heap in Python, and loads the same objects."""

from __future__ import annotations

import collections
import copy
import json
import sys
from collections.abc import Sequence
from pathlib import Path
from types import CellType
from typing import Any
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.internal.conjecture import providers

from littlehorse._core import NativeHeap
from littlehorse.durable.machine.tracking import Reads
from littlehorse.durable.state import heaps
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.heaps import RunHeap, new_heap
from littlehorse.durable.state.instances import INSTANCE
from littlehorse.durable.state.loading import merge
from littlehorse.durable.state.parts import Rows
from littlehorse.durable.state.table import Table
from tests.durable.generated.comparison import compare
from tests.durable.generated.programs import generate

seeded = settings(derandomize=True, deadline=None, max_examples=300)

_TEXTS = st.text(st.characters(max_codepoint=0x7F)) | st.text(st.characters(exclude_categories=()))
_LONG_TEXTS = st.builds(str.__mul__, st.sampled_from('aé"\ud800'), st.integers(255, 258))
_INTEGERS = st.integers() | st.builds(int.__add__, st.sampled_from([-(2**63), 2**63]), st.integers(-1, 1))
_SCALARS = st.none() | st.booleans() | _INTEGERS | st.floats() | _TEXTS | _LONG_TEXTS
_KEYS = _TEXTS | _INTEGERS | st.booleans()
_DATA = st.recursive(_SCALARS, lambda it: st.lists(it) | st.tuples(it, it) | st.dictionaries(_KEYS, it), max_leaves=8)
_NEAR_LIMITS = st.sampled_from([(), ((((),),),), ((((1,),),),), (((1,),),), (0,) * 16, (0,) * 17, []])
_TUPLES = st.recursive(_SCALARS | _NEAR_LIMITS, lambda it: st.lists(it, max_size=3).map(tuple), max_leaves=6)
_PARTS = st.lists(
    st.sampled_from([0, 1, True, 1.0, -0.0, 0.0, "a", 1000, (1000, "a"), [], []]).map(copy.copy), max_size=6
)


@pytest.fixture(autouse=True)
def _constants_of_the_heap(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets Hypothesis take constants for its examples only from the code under test.

    By default it parses every imported module of the project, which takes several times as long as a test here.
    Hypothesis has no public setting for this.
    """
    folder = Path(heaps.__file__).parent
    monkeypatch.setattr(providers, "is_local_module_file", lambda file: Path(file).is_relative_to(folder))


class Both:
    """Stands for a heap, and fails unless both agree. After a load, they agree again from the next whole state on."""

    compared_writes = 0

    def __init__(self, table: Table) -> None:
        self._native = new_heap(table)
        self._python: Heap | None = Heap(table)
        self._table = table

    def __getattr__(self, name: str) -> Any:
        return getattr(self._native, name)

    def __len__(self) -> int:
        return len(self._native)

    @property
    def count(self) -> int:
        return self._native.count

    @count.setter
    def count(self, count: int) -> None:
        self._native.count = count

    def load(self, rows: Rows) -> Any:
        self._python = None
        return self._native.load(rows)

    def update(self, change: Rows) -> bool:
        self._python = None
        return self._native.update(change)

    def write_all(self, root: object) -> None:
        self._python = Heap(self._table)
        self._python.write_all(root)
        self._native.write_all(root)

    def write_changes(self, reads: Reads | None) -> None:
        if self._python is not None:
            self._python.write_changes(reads)
        self._native.write_changes(reads)

    def changed_cells(self, cells: Sequence[CellType]) -> list[int]:
        changed = self._native.changed_cells(cells)
        assert self._python is None or changed == self._python.changed_cells(cells)
        return changed

    def measure(self, cell: CellType, limit: int | None) -> int | None:
        size = self._native.measure(cell, limit)
        assert self._python is None or size == self._python.measure(cell, limit)
        return size

    def omit_long_texts(self) -> None:
        if self._python is not None:
            assert self._native.long_texts == self._python.long_texts
            self._python.omit_long_texts()
        self._native.omit_long_texts()

    def forget_text(self, number: int) -> None:
        if self._python is not None:
            self._python.forget_text(number)
        self._native.forget_text(number)

    def encode(self, header: object) -> bytes:
        text = self._native.encode(header)
        if self._python is not None:
            assert text == self._python.encode(header)
            Both.compared_writes += 1
        return text


def _rows(heap: RunHeap | Both) -> Rows:
    """Returns the rows of the latest write, as a worker would read them."""
    return {int(number): row for number, row in json.loads(heap.encode(None))[1].items()}


def test_the_extension_is_used_unless_it_is_missing_or_switched_off(monkeypatch: pytest.MonkeyPatch) -> None:
    assert type(new_heap(Table())) is NativeHeap
    with mock.patch("littlehorse.worker.USE_EXTENSION", False):
        assert type(new_heap(Table())) is Heap
    monkeypatch.setitem(sys.modules, "littlehorse._core", None)
    assert heaps._native_heaps.__wrapped__() is None


@seeded
@given(_DATA)
def test_json_is_that_of_cpython(data: Any) -> None:
    assert new_heap(Table()).encode(data) == json.dumps([data, {}], separators=(",", ":")).encode()


def test_data_without_a_json_form_is_refused() -> None:
    endless: list[Any] = []
    endless.append(endless)
    with pytest.raises(RecursionError):
        new_heap(Table()).encode(endless)
    with pytest.raises(TypeError, match="bytes is not JSON serializable"):
        new_heap(Table()).encode([{1: b""}])


@seeded
@given(st.lists(_TUPLES | _DATA, max_size=4))
def test_both_write_the_same_rows_and_load_them_again(parts: list[Any]) -> None:
    root = [*parts, *((it,) for it in parts)]
    heap = Both(Table())
    heap.write_all(root)
    rows = _rows(heap)
    for loading in (new_heap(Table()), Heap(Table())):
        assert repr(loading.load(copy.deepcopy(rows))) == repr(root)


@seeded
@given(_PARTS, _PARTS, _PARTS, _PARTS)
def test_a_patch_turns_the_old_parts_into_the_new(
    head: list[Any], old: list[Any], new: list[Any], tail: list[Any]
) -> None:
    value = head + old + tail
    heap = Both(Table())
    heap.write_all(value)
    whole = _rows(heap)
    value[:] = head + new + tail
    heap.write_changes(None)
    change = _rows(heap)
    assert 1 not in change or change[1][1] >= len(head)
    assert repr(new_heap(Table()).load(merge(copy.deepcopy([whole, change])))) == repr(value)
    for following in (new_heap(Table()), Heap(Table())):
        loaded = following.load(copy.deepcopy(whole))
        assert following.update(copy.deepcopy(change))
        assert repr(loaded) == repr(value)


class Mixed:
    """Has slots and a `__dict__`, and hides both."""

    __slots__ = ("__dict__", "first", "second")

    def __getattribute__(self, name: str) -> Any:
        if name == "__class__":
            return Mixed
        raise AssertionError(f"{name} was read through the class")


@pytest.mark.parametrize("attributes", [dict, collections.OrderedDict])
def test_attributes_are_read_without_the_code_of_their_class(attributes: Any) -> None:
    value: Any = Mixed()
    value.second, value.__dict__ = 2, (own := attributes(a=0, b=1))
    if attributes is not dict:
        own.move_to_end("a")
    table = Table()
    table.plain_shapes[Mixed] = INSTANCE
    table.named_parts[id(Mixed)] = ["@", "mixed"]
    heap = new_heap(table)
    heap.write_all(value)
    assert heap.parts_of(value) == [Mixed, *(part for item in own.items() for part in item), "second", 2]


class Slotted:
    __slots__ = ("__private", "first", "second")


class Extended(Slotted):
    """Hides a slot of its base behind a slot of its own."""

    __slots__ = ("__dict__", "second", "third")


class Renamed(Extended):
    __slots__ = ()


_DELETED = object()
_ATTRIBUTE_NAMES = st.sampled_from(["first", "second", "third", "_Slotted__private", "in_dict", "cell_contents"])
_EDITS = st.tuples(_ATTRIBUTE_NAMES, st.sampled_from([_DELETED, None, 1, True, "a", (1, 2), (1, 2, 3), (1, 2.0)]))
_CLASS_CHANGES = st.tuples(st.just("__class__"), st.sampled_from([Extended, Renamed]))


@seeded
@given(st.lists(st.lists(_EDITS | _CLASS_CHANGES, max_size=3), min_size=2, max_size=8))
def test_both_find_the_same_changes_of_slots_and_cells(activations: list[list[tuple[str, object]]]) -> None:
    """The extension reads them from memory, and Python through their descriptors."""
    table = Table()
    for cls in (Extended, Renamed):
        table.plain_shapes[cls] = INSTANCE
        table.named_parts[id(cls)] = ["@", cls.__name__]
    instance = Extended()
    cell = CellType()
    native = new_heap(table)
    python = Heap(table)
    root = [instance, cell]
    native.write_all(root)
    python.write_all(root)
    assert _rows(native) == _rows(python)
    for edits in activations:
        for name, value in edits:
            owner = cell if name == "cell_contents" else instance
            setattr(owner, name, value)
            if value is _DELETED:
                delattr(owner, name)
        native.write_changes(None)
        python.write_changes(None)
        assert native.encode(None) == python.encode(None)


def test_a_long_chain_of_objects_needs_no_deep_stack() -> None:
    chain: list[Any] = []
    for _ in range(200_000):
        chain = [chain]
    heap = new_heap(Table())
    heap.write_all(chain)
    loading = new_heap(Table())
    loading.load(_rows(heap))
    assert len(loading) == 200_001


@pytest.mark.filterwarnings("ignore::SyntaxWarning")
@pytest.mark.parametrize("seeds", [range(100, 106), pytest.param(range(106, 130), marks=pytest.mark.slow)], ids=str)
def test_both_agree_on_generated_programs(seeds: range) -> None:
    before = Both.compared_writes
    with mock.patch("littlehorse.durable.activation.run_state.new_heap", Both):
        findings = compare(list(map(generate, seeds)))
    assert not [it.details for it in findings if it.is_fault]
    assert Both.compared_writes - before > 2 * len(seeds)


def test_both_write_the_same_names_of_slots_and_classes() -> None:
    """The extension encodes these names only once. A long name needs a row, and a name may also be a value."""
    names = ("größe", "plain", "n" * 256, "n" * 257, "é" * 200)
    classes = [type(name, (), {"__slots__": names}) for name in ("First", "Second")]
    table = Table()
    records = [cls() for cls in classes * 3]
    for record in records:
        for name, value in zip(names, (9, 10, 99, 100, "plain"), strict=True):
            setattr(record, name, value)
    with mock.patch.object(table, "own_name", lambda value: value.__name__ if value in classes else None):
        heap = Both(table)
        heap.write_all(records)
        assert [row[1] for row in _rows(heap).values() if row[0] == "instance"] == [["@", "Second"], ["@", "First"]] * 3
        records[0].größe, records[0].plain = classes
        heap.write_changes(None)
        assert len(_rows(heap)) == 1
