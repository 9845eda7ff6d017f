"""Finds the item of a list that a signed form shows (06/E-9125).

for request in requests:
    await ask_signed(Approval, user=request["manager"], shows="request")
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import NamedTuple

from littlehorse._values.classes import is_pydantic_model, record_fields
from littlehorse.durable.machine.frames import Frame

_SCALARS = (str, int, float, Decimal)
"""The values that do not keep their identity when a run is stored."""
_FIELDS_MAX = 64
"""Size from which a mapping is a collection. Reading one for each form of a batch would take quadratic time."""


class BatchPlace(NamedTuple):
    """The place of an item. Positions are comparable only within one `batch` of one `length`."""

    batch: tuple[str, ...]
    """The function that has the list, and the path of the list there."""
    length: int
    position: int


def place_in_batch(shown: Sequence[object], frames: Iterable[Frame | None]) -> BatchPlace | None:
    """Returns the place of an item if each shown value is that item or one of its fields."""
    variables = dict(_variables(frames))
    fields = {(*path, name): it for path, value in variables.items() for name, it in fields_of(value).items()}
    items = {id(it): it for it in (*shown, *variables.values()) if _is_all_of(it, shown)}.values()
    batches = {path: it for path, it in (variables | fields).items() if isinstance(it, list | tuple)}
    for path, batch in batches.items():
        for item in items:
            for position, other in enumerate(batch):
                if _is_same(item, other):
                    return BatchPlace(path, len(batch), position)
    return None


def _variables(frames: Iterable[Frame | None]) -> Iterator[tuple[tuple[str, ...], object]]:
    for frame in filter(None, frames):
        for name, cell in frame.cells().items():
            with contextlib.suppress(ValueError):  # the variable has no value yet
                if not name.startswith("_"):
                    yield (frame.step.__code__.co_qualname, name), cell.cell_contents


def _is_all_of(item: object, shown: Sequence[object]) -> bool:
    parts = [item, *fields_of(item).values()]
    is_item = len(parts) > 1 or type(item) in (str, int)
    return is_item and all(any(_is_same(value, part) for part in parts) for value in shown)


def _is_same(value: object, other: object) -> bool:
    return value is other or (type(value) is type(other) and isinstance(value, _SCALARS) and value == other)


def fields_of(value: object) -> Mapping[str, object]:
    """Returns the fields of a record, or of a small dictionary, without those that only workers get."""
    if type(value) is dict:
        return {key: it for key, it in value.items() if type(key) is str} if len(value) <= _FIELDS_MAX else {}
    cls = type(value)
    model_fields = getattr(cls, "model_fields", {}) if is_pydantic_model(cls) else {}
    hidden = {name for name, field in model_fields.items() if field.exclude}
    names = [name for name in record_fields(cls) if name not in hidden]
    # The descriptor of a field may load it from a database.
    stored = getattr(value, "__dict__", None) if names else None
    return {name: stored.get(name) if stored else getattr(value, name, None) for name in names}
