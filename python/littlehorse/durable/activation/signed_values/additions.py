"""Notices the items that an event adds to a source of a shown value, until a form shows them (06/E-8123).

Such an item is a certain deviation if the signature is about the whole collection: the shown value is its sum, or one
of the items that it still has. Otherwise the collection may be a queue, whose other items nobody pays.
"""

from __future__ import annotations

import json
import math
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from littlehorse.durable.activation.signed_values import bindings
from littlehorse.durable.activation.signed_values.bindings import TRIVIAL, WHOLE, Keys
from littlehorse.durable.activation.signed_values.shown_values import shown_data
from littlehorse.durable.machine.watches import Binding, Deviation, Digests, Watch


class Growth(NamedTuple):
    """A list or a mapping inside a variable that has more items than before."""

    kept: list[object]
    """The JSON data of the items that it had."""
    added: list[object]
    inside: set[str]
    """The digests of the collection and of its parts before the change."""
    whole: set[str]
    """Those of the variable and of its parts."""


def grown_collections(value: object, before: Digests) -> list[Growth]:
    """Returns the collections that have grown in a value that a form could show, given its earlier digests."""
    paths: dict[Keys, str] = {tuple(json.loads(keys)): digest for keys, digest in before.items()}
    items: dict[Keys, Counter[str]] = {keys: Counter() for keys in paths}
    for keys, digest in paths.items():
        if keys:
            items[keys[:-1]][digest] += 1
    known = list(paths)
    if bindings.is_partial(before):  # from the collection of the last digest on, the items are unknown
        known = known[: known.index(known[-1][:-1])]
    data, found = shown_data(value), []
    for keys in known:
        part = _part(data, keys)
        present = list(part.values()) if isinstance(part, dict) else part if isinstance(part, list) else []
        if len(present) > items[keys].total():
            inside = {digest for inner, digest in paths.items() if inner[: len(keys)] == keys}
            found.append(growth := Growth([], [], inside, set(paths.values())))
            for item in present:
                digest = bindings.digest_of(item)
                (growth.kept if items[keys][digest] > 0 else growth.added).append(item)
                items[keys][digest] -= 1
    return found


def _part(data: Any, keys: Keys) -> object:
    try:
        for key in keys:
            data = data[key]
    except LookupError, TypeError:
        return None
    return data


def deviations(watch: Watch, shown: Binding, name: str, growth: Growth, cause: str) -> Iterator[Deviation]:
    """Yields a deviation for each added item that no later round of the form has shown."""
    whole = shown.digests[WHOLE]
    is_covered = whole in growth.inside or _is_sum(shown, growth.kept)
    is_covered |= any(it.added and it.name == name and it.is_certain for it in shown.deviations)
    if not is_covered and (whole in growth.whole or shown.relatives[name] in TRIVIAL):
        return  # the value comes from another part of the variable, or from none
    later = (it for it in watch.bindings if it.form_source == shown.form_source and it.since > shown.since)
    signatures = bindings.signatures_of(later)
    for item in growth.added:
        digests = tuple(bindings.digests_of(item).values())
        if not any(_shows(it, name, digests) for it in signatures):
            parts = {digests[0], *(set(digests) - growth.whole)} - TRIVIAL
            yield Deviation(name, cause, tuple(sorted(parts)), is_covered, is_item=True, added=digests)


def _amounts(data: object, keys: Keys = ()) -> Iterator[tuple[Keys, float]]:
    """Yields the numbers in JSON data with the names of their fields."""
    if isinstance(data, dict):
        for key, part in data.items():
            yield from _amounts(part, (*keys, key))
    elif isinstance(data, list):
        for part in data:
            yield from _amounts(part, keys)
    elif type(data) in (int, float) or bindings.is_decimal(data):
        yield keys, float(str(data))


def _is_sum(shown: Binding, items: list[object]) -> bool:
    """Returns whether a shown value has the sum of one field of all items."""
    try:
        data = bindings.present_data(shown)
    except Exception:  # the variable has no value any more
        return False
    if len(items) < 2 and isinstance(data, (dict, list)):  # two items of a queue may have the same amount
        return False
    sums: dict[Keys, float] = {} if items else {(): 0}
    for keys, amount in _amounts(items):
        sums[keys] = sums.get(keys, 0) + amount
    return any(math.isclose(amount, it) for _, amount in _amounts(data) for it in sums.values())


def _shows(signature: Sequence[Binding], name: str, item: Sequence[str]) -> bool:
    """Returns whether the values of a form that come from a collection contain an item, or are all parts of it."""
    own = [it for it in signature if name in it.sources]
    is_contained = any(item[0] in it.digests.values() for it in own)
    return is_contained or (bool(own) and all(it.digests[WHOLE] in item for it in own))


def forget_shown(watch: Watch, signature: Sequence[Binding]) -> None:
    """Drops the added items that a new signature covers from the earlier ones."""
    for old in watch.bindings:
        old.deviations = tuple(it for it in old.deviations if not (it.added and _covers(watch, signature, old, it)))


def _covers(watch: Watch, signature: Sequence[Binding], old: Binding, addition: Deviation) -> bool:
    first, name = signature[0], addition.name
    assert first.signed is not None
    assert old.signed is not None
    if any(it.added == addition.added for new in signature for it in new.deviations):
        return False  # it was added while this form was open
    is_next_round = first.form_source == old.form_source
    if _shows(signature, name, addition.added):
        return is_next_round or not first.is_rejected
    # A new total covers all items, but another item does not.
    items = set(watch.relatives.get(name, {}).values())
    is_total = any(name in it.sources and it.digests[WHOLE] not in items for it in signature)
    return is_total and not first.is_rejected and (is_next_round or first.signed["party"] == old.signed["party"])
