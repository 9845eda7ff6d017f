"""Opens the stores of all run shards at one state, in which each tree is in exactly one of them."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Protocol

from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.storage.stored_state import moved_until
from littlehorse.shard.scan import View

SEARCH_SECONDS = 60
"""The same as the frontend's deadline for a response."""


class ViewOpener(Protocol):
    """Opens a view of a shard, after a flush if wanted."""

    def __call__(self, shard: int, *, is_flushed: bool) -> View: ...


@contextlib.contextmanager
def open_stores(services: DataServices, *, is_exact: bool, without: Collection[int] = ()) -> Iterator[dict[int, View]]:
    """Opens the stores of all run shards, except those in `without`, at their present state.

    With `is_exact`, they are flushed first. Otherwise acknowledged writes of about the last second may be missing (two
    on a busy follower), and the shards have no work, however many readers there are.

    Raises DEADLINE_EXCEEDED if reading takes longer than SEARCH_SECONDS, when the client no longer waits for the
    response, and UNAVAILABLE if the server stops or a shard has stopped. The error names the shards that are missing.
    """
    until = time.monotonic() + SEARCH_SECONDS
    with contextlib.ExitStack() as stack:

        def open_view(shard: int, *, is_flushed: bool) -> View:
            try:
                if is_flushed:
                    services.engine.flush(shard)
                return stack.enter_context(services.stores[shard].view(until))
            except RpcError as error:
                raise RpcError(error.code, f"Shard {shard} cannot be read: {error.message}", error.may_retry) from error

        try:
            while True:
                opened = len(services.stores)
                before = services.definitions.get(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
                # Shards that are not in the table yet have no runs, and perhaps no leader.
                table = SlotTable.FromString(before.value) if before else SlotTable(shards=opened)
                if table.shards > len(services.stores):
                    raise RpcError(Code.UNAVAILABLE, "This server lacks the newest shards: ask another one.")
                shards = [shard for shard in range(table.shards) if shard not in without]
                _require_readable(services, shards, is_exact=is_exact)
                at_once = stack.enter_context(services.open_views(shards, until, is_flushed=is_exact))
                views = {shard: at_once.get(shard) or open_view(shard, is_flushed=is_exact) for shard in shards}
                if before is None:
                    if opened == len(services.stores):
                        break
                    continue
                is_current = partial(_has_table, services, before.version)
                if _align(views, table, open_view, is_current) and is_current():
                    break
                # Another part of the slots has begun to move, or has arrived, between the views.
            yield views
        except TimeoutError as error:
            if time.monotonic() <= until:
                raise RpcError(Code.UNAVAILABLE, "the server is stopping") from error
            text = f"The search took longer than {SEARCH_SECONDS} s: narrow it by time, status or a searchable value"
            raise RpcError(Code.DEADLINE_EXCEEDED, text) from error


def _require_readable(services: DataServices, shards: Collection[int], *, is_exact: bool) -> None:
    """Raises UNAVAILABLE for stopped shards: responses of the contract cannot say that they are partial.

    A replica on this server needs its leader only for a flush.
    """
    stopped = [shard for shard in services.stopped_shards(only_remote=not is_exact) if shard in shards]
    refuse_if_stopped(stopped, "The result would be incomplete")


def refuse_if_stopped(stopped: Sequence[int], consequence: str) -> None:
    """Raises UNAVAILABLE if there are stopped shards, with their numbers and what follows from that."""
    if stopped:
        subject = f"shard {stopped[0]} has" if len(stopped) == 1 else f"shards {', '.join(map(str, stopped))} have"
        reason = f"{consequence}, because {subject} no majority of servers"
        raise RpcError(Code.UNAVAILABLE, f"{reason}: `lh cluster status` shows which servers to start.")


def _has_table(services: DataServices, version: int) -> bool:
    stored = services.definitions.get(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
    return stored is not None and stored.version == version


def _align(views: dict[int, View], table: SlotTable, open_view: ViewOpener, is_current: Callable[[], bool]) -> bool:
    """Opens both shards of a move again until the same trees have left the source and arrived at the target.

    Returns False if the table has changed: a shard that takes part in the next move has forgotten this move.
    """
    move = table.move
    while table.HasField("move") and move.source in views and move.target in views:
        left, arrived = (moved_until(views[shard], move) for shard in (move.source, move.target))
        if left == arrived:
            break
        if not is_current():
            return False
        late = move.source if left < arrived else move.target
        views[late] = open_view(late, is_flushed=True)
    return True
