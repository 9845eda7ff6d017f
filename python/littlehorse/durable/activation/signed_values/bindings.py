"""Reads the values of bindings as digests, and forgets the bindings that no code can use any more."""

from __future__ import annotations

import dataclasses
import gc
import hashlib
import json
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from types import CellType, FunctionType, ModuleType
from typing import Any

from littlehorse.durable.activation.signed_values.shown_values import shown_data
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.watches import Binding, Digests, Watch
from littlehorse.durable.values.signed import objects_along

WHOLE = "[]"
"""The key of a whole value in `Digests`."""
UNREADABLE = "unreadable"
"""Takes the place of the digest of a value that has gone, or that no form could show."""

NUMBERS = (int, float, Decimal)

_PARTS_MAX = 128
"""Number of the parts of a value that have digests, the outermost first. Each signature stores them."""
_IMMUTABLE = (type(None), bool, int, float, str, bytes, Decimal)
"""Values of these types do not keep their identity when a run is stored."""

Keys = tuple[str | int, ...]


def digest_of(data: object) -> str:
    """Returns the digest of JSON data."""
    return hashlib.sha256(json.dumps(data, sort_keys=True).encode()).hexdigest()[:32]


TRIVIAL = frozenset(map(digest_of, (None, True, False, "", [], {})))
"""Digests of the values that are too common to show that one variable is a copy of another."""


def digests_of(data: object) -> Digests:
    """Returns the digests of JSON data and of its parts."""
    parts: list[tuple[Keys, object]] = [((), data)]
    for keys, part in parts:
        inner = part.items() if isinstance(part, dict) else enumerate(part) if isinstance(part, list) else ()
        for key, item in inner:
            if len(parts) == _PARTS_MAX:
                break
            parts.append(((*keys, key), item))
    return {json.dumps(keys): digest_of(part) for keys, part in parts}


def is_decimal(data: object) -> bool:
    """Returns whether JSON data is the text of a number other than zero, as for a Decimal."""
    return isinstance(data, str) and data.removeprefix("-").replace(".", "", 1).isdecimal() and float(data) != 0


def is_partial(digests: Digests) -> bool:
    """Returns whether a value may have parts without digests."""
    return len(digests) == _PARTS_MAX


def digests_of_value(value: object) -> Digests:
    """Returns the digests of a Python value; none if no form could show it."""
    try:
        return digests_of(shown_data(value))
    except Exception:  # a property or a serializer may raise anything
        return {}


def keys_of(digests: Digests, wanted: str) -> Iterator[Keys]:
    """Yields where a value has the part with this digest. A trivial value counts only as the whole."""
    for keys, digest in digests.items():
        if digest == wanted and (keys == WHOLE or wanted not in TRIVIAL):
            yield tuple(json.loads(keys))


def present_data(binding: Binding) -> object:
    """Returns the JSON data of a binding's value. Raises whatever reading it raises."""
    data: Any = shown_data(objects_along(binding.cell, binding.fields, binding.name)[-1])
    for key in binding.keys:
        data = data[key]
    return data


def present_digests(binding: Binding) -> Digests:
    """Returns the digests of a binding's value."""
    try:
        return digests_of(present_data(binding))
    except Exception:
        return {WHOLE: UNREADABLE}


def _present_objects(binding: Binding) -> tuple[object, ...]:
    try:
        return objects_along(binding.cell, binding.fields, binding.name)
    except Exception:
        return ()


def accept_present(binding: Binding) -> None:
    """Makes the present value the one from which changes count."""
    binding.digests, binding.objects = present_digests(binding), _present_objects(binding)
    binding.latest, binding.cause, binding.is_unreported = binding.digests[WHOLE], "", False


def _is_same_object(first: object, second: object) -> bool:
    return first is second or (type(first) is type(second) and isinstance(first, _IMMUTABLE) and first == second)


def is_reassigned(binding: Binding) -> bool:
    """Returns whether the variable of a binding has got another object since the latest comparison."""
    try:
        return bool(binding.objects) and not _is_same_object(binding.cell.cell_contents, binding.objects[0])
    except ValueError:
        return False


