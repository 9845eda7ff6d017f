"""Keeps an object that is in two places of the dependencies one object after a replay (11/E-6619).

JSON has no identity. If `draft` is also the last item of `orders`, both come back as copies, and a later change of one
would miss the other. So a change records *links* between such places, and its replay joins them again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator
from dataclasses import is_dataclass
from enum import Enum
from types import SimpleNamespace
from typing import Any, TypedDict

from pydantic import BaseModel

from littlehorse._values.classes import is_installed
from littlehorse.agents.fingerprints import all_fields_of

PLACES_MAX = 50_000
"""Number of places that are searched, from the outermost ones inwards. A cache that all runs share may be huge."""

Hop = str | list[str | int]
"""The name of an attribute, or a list with the key or the index of an item."""

Place = list[Hop]
Names = tuple[str | int, ...]
"""The names, keys and indexes that lead to a changed field."""

_COLLECTIONS = (list, dict, set, deque)
_MISSING = object()


class Link(TypedDict):
    """A place in a changed field, and the place whose object belongs there."""

    copy: Place
    original: Place


def links_in(root: object, changed: Collection[Names]) -> list[Link]:
    """Returns the links for the changed fields."""
    if not any(_is_mutable(_part_at(root, names)) or type(_part_at(root, names)) is tuple for names in changed):
        return []
    links = []
    for places in _places_by_object(root).values():
        if len(places) > 1:
            copies = [place for place in places if is_within(place, changed)]
            original = min(places, key=lambda place: (is_within(place, changed), not _is_in_tuple(root, place)))
            links += [Link(copy=place, original=original) for place in copies if place is not original]
    return links


def join(root: object, links: Iterable[Link], restored: Collection[Names]) -> None:
    """Replaces the copies in the restored fields. A link is left out if a release has removed one of its places."""
    # The outer objects come first, because the inner places lead through them.
    for link in sorted(links, key=lambda link: max(len(link["copy"]), len(link["original"]))):
        original = _part_at(root, _names_of(link["original"]))
        names = _names_of(link["copy"])
        is_copy = _is_mutable(original) and type(_part_at(root, names)) is type(original)
        if names and is_copy and is_within(link["copy"], restored):
            _assign(_part_at(root, names[:-1]), names[-1], original)


def is_within(place: Place, fields: Collection[Names]) -> bool:
    """Returns whether a place is one of these fields, or a part of one."""
    names = _names_of(place)
    return any(names[:length] in fields for length in range(len(names) + 1))


def keys_in(link: Link) -> list[str]:
    """Returns the keys of dicts that a link shows."""
    hops = (*link["copy"], *link["original"])
    return [hop[0] for hop in hops if isinstance(hop, list) and isinstance(hop[0], str)]


def _is_in_tuple(root: object, place: Place) -> bool:
    return isinstance(_part_at(root, _names_of(place[:-1])), tuple)


def _places_by_object(root: object) -> dict[int, list[Place]]:
    """The parts of an object are listed only below its first place."""
    found: dict[int, list[Place]] = {id(root): [[]]}
    pending: deque[tuple[object, Place]] = deque([(root, [])])
    left = PLACES_MAX
    while pending and left > 0:
        holder, place = pending.popleft()
        for hop, part in _parts_of(holder, is_root=not place):
            left -= 1
            if left < 0:
                break
            if type(part) is tuple or (_is_mutable(part) and id(part) not in found):
                pending.append((part, [*place, hop]))
            if _is_mutable(part):
                found.setdefault(id(part), []).append([*place, hop])
    return found


def _parts_of(holder: object, *, is_root: bool) -> Iterator[tuple[Hop, object]]:
    if isinstance(holder, dict):
        yield from (([key], item) for key, item in holder.copy().items() if type(key) in (str, int))
    elif isinstance(holder, list | tuple | deque):
        for index, item in enumerate(tuple(holder)):
            yield [index], item
    elif is_root or _is_record(holder):
        yield from all_fields_of(holder).items()


def _part_at(root: Any, names: Names) -> object:
    for name in names:
        if isinstance(root, list | tuple | deque):
            root = root[name] if isinstance(name, int) and 0 <= name < len(root) else _MISSING
        else:
            parts: dict[Any, object] = root if isinstance(root, dict) else all_fields_of(root)
            root = parts.get(name, _MISSING)
    return root


def _assign(holder: Any, name: Any, value: object) -> None:
    """A tuple cannot be changed, so `links_in` prefers its items as originals."""
    if isinstance(holder, dict | list | deque):
        holder[name] = value
    elif isinstance(holder, BaseModel):
        dicts = (vars(holder), holder.__pydantic_extra__ or {}, holder.__pydantic_private__ or {})
        next(each for each in dicts if name in each)[name] = value
    elif not isinstance(holder, tuple):
        object.__setattr__(holder, name, value)


def _names_of(place: Place) -> Names:
    return tuple(hop if isinstance(hop, str) else hop[0] for hop in place)


def _is_mutable(value: object) -> bool:
    return issubclass(type(value), _COLLECTIONS) or _is_record(value)


def _is_record(value: object) -> bool:
    kind = type(value)
    is_own_object = not is_installed(kind) and not issubclass(kind, Enum | str | int | tuple | type)
    return is_own_object or is_dataclass(kind) or issubclass(kind, BaseModel | SimpleNamespace)
