"""Reads the stores of shards that this server does not have, on the servers that lead them.

A view is a read-only snapshot of one store. `ViewProvider` keeps views open on the leader and gives them numbers, and
`RemoteView` reads such a view from another server.
"""

from __future__ import annotations

import contextlib
import itertools
import secrets
import threading
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from littlehorse._server.cluster.membership.server_calls import CallingEngine, LeaderCallingEngine, call, call_leader
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.server_calls_pb2 import (
    CloseViewRequest,
    CloseViewResponse,
    OpenViewRequest,
    OpenViewResponse,
    OpenViewsRequest,
    OpenViewsResponse,
    ReadViewRequest,
    ReadViewResponse,
    ReadViewsRequest,
    ReadViewsResponse,
)
from littlehorse._server.settings.setting import SHARDS_MAX
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard.scan import View

Entries = list[tuple[bytes, bytes]]

READ_AHEAD_MIN = 16
READ_AHEAD_MAX = 2048
RESPONSE_BYTES = 4 << 20
"""Size of the entries after which a response ends."""
VIEWS_MAX = 4 * SHARDS_MAX
"""Views that other servers may have open on this one: a search has one of each shard."""
FLUSH_ALL_TIMEOUT_MS = 1_000
"""How long the flush of many shards waits for a slow one, which is then flushed by itself."""
LEADER_TIMEOUT = 10.0
"""How long a search waits for a shard without a leader."""
POLL_SECONDS = 0.1
NEW_REPLICA_SECONDS = 10.0
"""A younger replica is flushed for each view. The reader's own flush had no effect if the shard was still remote."""


class StoreEngine(LeaderCallingEngine, Protocol):
    """Methods of `littlehorse._core.Engine` for reads of stores."""

    def leader(self, shard: int, /) -> int | None: ...

    def flush(self, shard: int, /) -> None: ...

    def flush_all(self, shards: list[int], timeout_ms: int, /) -> list[int]: ...


class RangeRead(NamedTuple):
    """A read of the first entries with start <= key < end, or of the last ones."""

    start: bytes
    end: bytes
    limit: int
    descending: bool = False

    def to_request(self, view: int) -> ReadViewRequest:
        """Returns the request for the view with this number."""
        return ReadViewRequest(view=view, start=self.start, end=self.end, limit=self.limit, descending=self.descending)


def entries_of(response: ReadViewResponse) -> Entries:
    """Returns the keys and values of a response."""
    return [(entry.key, entry.value) for entry in response.entries]


def remaining_ms(until: float) -> int:
    """Returns the time until a deadline (s of `time.monotonic`), at least 1."""
    return max(int((until - time.monotonic()) * 1000), 1)


class ShardStore:
    """Implements `littlehorse._server.engine_port.RunStore` for one shard, wherever it is stored."""

    def __init__(self, shard: int, stores: ShardStores, engine: StoreEngine) -> None:
        self._shard = shard
        self._stores = stores
        self._engine = engine

    @contextlib.contextmanager
    def view(self, until: float) -> Iterator[View]:
        """Opens a view of the present state; reads after `until` (s of `time.monotonic`) raise TimeoutError."""
        age = self._stores.age(self._shard)
        if age is not None:
            if age < NEW_REPLICA_SECONDS:
                self._engine.flush(self._shard)
            with self._stores.view(self._shard, until) as view:
                if view is not None:
                    yield view
                    return
        server, number = self._open_remote(until)
        try:
            yield RemoteView(self._engine, server, number, until)
        finally:
            with contextlib.suppress(RpcError):  # the response is not awaited: a view ends by itself, too
                call(self._engine, server, CloseViewRequest(view=number), CloseViewResponse, timeout_ms=0)

    def _open_remote(self, until: float) -> tuple[int, int]:
        """Opens a view on the leader; returns its server and its number there. Raises RpcError."""
        deadline = min(time.monotonic() + LEADER_TIMEOUT, until)
        while True:
            server = self._engine.leader(self._shard)
            request = OpenViewRequest(shard=self._shard, timeout_ms=remaining_ms(until))
            try:
                if server is None:
                    raise RpcError(Code.UNAVAILABLE, f"Shard {self._shard} has no leader at the moment.")
                return server, call_leader(self._engine, server, request, OpenViewResponse).view
            except RpcError as error:
                if error.code != Code.UNAVAILABLE or time.monotonic() > deadline:
                    raise
            time.sleep(POLL_SECONDS)


