"""Compares a value with its copy more strictly than `==`: by classes at every level, digits, time zones and `fold`."""

from __future__ import annotations

import dataclasses
import functools
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, time
from decimal import Decimal
from typing import Any, NamedTuple

from littlehorse._values.classes import is_pydantic_model, origin_of, record_fields
from littlehorse._values.files.content import stored_field
from littlehorse._values.notes.format import UNKNOWN_FIELDS
from littlehorse.lh_struct import is_lh_struct

SEQUENCES = (list, tuple, deque)
SETS = (set, frozenset)

MEMBER: Any = object()
"""The `key` of a step that leads to a member of a set, or to a key of a dict instead of its value."""
MISSING: Any = object()
"""Stands for a part that only one of the two values has."""

_SIMPLE = frozenset((str, int, bool, bytes, type(None)))


class Step(NamedTuple):
    """One step from a record or a container, the `owner`, to a part. `key` is a field name, an index or a dict key."""

    owner: Any
    key: Any


class Difference(NamedTuple):
    """A part of a value, and what its copy has in that place."""

    path: tuple[Step, ...]
    before: Any
    after: Any


def differences(before: object, after: object) -> Sequence[Difference]:
    """Returns all differences, each before those in its parts. The name of a fixed time zone is not compared."""
    cls = type(before)
    if cls is type(after):
        if cls in _SIMPLE:
            return () if before == after else (Difference((), before, after),)
        return _in_content(before, after)
    return (Difference((), before, after), *(each for each in _in_content(before, after) if each.path))


def _in_content(before: object, after: object) -> Sequence[Difference]:
    parts: Iterable[tuple[Any, Any, Any]]
    if (names := field_names(type(before))) is not None and has_same_origin(before, after):  # type: ignore[arg-type]
        parts = _attributes(before, after, names)
    elif isinstance(before, SEQUENCES) and isinstance(after, SEQUENCES) and len(before) == len(after):
        parts = zip(range(len(before)), before, after, strict=True)
    elif isinstance(before, Mapping) and isinstance(after, dict):
        parts = _entries(before, after)
    elif isinstance(before, SEQUENCES + SETS) and isinstance(after, SEQUENCES + SETS) and len(before) == len(after):
        parts = ((MEMBER, *pair) for pair in _pairs(before, after))
    else:
        return () if is_equal(before, after) else (Difference((), before, after),)
    found: list[Difference] = []
    for key, one, other in parts:
        if type(one) in _SIMPLE and type(one) is type(other) and one == other:
            continue
        for each in differences(one, other):
            found.append(each._replace(path=(Step(before, key), *each.path)))
    return found


def has_same_origin(before: object, after: object) -> bool:
    """Returns whether two values have the same class, apart from the type arguments of a generic model."""
    return type(before) is type(after) or origin_of(type(before)) is origin_of(type(after))


def is_equal(before: object, after: object) -> bool:
    """Returns whether two values without parts are the same, apart from their classes."""
    if isinstance(before, float) and isinstance(after, float):
        return before.hex() == after.hex()
    if isinstance(before, Decimal) and isinstance(after, Decimal):
        return before.as_tuple() == after.as_tuple()
    if isinstance(before, (datetime, time)) and isinstance(after, (datetime, time)):
        return before == after and before.fold == after.fold and _zone(before) == _zone(after)
    return is_lh_struct(type(before)) or bool(before == after)  # a StructDef decides what is kept of a struct


def _zone(value: datetime | time) -> object:
    """Returns the offset of a fixed time zone, and any other zone itself."""
    offset = None if value.tzinfo is None else value.tzinfo.utcoffset(None)
    return value.tzinfo if offset is None else offset


@functools.lru_cache(maxsize=1024)
def field_names(cls: Any) -> tuple[str, ...] | None:
    """Returns the fields of a dataclass or a pydantic model; None for any other class."""
    is_dataclass = dataclasses.is_dataclass(cls) and not is_lh_struct(cls)
    return tuple(record_fields(cls)) if is_dataclass or is_pydantic_model(cls) else None


def _attributes(before: object, after: object, names: Iterable[str]) -> Iterator[tuple[str, object, object]]:
    """Yields the fields of two records, and the extra fields and private attributes of models."""
    for name in names:
        yield name, stored_field(before, name, MISSING), stored_field(after, name, MISSING)
    if UNKNOWN_FIELDS in getattr(before, "__dict__", ()):
        yield UNKNOWN_FIELDS, vars(before)[UNKNOWN_FIELDS], getattr(after, "__dict__", {}).get(UNKNOWN_FIELDS, MISSING)
    if hasattr(type(before), "__pydantic_private__"):
        for holder in ("__pydantic_extra__", "__pydantic_private__"):
            one, other = getattr(before, holder) or {}, getattr(after, holder) or {}
            for name in one | other:
                yield name, one.get(name, MISSING), other.get(name, MISSING)


def _entries(
    before: Mapping[object, object], after: Mapping[object, object]
) -> Iterator[tuple[object, object, object]]:
    for key, other in _pairs(before, after):
        yield MEMBER, key, other
        if key is not MISSING and other is not MISSING:
            yield key, before[key], after[other]


def _pairs(before: Collection[object], after: Collection[object]) -> Iterator[tuple[object, object]]:
    """Pairs each member of a set, or each key of a dict, with its copy.

    Members without an equal copy are paired with the remaining copies in order, and then with MISSING.
    """
    left = {each: each for each in after}
    changed = []
    for each in before:
        if type(each).__hash__ is not None and each in left:
            yield each, left.pop(each)
        else:
            changed.append(each)
    others = iter(left)
    yield from ((each, next(others, MISSING)) for each in changed)
    yield from ((MISSING, each) for each in others)
