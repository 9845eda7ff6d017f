"""Opens and reads views of many shards with one call to each server, and calls all servers at once.

Whatever fails here is left to `remote_views.py`, which handles single
shards, waits for their leaders and names the reason of an error.
"""

from __future__ import annotations

import contextlib
import itertools
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.membership.server_calls import FanOutEngine, call_each
from littlehorse._server.cluster.transfer.remote_views import (
    FLUSH_ALL_TIMEOUT_MS,
    NEW_REPLICA_SECONDS,
    READ_AHEAD_MIN,
    Entries,
    RangeRead,
    RemoteView,
    StoreEngine,
    entries_of,
    remaining_ms,
)
from littlehorse._server.internal.server_calls_pb2 import (
    CloseViewRequest,
    CloseViewResponse,
    OpenViewsRequest,
    OpenViewsResponse,
    ReadViewsRequest,
    ReadViewsResponse,
)
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard.scan import View

OPEN_TIMEOUT_MS = 2 * FLUSH_ALL_TIMEOUT_MS
"""A shard that takes longer may have another leader by then."""
PREFETCH_BYTES_MAX = 32 << 20
"""Memory of one reader for results that it has not requested yet. Beyond it, each view is read on demand."""
RESULT_BYTES = 100
"""What such a result takes besides its entries."""
READS_REMEMBERED = 4096
"""A search without the name of a WfSpec reads eight ranges for each one before it turns to the next shard."""
READS_PER_CALL = 256


class ViewSetEngine(StoreEngine, FanOutEngine, Protocol):
    """Methods of `littlehorse._core.Engine` for views of many shards."""

    def group_statuses(self, /) -> list[GroupStatus]: ...


class ViewSets:
    """Implements `littlehorse._server.data_services.ViewSetOpener`."""

    def __init__(self, stores: ShardStores, engine: ViewSetEngine) -> None:
        self._stores = stores
        self._engine = engine

    @contextlib.contextmanager
    def __call__(self, shards: Sequence[int], until: float, *, is_flushed: bool) -> Iterator[Mapping[int, View]]:
        """Opens views of those shards that can be read at once. Raises RpcError."""
        ages = {shard: age for shard in shards if (age := self._stores.age(shard)) is not None}
        behind = [shard for shard, age in ages.items() if is_flushed or age < NEW_REPLICA_SECONDS]
        failed = set(behind).difference(self._engine.flush_all(behind, FLUSH_ALL_TIMEOUT_MS) if behind else ())
        with contextlib.ExitStack() as stack:
            views: dict[int, View] = {}
            for shard in ages.keys() - failed:
                if (view := stack.enter_context(self._stores.view(shard, until))) is not None:
                    views[shard] = view
            if remote := set(shards) - ages.keys():
                others = stack.enter_context(contextlib.closing(RemoteViewSet(self._engine, until)))
                views |= others.open(remote)
            yield views


class RemoteViewSet:
    """The views of one reader on other servers. For use by one thread.

    Searches read the same ranges in one shard after the other. So when a second view is asked for a range, all views
    read it, together with the ranges that the first view has read since.
    """

    def __init__(self, engine: ViewSetEngine, until: float) -> None:
        self._engine = engine
        self._until = until
        self._views: dict[int, dict[int, _SetView]] = {}
        """By server, and by their number there."""
        self._first_readers: dict[RangeRead, _SetView] = {}
        self._prefetched: set[RangeRead] = set()
        self._bytes_left = PREFETCH_BYTES_MAX

    def open(self, shards: set[int]) -> dict[int, View]:
        """Opens views on the leaders of these shards; returns them by shard."""
        requests = defaultdict[int, OpenViewsRequest](lambda: OpenViewsRequest(timeout_ms=remaining_ms(self._until)))
        for group in self._engine.group_statuses():
            if group.leader and group.shard in shards:
                requests[group.leader].shards.append(group.shard)
        opened: dict[int, View] = {}
        for server, response in call_each(self._engine, requests, OpenViewsResponse, OPEN_TIMEOUT_MS).items():
            for shard, number in response.views.items():
                view = _SetView(self, self._engine, server, number, self._until)
                opened[shard] = self._views.setdefault(server, {})[number] = view
        return opened

    def close(self) -> None:
        """Closes all views without waiting for that: they end by themselves, too."""
        requests = {}
        for server, (first, *others) in self._views.items():
            requests[server] = CloseViewRequest(view=first, others=others)
        call_each(self._engine, requests, CloseViewResponse, 0)
        self._views.clear()
        self._first_readers.clear()

    def on_miss(self, view: _SetView, read: RangeRead) -> None:
        """Records that a view lacks the result of a read, and prefetches it if another view has needed it, too."""
        if read in self._prefetched or self._bytes_left <= 0:
            return
        first_reader = self._first_readers.setdefault(read, view)
        if first_reader is not view:
            later = itertools.dropwhile(lambda item: item[0] != read, self._first_readers.items())
            reads = (other for other, reader in later if reader is first_reader)
            self._prefetch(list(itertools.islice(reads, READS_PER_CALL)))
        elif len(self._first_readers) > READS_REMEMBERED:
            del self._first_readers[next(iter(self._first_readers))]

    def _prefetch(self, reads: list[RangeRead]) -> None:
        self._prefetched.update(reads)
        for read in reads:
            del self._first_readers[read]
        encoded, bytes_max = [read.to_request(0) for read in reads], self._bytes_left // len(self._views)
        requests = {
            server: ReadViewsRequest(views=views, reads=encoded, bytes_max=bytes_max)
            for server, views in self._views.items()
        }
        for server, response in call_each(self._engine, requests, ReadViewsResponse, remaining_ms(self._until)).items():
            self._bytes_left -= response.ByteSize() + RESULT_BYTES * len(response.results)
            asked = itertools.product(self._views[server].values(), reads)
            for (view, read), result in zip(asked, response.results, strict=False):
                view.results[read] = entries_of(result)


class _SetView(RemoteView):
    """A view of a `RemoteViewSet`."""

    def __init__(self, views: RemoteViewSet, engine: ViewSetEngine, server: int, number: int, until: float) -> None:
        super().__init__(engine, server, number, until)
        self._set = views
        self.results: dict[RangeRead, Entries] = {}

    def _read(self, read: RangeRead) -> Entries:
        if time.monotonic() > self._until:
            raise TimeoutError
        # Only the first page of a scan is prefetched: further pages begin at a key that is particular to this shard.
        if read not in self.results and read.limit <= READ_AHEAD_MIN:
            self._set.on_miss(self, read)
        found = self.results.get(read)
        return super()._read(read) if found is None else found
