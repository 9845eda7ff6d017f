"""Tests that a reader of many shards calls each server once for all of its shards."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.membership.server_calls import ServerCalls
from littlehorse._server.cluster.transfer import view_sets
from littlehorse._server.cluster.transfer.remote_views import READ_AHEAD_MIN, ViewProvider
from littlehorse._server.cluster.transfer.view_sets import ViewSets
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.server_calls_pb2 import (
    CloseViewRequest,
    OpenViewsRequest,
    ReadViewRequest,
    ReadViewsRequest,
)
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard.scan import View
from littlehorse.shard.store import StoreMemory
from tests.server.cluster.transfer.test_remote_views import close

SHARDS = range(6)
LEADERS = (2, 3)


def entries(shard: int, prefix: bytes) -> list[tuple[bytes, bytes]]:
    """Returns a range of a shard. The last shard has more than the first page."""
    count = 3 * READ_AHEAD_MIN if shard == SHARDS[-1] else shard
    return [(prefix + b"%03d" % number, b"of %d" % shard) for number in range(count)]


class Network:
    """The engine of a reader without replicas. Two other servers lead the shards in turn."""

    def __init__(self, stores: ShardStores) -> None:
        self.calls = Counter[str]()
        self.older_releases = set[int]()
        self.leaderless = set[int]()
        engine: Any = SimpleNamespace(flush_all=lambda shards, _ms: [it for it in shards if it not in self.leaderless])
        self.provider, self._procedures = ViewProvider(stores, engine), ServerCalls()
        self._procedures.offer(OpenViewsRequest, self.provider.open_all)
        self._procedures.offer(ReadViewsRequest, self.provider.read_all)
        self._procedures.offer(ReadViewRequest, self.provider.read)
        self._procedures.offer(CloseViewRequest, self.provider.close)

    def group_statuses(self) -> list[GroupStatus]:
        return [GroupStatus(shard, LEADERS[shard % 2], 0, frozenset(), frozenset(), False, 0, 0) for shard in SHARDS]

    def call_server(self, _server: int, rpc: str, request: bytes, _timeout_ms: int) -> bytes:
        self.calls[rpc] += 1
        return self._procedures.handle(rpc, request)

    def call_servers(self, rpc: str, requests: list[tuple[int, bytes]], _timeout_ms: int) -> list[tuple[int, bytes]]:
        return [(it, self.call_server(it, rpc, body, 0)) for it, body in requests if it not in self.older_releases]

    def open(self) -> Any:
        ports: Any = self
        no_stores: Any = SimpleNamespace(age=lambda _shard: None)
        return ViewSets(no_stores, ports)(SHARDS, time.monotonic() + 600, is_flushed=True)


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    stores = ShardStores(DataDir(tmp_path, len(SHARDS)), StoreMemory.share(1 << 20, 2))
    stores.open_all()
    for shard, store in zip(SHARDS, stores, strict=False):
        batch = store.new_batch()
        for key, value in entries(shard, b"a") + entries(shard, b"b"):
            batch.put(key, value)
        store.write(batch)
    yield Network(stores)
    close(stores)


def read_all(views: dict[int, View]) -> None:
    """Reads the same three ranges of each shard, like a search."""
    for shard in SHARDS:
        assert list(views[shard].scan(b"a", b"b")) == entries(shard, b"a")
        assert list(views[shard].scan_back(b"b", b"c")) == entries(shard, b"b")[::-1]
        assert views[shard].get(b"a001") == dict(entries(shard, b"a")).get(b"a001")


def test_each_server_gets_one_call_for_all_shards(network: Network) -> None:
    """Only the first shard and further pages are read singly."""
    with network.open() as views:
        read_all(views)
    assert network.calls == {"OpenViewsRequest": 2, "ReadViewsRequest": 2, "CloseViewRequest": 2, "ReadViewRequest": 5}
    assert not network.provider._views


def test_what_exceeds_the_memory_is_read_on_demand(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    """A response that ends early must not be taken for empty ranges."""
    monkeypatch.setattr(view_sets, "PREFETCH_BYTES_MAX", 40)
    with network.open() as views:
        read_all(views)
    assert network.calls["ReadViewRequest"] > 5


@pytest.mark.parametrize(("remembered", "is_enough"), [(3, True), (2, False)])
def test_only_the_latest_ranges_are_remembered(
    network: Network, monkeypatch: pytest.MonkeyPatch, remembered: int, is_enough: bool
) -> None:
    """A search with more ranges needs more calls, and has the same results."""
    monkeypatch.setattr(view_sets, "READS_REMEMBERED", remembered)
    with network.open() as views:
        read_all(views)
    assert (network.calls["ReadViewRequest"] == 5) == is_enough


def test_shards_that_cannot_be_opened_at_once_are_left_out(network: Network) -> None:
    """07/S-9: the caller opens them singly, or fails."""
    network.older_releases, network.leaderless = {3}, {2}
    with network.open() as views:
        assert sorted(views) == [0, 4]


def test_a_view_that_has_ended_fails_its_reader(network: Network) -> None:
    """07/S-9: its replica has left the server during the search."""
    with network.open() as views:
        network.provider._close_shards({4})
        with pytest.raises(RpcError, match="search again") as error:
            read_all(views)
    assert error.value.code == Code.UNAVAILABLE
