"""Pages of definitions: their order, their size, and how much they read."""

from __future__ import annotations

import itertools
import random

import pytest

from littlehorse._server.definitions import Kind
from littlehorse._server.engine_values import MetaRow
from littlehorse.model import SearchTaskDefRequest, SearchWfSpecRequest, TaskDefIdList, WfSpecIdList
from littlehorse.shard import scan
from tests.server.fakes import TENANT, FakeServer

Version = tuple[str, int, int]


def store(server: FakeServer, versions: list[Version]) -> None:
    """Stores empty WfSpecs with these names and versions."""
    for name, major, revision in versions:
        server.engine.put(server.services.definitions.key(Kind.WF_SPEC, TENANT, name, major, revision), b"")


def pages(server: FakeServer, request: SearchWfSpecRequest) -> list[list[Version]]:
    """Returns all pages of a search."""
    found: list[list[Version]] = []
    while True:
        page = server.call("SearchWfSpec", request, WfSpecIdList)
        found.append([(id.name, id.major_version, id.revision) for id in page.results])
        if not page.HasField("bookmark"):
            return found
        request.bookmark = page.bookmark


def in_order(versions: list[Version]) -> list[Version]:
    """02/S-2: the order of `name/00000/00000`."""
    return sorted(versions, key=lambda version: "{}/{:05}/{:05}".format(*version))


@pytest.mark.parametrize("seed", range(5))
def test_pages_are_in_order(server: FakeServer, seed: int) -> None:
    """02/S-2, S-5: whatever the limit and the prefix, for names that continue others and names with many versions."""
    chosen = random.Random(seed)
    names = {"".join(chosen.choices("ab-", k=chosen.randint(1, 5))).strip("-") for _ in range(40)} - {""}
    versions = [(name, 0, revision) for name in names for revision in range(chosen.choice([1, 2, 70]))]
    store(server, versions)
    for limit, prefix in itertools.product((1, 7, 1000), ("", "a", "ab", "b-a")):
        found = pages(server, SearchWfSpecRequest(limit=limit, prefix=prefix))
        expected = in_order([version for version in versions if version[0].startswith(prefix)])
        assert list(itertools.chain.from_iterable(found)) == expected
        assert all(len(page) == limit for page in found[:-1])


def test_a_page_reads_little_more_than_its_results(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """The cost of a page does not depend on the number of definitions or versions."""
    store(server, [("many", 0, revision) for revision in range(3000)])
    store(server, [(f"name-{number}", 0, 0) for number in range(3000)])
    read = 0
    meta_scan = server.engine.meta_scan

    def counted(prefix: bytes, start: bytes, limit: int, /) -> list[MetaRow]:
        nonlocal read
        found = meta_scan(prefix, start, limit)
        read += len(found)
        return found

    monkeypatch.setattr(server.engine, "meta_scan", counted)
    for prefix, bookmark in (("", b""), ("name", b""), ("", scan.encode_name("many", (0, 2000)))):
        read = 0
        server.call("SearchWfSpec", SearchWfSpecRequest(limit=20, prefix=prefix, bookmark=bookmark), WfSpecIdList)
        assert read < 400


def test_a_page_fits_in_the_response_that_clients_accept(server: FakeServer) -> None:
    """07/S-2: a client that sends a large limit to get everything gets a page and a bookmark."""
    name = "n" * 4000
    for number in range(1500):
        server.engine.put(server.services.definitions.key(Kind.TASK_DEF, TENANT, f"{name}{number:04}"), b"")
    request = SearchTaskDefRequest(limit=2**31 - 1)
    first = server.call("SearchTaskDef", request, TaskDefIdList)
    assert 1000 < len(first.results) < 1500
    assert first.ByteSize() < 4 << 20
    request.bookmark = first.bookmark
    second = server.call("SearchTaskDef", request, TaskDefIdList)
    assert len(first.results) + len(second.results) == 1500
    assert not second.HasField("bookmark")
