"""Tests views of stores while replicas come and go, and while their server restarts."""

from __future__ import annotations

import math
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._server.cluster.transfer import remote_views
from littlehorse._server.cluster.transfer.remote_views import RemoteView, ShardStore, ViewProvider
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.server_calls_pb2 import OpenViewRequest, ReadViewRequest
from littlehorse._server.storage import shard_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard.store import StoreMemory

ENGINE: Any = SimpleNamespace(flush=lambda _shard: None)
OPEN = OpenViewRequest(shard=0, timeout_ms=60_000)


def stores_in(path: Path) -> ShardStores:
    """Opens the stores of a server with one run shard."""
    stores = ShardStores(DataDir(path, 1), StoreMemory.share(1 << 20, 2))
    stores.open_all()
    return stores


def close(stores: ShardStores) -> None:
    """Closes them as a stopping server does."""
    stores.end_views()
    for store in stores:
        store.close()


def test_a_server_restarts_although_another_one_reads(tmp_path: Path) -> None:
    """The stores can be opened again, and the number of the former view names no new one."""
    stores = stores_in(tmp_path)
    provider = ViewProvider(stores, ENGINE)
    former = provider.open(OPEN).view
    close(stores)
    with pytest.raises(RpcError):
        provider.open(OPEN)
    stores = stores_in(tmp_path)
    provider = ViewProvider(stores, ENGINE)
    assert not provider.read(ReadViewRequest(view=provider.open(OPEN).view, end=b"z", limit=1)).entries
    with pytest.raises(RpcError) as refused:
        provider.read(ReadViewRequest(view=former, end=b"z", limit=1))
    assert refused.value.code == Code.UNAVAILABLE
    close(stores)


def test_a_replica_returns_although_a_reader_has_failed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The view that it has left open would keep the directory locked."""
    monkeypatch.setattr(shard_stores, "VIEWS_TIMEOUT", 0.01)
    stores = stores_in(tmp_path)
    provider = ViewProvider(stores, ENGINE)
    provider.open(OPEN)
    store = stores.remove(0)
    assert store is not None
    store.close()
    stores.add(0, stores.open_new(0))
    assert provider.open(OPEN).view
    close(stores)


def test_a_new_replica_catches_up_before_it_is_read(tmp_path: Path) -> None:
    """07/S-9: the reader's own flush did nothing if it came before the replica."""
    flushed: list[int] = []
    engine: Any = SimpleNamespace(flush=flushed.append)
    stores = stores_in(tmp_path)
    with ShardStore(0, stores, engine).view(math.inf):
        assert flushed == []
    store = stores.remove(0)
    assert store is not None
    stores.add(0, store)
    with ShardStore(0, stores, engine).view(math.inf):
        assert flushed == [0]
    close(stores)


@pytest.mark.parametrize("response_bytes", [100, 1 << 20])
def test_a_remote_scan_has_all_entries(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, response_bytes: int) -> None:
    """Also if responses end for their size before they have the requested number of entries."""
    monkeypatch.setattr(remote_views, "RESPONSE_BYTES", response_bytes)
    stores, entries = stores_in(tmp_path), [(b"k%03d" % number, b"value") for number in range(200)]
    store = next(iter(stores))
    batch = store.new_batch()
    for key, value in entries:
        batch.put(key, value)
    store.write(batch)
    provider = ViewProvider(stores, ENGINE)
    engine: Any = SimpleNamespace(
        call_server=lambda _server, _rpc, request, _ms: provider.read(
            ReadViewRequest.FromString(request)
        ).SerializeToString()
    )
    view = RemoteView(engine, 2, provider.open(OPEN).view, math.inf)
    assert list(view.scan(b"k", b"l")) == entries
    assert list(view.scan_back(b"k", b"l")) == entries[::-1]
    keys = [b"missing", *(key for key, _ in entries[::-1]), b"k000"]
    values = [dict(entries).get(key) for key in keys]
    assert list(view.get_many(keys)) == values
    close(stores)
