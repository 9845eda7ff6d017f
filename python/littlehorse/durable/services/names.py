"""Names the objects inside a service for the rows of runs, by what they are and never by a position (03/E-4502).

    BANKS = [Bank("eu", EU_KEY), Bank("us", US_KEY)]

A *service* is a global of the worker that holds frozen code (`copies.py`). A worker copies the objects in it that
lead to such code, and rows refer to the copies by the names from this module.

A run that waits in the second bank must find that bank on the next worker, where the list may have another order, and
the bank another key. So a member of a list is known by its code, and by the first text that tells it from the members
with the same code: here `"us"`. If the next worker has no such member, the run waits for a worker that has.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Container, Iterator
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from types import MethodType
from uuid import UUID

from littlehorse.durable.services.copies import code_of, members_of, name_of_code

SEPARATOR = "@"
"""Separates the parts of a name, `PATH@CONTENT@CLASS`. Only a member of a list has a CONTENT: a digest of its code and
values, by which it is still found if other members were added and its path has changed."""

_DEPTH_MAX = 3
"""Number of the levels of a member that can tell it from the others."""

_VALUES = (int, float, str, bytes, Enum, Decimal, UUID, PurePath, date, timedelta)

_Leaves = dict[str, object]


def names_in(
    service: object, entry: str, copied: Container[int], frozen: Container[str | None]
) -> Iterator[tuple[object, str | None]]:
    """Yields the objects of a service whose ids are among the `copied`, each with its name.

    A container that holds only copied objects and frozen code gets None instead of a name. It holds no secret itself,
    so a run stores it by value, and a loop over it keeps its items.
    """
    pending = [(service, entry, "")] if id(service) in copied else []
    seen = {id(service)}
    for value, path, content in pending:
        members = members_of(value)
        is_list = type(value) in (list, tuple)
        steps = _steps(list(members.values()), frozen) if is_list else list(map(str, members))
        ending = SEPARATOR.join(("", content, type(value).__name__))
        if type(value) not in (list, tuple, dict):
            yield value, f"{path}.{ending}"
        elif all(id(member) in copied or _is_frozen_code(member, frozen) for member in members.values()):
            yield value, None
        else:
            yield value, f"{path}.#{_digest(steps)}{ending}"
        for step, member in zip(steps, members.values(), strict=True):
            if id(member) in copied and id(member) not in seen:
                seen.add(id(member))
                own_content = _digest([path.removeprefix(entry), _described(member, frozen)]) if is_list else ""
                pending.append((member, f"{path}.{step}", own_content))


def keys_of(name: str) -> list[tuple[str, str]]:
    """Returns the keys under which another worker looks up the object with this name, the most reliable first."""
    path, content, cls = name.rsplit(SEPARATOR, 2)
    return [(path, cls), (path.partition(".")[0], content)] if content else [(path, cls)]


def _described(member: object, frozen: Container[str | None]) -> tuple[list[str], _Leaves]:
    """Returns the names of the frozen code in a member of a list, and the simple values in it by their paths.

    A member that is itself a text or a number has no values here, because it is a setting that may change.
    """
    parts = dict(_parts(member, "", _DEPTH_MAX))
    code = sorted(name for part in parts.values() if (name := name_of_code(code_of(part))) and name in frozen)
    return code, {path: part for path, part in parts.items() if path and issubclass(type(part), _VALUES)}


def _is_frozen_code(value: object, frozen: Container[str | None]) -> bool:
    return code_of(value) is value and name_of_code(value) in frozen


def _steps(members: list[object], frozen: Container[str | None]) -> list[str]:
    """Returns for each member of a list the step that identifies it in a path, in place of its index."""
    by_code: dict[str, dict[int, _Leaves]] = {}
    for position, member in enumerate(members):
        code, leaves = _described(member, frozen)
        by_code.setdefault(_digest(code), {})[position] = leaves
    steps = {}
    for code_digest, similar in by_code.items():
        counts = Counter[str]()  # it does not matter which of several equal members a run gets
        for position, feature in zip(similar, _features(list(similar.values())), strict=True):
            digest = _digest([code_digest, feature])
            steps[position] = f"#{digest}-{counts[digest]}"
            counts[digest] += 1
    return [steps[position] for position in range(len(members))]


def _features(similar: list[_Leaves]) -> list[object]:
    """Returns for each of several members with the same code a feature that tells it from the others.

    That is the first text that differs in all of them, or else all of the member's values.
    """
    if all(leaves == similar[0] for leaves in similar):
        return [None] * len(similar)
    for path in similar[0]:
        texts = [leaves.get(path) for leaves in similar]
        if all(type(text) is str for text in texts) and len(set(texts)) == len(texts):
            return texts
    return list(similar)


def _parts(value: object, path: str, depth: int) -> Iterator[tuple[str, object]]:
    yield path, value
    if type(value) is MethodType:
        yield f"{path}.name", value.__name__
    for key, member in members_of(value).items() if depth else ():
        yield from _parts(member, f"{path}.{key}", depth - 1)


def _digest(data: object) -> str:
    return hashlib.sha256(ascii(data).encode()).hexdigest()[:12]