class RemoteView:
    """Implements `littlehorse.shard.scan.View` for a view that another server has opened."""

    def __init__(self, engine: CallingEngine, server: int, number: int, until: float) -> None:
        self._engine = engine
        self._server = server
        self._number = number
        self._until = until

    def get(self, key: bytes, /) -> bytes | None:
        """Returns the value of this key, or None."""
        return next((value for _, value in self._read(RangeRead(key, key + b"\0", 1))), None)

    def get_many(self, keys: Sequence[bytes], /) -> Iterator[bytes | None]:
        """Yields the value of each key, or None, with one call for many keys."""
        done = 0
        while done < len(keys):
            if time.monotonic() > self._until:
                raise TimeoutError
            request = ReadViewRequest(view=self._number, keys=keys[done : done + READ_AHEAD_MAX])
            response = call(self._engine, self._server, request, ReadViewResponse)
            values = {entry.key: entry.value for entry in response.entries}
            yield from map(values.get, keys[done : done + response.keys_read])
            done += response.keys_read

    def scan(self, start: bytes, end: bytes, /) -> Iterator[tuple[bytes, bytes]]:
        """Yields the entries with start <= key < end, ascending; reads them on demand."""
        limit = READ_AHEAD_MIN
        while entries := self._read(RangeRead(start, end, limit)):
            yield from entries
            if _is_last(entries, limit):
                return
            start = entries[-1][0] + b"\0"
            limit = min(limit * 4, READ_AHEAD_MAX)

    def scan_back(self, start: bytes, end: bytes, /) -> Iterator[tuple[bytes, bytes]]:
        """Yields the entries with start <= key < end, descending."""
        limit = READ_AHEAD_MIN
        while entries := self._read(RangeRead(start, end, limit, descending=True)):
            yield from entries
            if _is_last(entries, limit):
                return
            end = entries[-1][0]
            limit = min(limit * 4, READ_AHEAD_MAX)

    def _read(self, read: RangeRead) -> Entries:
        if time.monotonic() > self._until:
            raise TimeoutError
        return entries_of(call(self._engine, self._server, read.to_request(self._number), ReadViewResponse))


def get_many(view: View, keys: Sequence[bytes]) -> Iterator[bytes | None]:
    """Yields the value of each key in a view, or None."""
    return view.get_many(keys) if isinstance(view, RemoteView) else map(view.get, keys)


def _is_last(entries: Entries, limit: int) -> bool:
    """Returns whether a response has ended for lack of entries, so that no further call is needed."""
    return len(entries) < limit and sum(len(key) + len(value) for key, value in entries) < RESPONSE_BYTES


@dataclass(slots=True)
class OpenedView:
    """A view that another server reads."""

    shard: int
    context: AbstractContextManager[View | None]
    view: View
    until: float
    lock: threading.Lock = field(default_factory=threading.Lock)


