"""Tests the extension with the Python code on both sides: threads that run cold handlers, and stores that it writes."""

from __future__ import annotations

import errno
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.internal.engine_settings_pb2 import EngineSettings
from littlehorse._server.rpc.principal import all_rights
from littlehorse._server.settings.listeners import Listener
from littlehorse.model import (
    LittleHorseStub,
    Principal,
    PrincipalId,
    SearchTaskDefRequest,
    TaskDef,
    TaskDefId,
    TaskDefIdList,
)
from littlehorse.shard.store import Store, StoreMemory

pytest.importorskip("littlehorse._core", reason="the extension is not built")
engine = pytest.importorskip("littlehorse._server.engine")

Handler = Callable[[str], bytes]
DEADLINE_SECONDS = 30


class EngineFixture:
    """An engine with one thread for searches and one for all other cold RPCs; `handler` handles their calls."""

    def __init__(self, data_dir: Path, kind: type[Store] = Store) -> None:
        """Starts the engine with stores of this kind."""
        self.handler: Handler = lambda _rpc: b""
        paths = [data_dir / "run", data_dir / "meta"]
        memory = StoreMemory.share(16 << 20, len(paths))
        self.stores = [kind(path, memory) for path in paths]
        settings = EngineSettings(
            data_dir=str(data_dir),
            store_dirs=[str(path) for path in paths],
            listeners=[Listener("127.0.0.1:0").settings()],
            run_shards=1,
            threads=1,
            cold_threads=2,
            run_memory_bytes=16 << 20,
            call_memory_bytes=16 << 20,
            max_connections=10,
            time_zone="UTC",
            version="1.3.0",
        )
        self.engine = engine.create(
            settings,
            stores=list(self.stores),
            cold=lambda rpc, _request, _tenant, _principal, _groups: self.handler(rpc),
        )
        (address,) = self.engine.start()
        anonymous = Principal(id=PrincipalId(id="anonymous"), global_acls=all_rights())
        key = engine.keys.meta_key(Kind.PRINCIPAL, CLUSTER_SCOPE, "anonymous", [])
        assert self.engine.meta_write([], [(key, anonymous.SerializeToString())], DEADLINE_SECONDS * 1000)
        self.channel = grpc.insecure_channel(address)
        self.stub = LittleHorseStub(self.channel)

    def get(self) -> TaskDef:
        """Calls an RPC that is no search."""
        found: TaskDef = self.stub.GetTaskDef(TaskDefId(name="any"), timeout=DEADLINE_SECONDS)
        return found

    def search(self) -> TaskDefIdList:
        """Calls a search."""
        found: TaskDefIdList = self.stub.SearchTaskDef(SearchTaskDefRequest(), timeout=DEADLINE_SECONDS)
        return found

    def is_stopping(self) -> bool:
        """Returns whether calls without a cold handler are rejected, too."""
        try:
            self.stub.GetServerVersion(Empty(), timeout=DEADLINE_SECONDS)
        except grpc.RpcError as error:
            return bool(error.code() == grpc.StatusCode.UNAVAILABLE)
        return False

    def close(self) -> None:
        """Closes the stores after the engine was stopped."""
        self.channel.close()
        for store in self.stores:
            store.close()


class BusyStore(Store):
    """Rejects the first three writes, as if RocksDB had to write to the disk first."""

    rejections = 3

    def write(self, batch: Any, /) -> None:
        """Rejects the write, or performs it."""
        if self.rejections > 0:
            self.rejections -= 1
            raise BlockingIOError(errno.EAGAIN, "behind")
        super().write(batch)


@pytest.fixture
def fixture(tmp_path: Path) -> Iterator[EngineFixture]:
    """An engine on a new directory."""
    fixture = EngineFixture(tmp_path)
    yield fixture
    fixture.close()


