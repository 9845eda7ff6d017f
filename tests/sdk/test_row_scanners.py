"""The loops over a run's objects give the same results in the extension and in Python."""

from __future__ import annotations

import collections
import copy
import json
import sys
from typing import Any
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from littlehorse._core import RowScanner
from littlehorse.durable.state import heap, scanning
from littlehorse.durable.state.heap import Entry, Heap
from littlehorse.durable.state.instances import INSTANCE
from littlehorse.durable.state.scanning import Scanner, new_scanner
from littlehorse.durable.state.shapes import BY_CLASS, Shape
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


class Both:
    """Stands for a scanner, and fails unless both agree."""

    def __init__(self) -> None:
        self._native, self._python = new_scanner(), Scanner()
        self.patch_count = 0

    def patches(self, entries: list[Entry], postponed: dict[type, list[Entry]]) -> list[Any]:
        copies, others = list(map(copy.copy, entries)), {cls: list[Entry]() for cls in postponed}
        expected, found = self._python.patches(copies, others), self._native.patches(entries, postponed)
        assert [(it[0].number, *it[1:3]) for it in found] == [(it[0].number, *it[1:3]) for it in expected]
        assert all(_are_same(one[3], other[3]) for one, other in zip(found, expected, strict=True))
        assert all(_are_same(one.parts, other.parts) for one, other in zip(entries, copies, strict=True))
        assert all([it.number for it in postponed[cls]] == [it.number for it in others[cls]] for cls in postponed)
        self.patch_count += len(found)
        return found

    def parts(self, shape: Shape, value: Any) -> list[Any]:
        parts = self._native.parts(shape, value)
        assert _are_same(parts, self._python.parts(shape, value))
        return parts

    def row(self, start: list[Any], *arguments: Any) -> list[Any]:
        expected = self._python.row(start.copy(), *arguments)
        assert repr(self._native.row(start, *arguments)) == repr(expected)
        return start

    def json(self, data: Any) -> bytes:
        text = self._native.json(data)
        assert text == self._python.json(data)
        return text


def _are_same(first: list[Any], second: list[Any]) -> bool:
    """Compares parts, of which a shape may have rebuilt some."""
    return len(first) == len(second) and all(
        scanning.is_same(one, other) or one == other for one, other in zip(first, second, strict=True)
    )


def _entry(value: Any, shape: Any, parts: list[Any]) -> Entry:
    entry = Entry(1, value, shape)
    entry.parts = parts
    return entry


def test_the_extension_is_used_unless_it_is_missing_or_switched_off(monkeypatch: pytest.MonkeyPatch) -> None:
    assert type(Heap(Table()).scanner) is RowScanner
    with mock.patch("littlehorse.worker.USE_EXTENSION", False):
        assert type(Heap(Table()).scanner) is Scanner
    monkeypatch.setitem(sys.modules, "littlehorse._core", None)
    assert type(scanning._of_extension.__wrapped__()) is Scanner


@seeded
@given(_DATA)
def test_json_is_that_of_cpython(data: Any) -> None:
    assert new_scanner().json(data) == json.dumps(data, separators=(",", ":")).encode()


def test_data_without_a_json_form_is_refused() -> None:
    endless: list[Any] = []
    endless.append(endless)
    with pytest.raises(RecursionError):
        new_scanner().json(endless)
    with pytest.raises(TypeError, match="bytes is not JSON serializable"):
        new_scanner().json([{1: b""}])


@seeded
@given(st.lists(_TUPLES, max_size=4))
def test_the_same_parts_get_rows(parts: list[Any]) -> None:
    rows = []
    for scanner in (new_scanner(), Scanner()):
        with mock.patch.object(heap, "new_scanner", return_value=scanner):
            rows.append(repr(Heap(Table()).write_all([*parts, *((it,) for it in parts)])))
    assert rows[0] == rows[1]


@seeded
@given(_PARTS, _PARTS, _PARTS, _PARTS)
def test_a_patch_turns_the_old_parts_into_the_new(
    head: list[Any], old: list[Any], new: list[Any], tail: list[Any]
) -> None:
    stored, value = head + old + tail, head + new + tail
    for _, start, stop, parts in Both().patches([_entry(value, BY_CLASS[list], stored.copy())], {}):
        assert start >= len(head)
        stored[start:stop] = parts
    assert scanning.is_same(tuple(stored), tuple(value))


class Mixed:
    """Has slots and a `__dict__`, and hides both."""

    __slots__ = ("__dict__", "first", "second")

    def __getattribute__(self, name: str) -> Any:
        raise AssertionError(f"{name} was read through the class")


@pytest.mark.parametrize("attributes", [dict, collections.OrderedDict])
def test_attributes_are_read_without_the_code_of_their_class(attributes: Any) -> None:
    value: Any = Mixed()
    value.second, value.__dict__ = 2, (own := attributes(a=0, b=1))
    if attributes is not dict:
        own.move_to_end("a")
    ((*_, parts),) = new_scanner().patches([_entry(value, INSTANCE, [])], {})
    assert parts == [Mixed, *(part for item in own.items() for part in item), "second", 2]


@pytest.mark.filterwarnings("ignore::SyntaxWarning")
@pytest.mark.parametrize("seeds", [range(100, 104), pytest.param(range(104, 130), marks=pytest.mark.slow)], ids=str)
def test_both_agree_on_generated_programs(seeds: range) -> None:
    with mock.patch.object(heap, "new_scanner", return_value=(both := Both())):
        findings = compare(list(map(generate, seeds)))
    assert not [it.details for it in findings if it.is_fault]
    assert both.patch_count > 10 * len(seeds)