class ViewProvider:
    """Opens views of this server's stores for other servers, and reads them."""

    def __init__(self, stores: ShardStores, engine: StoreEngine) -> None:
        self._stores = stores
        self._engine = engine
        self._views: dict[int, OpenedView] = {}
        # A reader may still have the number of a view from before a restart, which must not name another one.
        self._numbers = itertools.count(secrets.randbits(62))
        self._lock = threading.Lock()
        stores.close_remote_views = self._close_shards

    def open(self, request: OpenViewRequest) -> OpenViewResponse:
        """Opens a view that contains every acknowledged write. Raises RpcError."""
        self._close_expired()
        if self._stores.get(request.shard) is None:
            # A replica that opens after the flush would lack acknowledged writes.
            raise RpcError(Code.UNAVAILABLE, "This server does not store the shard.")
        self._engine.flush(request.shard)
        return OpenViewResponse(view=self._open_flushed(request.shard, request.timeout_ms))

    def open_all(self, request: OpenViewsRequest) -> OpenViewsResponse:
        """Opens views like `open`, but only of the shards that can be flushed at once. Raises RpcError."""
        self._close_expired()
        response = OpenViewsResponse()
        stored = [shard for shard in request.shards if self._stores.get(shard) is not None]
        for shard in self._engine.flush_all(stored, FLUSH_ALL_TIMEOUT_MS):
            with contextlib.suppress(RpcError):  # the reader calls `open` for it, and gets the reason
                response.views[shard] = self._open_flushed(shard, request.timeout_ms)
        return response

    def _open_flushed(self, shard: int, timeout_ms: int) -> int:
        until = time.monotonic() + timeout_ms / 1000
        context = self._stores.view(shard, until)
        view = context.__enter__()
        if view is None or len(self._views) >= VIEWS_MAX:
            context.__exit__(None, None, None)
            reason = "This server does not store the shard." if view is None else "Too many searches are running."
            raise RpcError(Code.UNAVAILABLE, reason)
        number = next(self._numbers)
        with self._lock:
            self._views[number] = OpenedView(shard, context, view, until)
        return number

    def read(self, request: ReadViewRequest) -> ReadViewResponse:
        """Reads entries of a view. Raises RpcError."""
        response = ReadViewResponse()
        self._read_into(response, request.view, request)
        return response

    def read_all(self, request: ReadViewsRequest) -> ReadViewsResponse:
        """Executes each read in each view, until the response is large or a view has ended."""
        response, size = ReadViewsResponse(), 0
        for number, read in itertools.product(request.views, request.reads):
            try:
                size += self._read_into(response.results.add(), number, read)
            except RpcError:  # the reader calls `read` for the rest, and gets the reason
                del response.results[-1]
                break
            if size >= request.bytes_max:
                break
        return response

    def _read_into(self, response: ReadViewResponse, number: int, request: ReadViewRequest) -> int:
        with self._lock:
            opened = self._views.get(number)
        if opened is not None:
            # The view ends if its store is about to be closed.
            with opened.lock, contextlib.suppress(TimeoutError):
                if number in self._views:
                    return _read(opened.view, request, response)
        raise RpcError(Code.UNAVAILABLE, "The server that stored the shard has restarted or given it up: search again.")

    def close(self, request: CloseViewRequest) -> CloseViewResponse:
        """Closes views."""
        for number in (request.view, *request.others):
            with self._lock:
                opened = self._views.pop(number, None)
            if opened is not None:
                with opened.lock:
                    opened.context.__exit__(None, None, None)
        return CloseViewResponse()

    def _close_expired(self) -> None:
        with self._lock:
            expired = [number for number, opened in self._views.items() if time.monotonic() > opened.until]
        for number in expired:
            self.close(CloseViewRequest(view=number))

    def _close_shards(self, shards: Collection[int]) -> None:
        with self._lock:
            numbers = [number for number, opened in self._views.items() if opened.shard in shards]
        for number in numbers:
            self.close(CloseViewRequest(view=number))


def _read(view: View, request: ReadViewRequest, response: ReadViewResponse) -> int:
    """Adds the requested entries to the response; returns their size."""
    size = 0
    for key in request.keys:
        response.keys_read += 1
        if (found := view.get(key)) is not None:
            response.entries.add(key=key, value=found)
            size += len(key) + len(found)
        if size >= RESPONSE_BYTES:
            break
    if request.keys:
        return size
    scan = view.scan_back if request.descending else view.scan
    for key, value in itertools.islice(scan(request.start, request.end), request.limit):
        response.entries.add(key=key, value=value)
        size += len(key) + len(value)
        if size >= RESPONSE_BYTES:
            break
    return size