def test_searches_do_not_delay_other_calls(fixture: EngineFixture) -> None:
    """Workers get their TaskDef before they start, so that call must not wait for a search."""
    started, finish = threading.Event(), threading.Event()

    def handler(rpc: str) -> bytes:
        if rpc == "SearchTaskDef":
            started.set()
            finish.wait(DEADLINE_SECONDS)
            return TaskDefIdList(results=[TaskDefId(name="late")]).SerializeToString()
        return TaskDef(id=TaskDefId(name="early")).SerializeToString()

    fixture.handler = handler
    with ThreadPoolExecutor() as threads:
        search = threads.submit(fixture.search)
        assert started.wait(DEADLINE_SECONDS)
        assert fixture.get().id.name == "early"
        assert not search.done()
        finish.set()
        assert search.result().results[0].name == "late"
    fixture.engine.stop(0)


def test_calls_in_progress_finish_while_the_server_stops(fixture: EngineFixture) -> None:
    """08/F-1: they can still call the engine, which stops after them."""
    started, finish = threading.Event(), threading.Event()

    def handler(_rpc: str) -> bytes:
        started.set()
        finish.wait(DEADLINE_SECONDS)
        assert fixture.engine.meta_get(engine.keys.meta_key(1, "default", "any", [])) is None
        return TaskDef(id=TaskDefId(name="done")).SerializeToString()

    fixture.handler = handler
    with ThreadPoolExecutor() as threads:
        call = threads.submit(fixture.get)
        assert started.wait(DEADLINE_SECONDS)
        stop = threads.submit(fixture.engine.stop, DEADLINE_SECONDS * 1000)
        while not fixture.is_stopping():
            assert not stop.done()
        finish.set()
        assert call.result().id.name == "done"
        stop.result()


def test_a_panic_ends_the_call_alone(fixture: EngineFixture) -> None:
    """A panic in the extension below a handler passes through Python as an exception; the thread serves the next
    call."""

    def fail(_rpc: str) -> bytes:
        raise ValueError("a mistake")

    def panic(_rpc: str) -> bytes:
        (kind,) = (kind for kind in BaseException.__subclasses__() if kind.__name__ == "PanicException")
        raise kind("a panic")

    for handler in (fail, panic):
        fixture.handler = handler
        with pytest.raises(grpc.RpcError) as error:
            fixture.get()
        assert error.value.code() == grpc.StatusCode.INTERNAL
    fixture.handler = lambda _rpc: TaskDef(id=TaskDefId(name="next")).SerializeToString()
    assert fixture.get().id.name == "next"
    fixture.engine.stop(0)


def test_the_status_of_a_group(fixture: EngineFixture) -> None:
    """A single server leads its groups, and has applied the principal that the fixture has stored."""
    runs, metadata = fixture.engine.group_statuses()
    fixture.engine.stop(0)
    assert (runs.name, metadata.name) == ("0", "metadata")
    assert 0 < metadata.applied_index <= metadata.last_index
    without_positions = metadata._replace(term=0, applied_index=0, last_index=0)
    assert without_positions == GroupStatus(METADATA_SHARD, 1, 0, frozenset({1}), frozenset(), False, 0, 0)


def test_a_class_with_another_order_of_fields_is_refused() -> None:
    """The extension fills the fields by position, so it would give them each other's values."""
    program = """
import collections
from littlehorse._server import engine_values, engine
engine_values.MetaKey = collections.namedtuple("MetaKey", "kind name tenant numbers")
engine.keys.parse_meta_key(engine.keys.meta_key(%d, "default", "ann", []), 0)
"""
    command = [sys.executable, "-c", program % Kind.PRINCIPAL]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "TypeError: littlehorse._server.engine_values.MetaKey has the fields" in ended.stderr


def test_a_busy_store_is_retried(tmp_path: Path) -> None:
    """Writes that the store could not accept at once are in it when the server has stopped."""
    fixture = EngineFixture(tmp_path, BusyStore)
    fixture.engine.stop(0)
    for store in fixture.stores:
        assert isinstance(store, BusyStore)
        assert store.rejections == 0
        assert store.scan(b"", b"\xff", 1)
    fixture.close()