def compare(binding: Binding, is_by_handler: bool) -> bool:
    """Updates `latest`, and returns whether the value has changed since the previous comparison.

    If a loop has given the variable the value of its next round, the binding keeps the object of its own round instead.
    """
    before, objects = binding.objects, _present_objects(binding)
    depth = binding.round_depth
    depth = len(before) if depth is None or is_by_handler else depth
    if depth < len(before) and not (objects and _is_same_object(before[depth], objects[depth])):
        binding.cell, binding.fields, binding.round_depth = CellType(before[depth]), binding.fields[depth:], None
        objects = _present_objects(binding)
    binding.objects = objects
    if objects and before and isinstance(objects[-1], _IMMUTABLE) and _is_same_object(before[-1], objects[-1]):
        return False
    try:
        digest = digest_of(present_data(binding))
    except Exception:
        digest = UNREADABLE
    previous, binding.latest = binding.latest, digest
    return digest != previous


def signatures_of(found: Iterable[Binding]) -> list[list[Binding]]:
    """Groups signed bindings by their forms."""
    forms: dict[str, list[Binding]] = {}
    for binding in found:
        if binding.signed is not None:
            forms.setdefault(binding.signed["watch_id"], []).append(binding)
    return list(forms.values())


def narrowed(handed: Binding, signed: Digests) -> Iterator[Binding]:
    """Yields a binding for each part of an argument that is a signed value, or for the argument if it is in one."""
    whole = handed.digests[WHOLE]
    for keys in keys_of(handed.digests, signed[WHOLE]):
        yield dataclasses.replace(handed, keys=keys, digests=signed, latest=signed[WHOLE])
    if whole != signed[WHOLE] and any(keys_of(signed, whole)):
        yield dataclasses.replace(handed, latest=whole)


def covers(outer: Binding, inner: Binding) -> bool:
    """Returns whether the value of one binding is that of another, or contains it."""
    path = (*outer.fields, *outer.keys)
    return outer.cell is inner.cell and (*inner.fields, *inner.keys)[: len(path)] == path


def is_in_source(watch: Watch, binding: Binding) -> bool:
    """Returns whether a signed value is still a part of a variable that it may have come from, like an item."""
    sources = (watch.relatives.get(name, {}) for name in binding.relatives if name in binding.sources)
    return any(is_partial(it) or any(keys_of(it, binding.digests[WHOLE])) for it in sources)


def _reachable(roots: Sequence[object]) -> set[int]:
    """Returns the ids of the objects of a run that these lead to."""
    found, seen = list(roots), set(map(id, roots))
    for value in found:
        parts = (value.__closure__, value.__defaults__) if isinstance(value, FunctionType) else gc.get_referents(value)
        for part in parts:
            if id(part) not in seen and not isinstance(part, (type, ModuleType, *_IMMUTABLE)):
                seen.add(id(part))
                found.append(part)
    return seen


def forget_unreachable(watch: Watch, loop: Loop) -> None:
    """Drops the unchanged bindings that no code can change any more, such as a number in a helper that has ended."""
    seen = _reachable([*loop.tasks.values(), *loop.operations.values()])
    watch.bindings = [
        binding
        for binding in watch.bindings
        if binding.has_changed
        or any(id(part) in seen for part in (binding.cell, *binding.objects))
        or any(it.is_item for it in binding.deviations)
        or is_in_source(watch, binding)
    ]


def watch_of(loop: Loop) -> Watch | None:
    """Returns the watch of a run, if it has one."""
    return next((condition for _, condition in loop.conditions if type(condition) is Watch), None)


def after_migration(loop: Loop) -> None:
    """Renews the digests of a run that has moved, because an edit of a class is no change of a value (06/E-6505)."""
    watch = watch_of(loop)
    of_calls = (binding for call in watch.calls for binding in (*call.bindings, *call.outer)) if watch else ()
    if watch is not None:
        cells = {} if loop.frame is None else loop.frame.cells()
        present = (Binding(name, cells[name], (), 0, 0) for name in watch.relatives if name in cells)
        watch.relatives = {binding.name: present_digests(binding) for binding in present}
    for binding in (*watch.bindings, *watch.earlier_rounds, *of_calls) if watch else ():
        if binding.latest != UNREADABLE and present_digests(binding)[WHOLE] == UNREADABLE:  # its field was renamed
            binding.fields, binding.keys, binding.round_depth = (), (), None
        if binding.has_changed:
            binding.latest, binding.objects = present_digests(binding)[WHOLE], _present_objects(binding)
        else:
            accept_present(binding)
