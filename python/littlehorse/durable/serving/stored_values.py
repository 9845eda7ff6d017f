"""Compares the computed constants that a version stores with those that this worker has compiled (03/E-2482).

A *computed constant* gets its value when the program runs, as `FEE = int(os.environ["FEE"])` does, so it may differ
between the deploying process and a worker. `comparison.py` compares the globals. This module also finds the values
that no global shows, such as the argument of a factory that `main()` calls.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import reduce
from typing import NamedTuple

from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.format.units import Entry

_ENTRY = re.compile(r'"u:\d+')
"""Matches an entry in stored rows. The numbers of units differ between versions, so comparisons ignore them."""


class OtherValue(NamedTuple):
    """A constant of a version that has another value in this worker."""

    entry: Entry
    name: str
    rows: ConstantRows | None
    """The worker's value; None if it refers to classes or code that have other entries in the version."""
    names_event: bool = False
    """Whether the worker's value names an event, for which the version may have no node."""


def other_values(stored: Bundle, own: OwnCode) -> Iterator[OtherValue]:
    """Yields the computed constants of a stored version that have other values in this worker.

    If the version has the worker's code, constants correspond by their entries. Otherwise they correspond by name.
    """
    if not stored.data:
        return
    theirs = _entries_by_name(stored)
    if own.bundle.code_digest == stored.code_digest:
        names = {entry: name for name, entries in theirs.items() for entry in entries}
        for entry in own.stored_data:
            if json.dumps(stored.data.get(entry)) != json.dumps(own.bundle.data[entry]):
                yield OtherValue(entry, names.get(entry, "an attribute or an option"), own.bundle.data[entry])
        return
    ours = _entries_by_name(own.bundle)
    for name in sorted(theirs.keys() & ours.keys()):
        own_entries = ours[name]
        texts = [_comparable(own.bundle.data[entry]) for entry in own_entries]
        for entry in theirs[name]:
            if own_entries[0] in own.stored_data and _comparable(stored.data[entry]) not in texts:
                rows = own.bundle.data[own_entries[0]]
                is_usable = len(own_entries) == len(theirs[name]) == 1 and not _ENTRY.search(json.dumps(rows))
                names_event = any(json.dumps(event) in json.dumps(rows) for event in own.event_names)
                yield OtherValue(entry, name, rows if is_usable else None, names_event)


def supplied_values(stored: Bundle, own: OwnCode) -> Iterator[tuple[Entry, str, object]]:
    """Yields the entry, the name and the worker's value of each stored constant that is a setting in this program.

    Only the versions of early releases have such constants, because they have stored the deployer's settings.
    """
    supplied = {(id(namespace), name) for namespace, name in own.variables.values()}
    for space in stored.code["namespaces"] if stored.has_earlier_rules else ():
        for frozen_name, entry in space["names"].items():
            path = frozen_name.split("__")
            for length in range(1, len(path) + 1) if entry in stored.data else ():
                namespace, name = own.global_names.get((space["module"], "__".join(path[:length])), ({}, ""))
                if (id(namespace), name) in supplied:
                    with suppress(LookupError, AttributeError):  # the source has changed, and lacks it
                        value = reduce(getattr, path[length:], namespace[name])
                        yield entry, ".".join((space["module"], *path)), value


def _comparable(rows: ConstantRows) -> str:
    return _ENTRY.sub("", json.dumps(rows))


def _entries_by_name(bundle: Bundle) -> dict[str, list[Entry]]:
    """Returns the computed constants by the paths under which the code reads them. Closures may share a name."""
    found: dict[str, list[Entry]] = {}
    for namespace in bundle.code["namespaces"]:
        for name, entry in namespace["names"].items():
            if entry in bundle.data:
                entries = found.setdefault(f"{namespace['module']}.{name.replace('__', '.')}", [])
                if entry not in entries:
                    entries.append(entry)
    return found
