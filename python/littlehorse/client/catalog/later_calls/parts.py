"""Splits JSON data into leaves, in a form that is the same for a shown value and for an argument."""

from __future__ import annotations

import base64
import re
from collections.abc import Container, Hashable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from typing import NamedTuple

from littlehorse._runs.display.named_files import is_file_content
from littlehorse._runs.form_json import fingerprint
from littlehorse._values.files.name import blob_named

MASK = "*****"
_KEY = " (key)"
"""Ends the path of a key that is data."""
_TEXT_LENGTH_MAX = 200
"""A longer text is cut in the export, because the step of the run has all of it."""
_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]{0,40})(?:\.[0-9]{1,40})?")
"""The text of a Decimal. With a leading zero, it is rather an account."""
_FIELD = re.compile(r"[a-z_][A-Za-z_]*+[0-9]?")
"""Any other key of an object is taken for data, such as an account."""


class Leaf(NamedTuple):
    """A number, a text, a flag or a file. Leaves with equal keys are the same value."""

    path: str
    place: str
    """The path without the positions in lists and mappings."""
    data: object
    key: Hashable


class _Flag(NamedTuple):
    """The key of a `bool`, which must not equal a number. It has its name, because any two flags are often equal."""

    name: str
    is_set: bool


@dataclass(slots=True)
class Item:
    """The leaves of some named values, or of an item of a list or mapping in them, without those of inner items."""

    place: str
    outer: Item | None
    leaves: list[Leaf] = field(default_factory=list)
    collections: list[Collection] = field(default_factory=list)


type Collection = dict[int | str, Item]
"""The items of a list or a mapping, by their positions, which are indexes or keys."""


def items_of(values: dict[str, object]) -> list[Item]:
    """Returns the items of some named values, each after the one around it. Empty values have no leaves."""
    items = [Item("", None)]
    waiting = [(name, name, data, items[0]) for name, data in values.items()]
    for path, place, data, item in waiting:
        if isinstance(data, list) or (isinstance(data, dict) and not _is_file(data)):
            parts = dict(enumerate(data)) if isinstance(data, list) else data
            collection: Collection = {it: Item(f"{place}[]", item) for it in parts} if _is_collection(data) else {}
            item.collections += [collection] if collection else []
            items += collection.values()
            for position, part in parts.items():
                step = f"[{position}]" if isinstance(position, int) else f".{position}"
                owner, inner = (collection[position], f"{place}[]") if collection else (item, place + step)
                if isinstance(position, str) and not _FIELD.fullmatch(position):
                    owner.leaves.append(Leaf(path + step + _KEY, inner + _KEY, position, _key(position)))
                waiting.append((path + step, inner, part, owner))
        elif isinstance(data, bool):
            item.leaves.append(Leaf(path, place, data, _Flag(place.rpartition(".")[2].rstrip("[]"), data)))
        elif data is not None and data != "":
            item.leaves.append(Leaf(path, place, data, _key(data)))
    return items


def _is_collection(data: list[object] | dict[str, object]) -> bool:
    """Returns false for a tuple and for an object, whose parts belong together."""
    parts = [it for it in (data if isinstance(data, list) else data.values()) if it is not None]
    is_uniform = len({float if type(it) is int else type(it) for it in parts}) == 1
    if isinstance(data, list):
        return is_uniform or sum(isinstance(it, list | dict) for it in parts) > 1
    return is_uniform and not all(map(_FIELD.fullmatch, data))


def leaves_of(values: dict[str, object]) -> Iterator[Leaf]:
    """Yields the leaves of some named values."""
    return (leaf for item in items_of(values) for leaf in item.leaves)


def _is_file(data: dict[str, object]) -> bool:
    return data.keys() == {"size", "sha256"} and isinstance(data["sha256"], str)


def _key(data: object) -> Hashable:
    if isinstance(data, dict):
        return "file", data["sha256"], str(data["size"])
    text = str(data)
    if isinstance(data, int | float) or _NUMBER.fullmatch(text):
        return Decimal(text)
    if text[4:5] == "-" and text[10:11] == "T":
        with suppress(ValueError):  # it is no time
            return datetime.fromisoformat(text)
    return text


def with_files(leaf: Leaf, known: Container[Hashable]) -> Leaf:
    """Returns a leaf as a file if it is the base64 of a known one."""
    if isinstance(leaf.data, str) and leaf.key not in known and (file := _file_of(leaf.data)) and _key(file) in known:
        return leaf._replace(data=file, key=_key(file))
    return leaf


def _file_of(text: str) -> dict[str, object] | None:
    if blob := blob_named(text):
        return fingerprint(blob)
    with suppress(ValueError):  # it is no base64
        return fingerprint(base64.b64decode(text, altchars=b"-_", validate=True))
    return None


def kind_of(key: Hashable) -> type:
    """Returns a type that stands for numbers, texts, times, flags or files."""
    return type(key)


def is_number(leaf: Leaf) -> bool:
    """Returns whether a leaf could be an amount."""
    return isinstance(leaf.key, Decimal)


def shortened(leaf: Leaf) -> object:
    """Returns the value of a leaf as the export lists it."""
    text = leaf.data
    if not isinstance(text, str):
        return text
    if is_file_content(text) and (file := _file_of(text)):
        return file
    return text if len(text) <= _TEXT_LENGTH_MAX else f"{text[:_TEXT_LENGTH_MAX]}…"
