"""Tests that readers of all shards see each tree once while it moves, and name the shards that they lack."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace

import pytest

from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.record_pb2 import AppliedRecord, SlotMove, SlotTable, TreeMove
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.storage.stored_state import KEY
from littlehorse.model import SearchTaskRunRequest, TaskRunIdList
from littlehorse.shard.scan import FORMAT
from tests.server.fakes import FakeServer

MOVE = SlotMove(number=7, source=0, target=1, slots=[3])


class MovingTrees:
    """Moves a record from shard 0 to shard 1 between two flushes, as the slot mover does."""

    def __init__(self, server: FakeServer, steps: list[tuple[int, bytes]]) -> None:
        self._server = server
        self._steps: Iterator[tuple[int, bytes]] = iter(steps)
        server.engine.put(self._key(), SlotTable(shards=3, move=MOVE).SerializeToString())

    def _key(self) -> bytes:
        return self._server.services.definitions.key(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")

    def flush(self, shard: int) -> None:
        """Executes the next step: a shard has moved the trees before a key."""
        for moved, until in self._steps:
            entries = self._server.stores[moved].entries
            progress = TreeMove(number=MOVE.number, moved_until=until)
            entries[KEY] = FORMAT + AppliedRecord(tree_move=progress).SerializeToString()
            if until and moved == MOVE.target:
                entries[b"run"] = until
            elif until:
                entries.pop(b"run", None)
            break


@pytest.mark.parametrize(
    "steps",
    [
        [(1, b"Tb"), (0, b"Tb")],
        [(0, b""), (1, b"Tb"), (0, b"Tb")],
        [(0, b""), (0, b""), (1, b"Tb"), (0, b"Tb"), (1, b"Tc"), (0, b"Tc")],
    ],
)
@pytest.mark.parametrize("is_exact", [True, False])
def test_a_moving_tree_is_in_one_view(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch, steps: list[tuple[int, bytes]], *, is_exact: bool
) -> None:
    """07/S-9: whatever happens between the views of two shards, exactly one of them has the record."""
    server.stores[0].entries[b"run"] = b"at first"
    moving = MovingTrees(server, steps)
    monkeypatch.setattr(server.engine, "flush", moving.flush)
    with ExitStack() as stack:
        for _ in steps:
            views = stack.enter_context(open_stores(server.services, is_exact=is_exact))
            assert [view.get(b"run") is not None for view in views.values()].count(True) == 1
            moving.flush(0)


def test_a_reader_follows_a_move_that_has_ended(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """The source takes part in the next move already, so the two shards never agree about the former one."""
    moving = MovingTrees(server, [(1, b"U")])
    flushes = iter(range(20))

    def flush(shard: int) -> None:
        moving.flush(shard)
        if next(flushes) == 0:
            following = SlotMove(number=MOVE.number + 1, source=0, target=2, slots=[5])
            server.engine.put(moving._key(), SlotTable(shards=3, move=following).SerializeToString())

    monkeypatch.setattr(server.engine, "flush", flush)
    with open_stores(server.services, is_exact=True) as views:
        assert views[1].get(b"run") == b"U"


def test_a_server_without_the_newest_shard_does_not_search(server: FakeServer) -> None:
    """It would miss the runs that have moved there."""
    key = server.services.definitions.key(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
    server.engine.put(key, SlotTable(shards=len(server.stores) + 1).SerializeToString())
    with pytest.raises(RpcError, match="lacks the newest shards"), open_stores(server.services, is_exact=True):
        pytest.fail("the stores were opened")


@pytest.mark.parametrize(("stopped", "named"), [([1], "shard 1 has no majority"), ([0, 2], "shards 0, 2 have no")])
def test_a_search_names_the_stopped_shards(server: FakeServer, stopped: list[int], named: str) -> None:
    """07/S-9: it returns no partial result, and waits for no flush."""
    server.rpcs.serve(replace(server.services, stopped_shards=lambda **_: stopped))
    with pytest.raises(RpcError, match=named) as error:
        server.call("SearchTaskRun", SearchTaskRunRequest(task_def_name="charge"), TaskRunIdList)
    assert (error.value.code, server.engine.flushed) == (Code.UNAVAILABLE, [])


def test_readers_that_need_no_stopped_leader_continue(server: FakeServer) -> None:
    """Shards 1 and 2 have stopped, and this server has a replica of shard 1."""
    services = replace(server.services, stopped_shards=lambda only_remote=False: [2] if only_remote else [1, 2])
    with open_stores(services, is_exact=False, without=[2]) as views:
        assert list(views) == [0, 1]
    with open_stores(services, is_exact=True, without=[1, 2]) as views:
        assert list(views) == [0]
    with pytest.raises(RpcError, match="shard 2 has no majority"), open_stores(services, is_exact=False):
        pytest.fail("the stores were opened")


def test_a_shard_that_fails_during_a_search_is_named(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """The status stays the same, so that clients retry as before."""

    def flush(shard: int) -> None:
        if shard == 1:
            raise RpcError(Code.RESOURCE_EXHAUSTED, "no leader", may_retry=True)

    monkeypatch.setattr(server.engine, "flush", flush)
    with pytest.raises(RpcError) as error, open_stores(server.services, is_exact=True):
        pytest.fail("the stores were opened")
    assert error.value.message == "Shard 1 cannot be read: no leader"
    assert (error.value.code, error.value.may_retry) == (Code.RESOURCE_EXHAUSTED, True)
