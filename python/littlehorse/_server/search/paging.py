"""Pages definition searches: limit, bookmark and order by name and version (02/S-2, S-5; 07/S-2, S-3)."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Protocol

from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import Definitions, Kind, StoredDefinition
from littlehorse._server.errors import invalid
from littlehorse.shard import scan

# Name and version numbers of a definition.
NamePosition = tuple[str, tuple[int, ...]]
# Maximum number of versions of a name that are read to find the next name.
VERSIONS_AHEAD = 32


class PagedRequest(Protocol):
    """Fields that all search requests have."""

    bookmark: bytes
    limit: int

    def HasField(self, field_name: str, /) -> bool: ...


@contextmanager
def bad_page_is_invalid() -> Iterator[None]:
    """Converts an invalid limit or bookmark to INVALID_ARGUMENT."""
    try:
        yield
    except scan.InvalidPage as error:
        raise invalid(f"Malformed page request: {error}.") from error


def limit_of(request: PagedRequest) -> int:
    """Returns the results per page: unset or 0 is 100, negative is INVALID_ARGUMENT (07/S-2)."""
    with bad_page_is_invalid():
        return scan.page_limit(request.limit if request.HasField("limit") else None)


def start_of(request: PagedRequest) -> scan.Position | None:
    """Returns where a search over index entries continues; None = at the beginning (also for an empty bookmark,
    07/S-3)."""
    with bad_page_is_invalid():
        return scan.decode_position(request.bookmark)


def by_name(
    request: PagedRequest,
    services: DataServices,
    kind: Kind,
    tenant: str,
    *,
    name: str = "",
    prefix: str = "",
    accept: Callable[[StoredDefinition], bool] = lambda _stored: True,
) -> tuple[list[StoredDefinition], bytes | None]:
    """Returns the requested page of accepted definitions, and the bookmark of the next one if there is more.

    These are all versions of `name`, or without it those of all names that begin with `prefix` (02/S-1). The order is
    that of `name/version`, bytewise but with numeric versions, so `a-b` comes before `a` (02/S-2).
    """
    limit = limit_of(request)
    with bad_page_is_invalid():
        start = scan.decode_name(request.bookmark)
    definitions = services.definitions
    if name:
        found = _versions(definitions, kind, tenant, name, start)
    elif kind.version_numbers:
        found = _by_name_and_version(definitions, kind, tenant, prefix, start)
    else:
        found = definitions.scan(kind, tenant, max(prefix, start[0] if start else ""))
    page: list[StoredDefinition] = []
    page_bytes = 0
    for stored in found:
        if not stored.name.startswith(prefix):
            break
        if not accept(stored):
            continue
        page_bytes += scan.result_bytes(len(stored.name))
        if len(page) == limit or page_bytes > scan.PAGE_BYTES_MAX:
            return page, scan.encode_name(stored.name, stored.numbers)
        page.append(stored)
    return page, None


def _versions(
    definitions: Definitions, kind: Kind, tenant: str, name: str, start: NamePosition | None = None
) -> Iterator[StoredDefinition]:
    """Yields the versions of a name that do not come before `start`."""
    numbers: tuple[int, ...] = ()
    if start is not None and start[0] == name:
        numbers = start[1]
    elif start is not None and f"{start[0]}/" > f"{name}/":
        return
    found = definitions.scan(kind, tenant, name, numbers)
    yield from itertools.takewhile(lambda stored: stored.name == name, found)


def _by_name_and_version(
    definitions: Definitions, kind: Kind, tenant: str, prefix: str, start: NamePosition | None
) -> Iterator[StoredDefinition]:
    """Yields definitions with versions from `start` on, first those whose names begin with `prefix`.

    Stored definitions are ordered by name alone, so that `a` comes before `a-b`. Here, the versions of a name wait
    until all names have passed that continue it with a character before the slash.
    """
    first = prefix
    waiting: list[tuple[str, Iterable[StoredDefinition]]] = []
    if start is not None and start[0].startswith(prefix):
        name = start[0]
        yield from _versions(definitions, kind, tenant, name, start)
        shorter = [name[:end] for end in range(max(len(prefix), 1), len(name)) if name[end] < "/"]
        waiting = [(name, _versions(definitions, kind, tenant, name)) for name in shorter]
        first = name + "/"
    elif start is not None:
        first = max(prefix, start[0])
    for name, versions in _names(definitions, kind, tenant, first):
        while waiting and not (name.startswith(waiting[-1][0]) and name[len(waiting[-1][0])] < "/"):
            yield from waiting.pop()[1]
        waiting.append((name, versions))
    while waiting:
        yield from waiting.pop()[1]


def _names(
    definitions: Definitions, kind: Kind, tenant: str, first: str
) -> Iterator[tuple[str, Iterable[StoredDefinition]]]:
    """Yields the names from `first` on with their versions. It reads the versions of a name later if it has many."""
    found = definitions.scan(kind, tenant, first)
    stored = next(found, None)
    while stored is not None:
        name, versions = stored.name, [stored]
        while (stored := next(found, None)) is not None and stored.name == name and len(versions) < VERSIONS_AHEAD:
            versions.append(stored)
        if stored is None or stored.name != name:
            yield name, versions
        else:
            yield name, _versions(definitions, kind, tenant, name)
            found = definitions.scan(kind, tenant, name, is_after=True)
            stored = next(found, None)
