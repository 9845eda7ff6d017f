"""Tests that a move of runs continues on a slow server, and after a failure."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._server.cluster.resharding import slot_mover
from littlehorse._server.cluster.resharding.slot_mover import RETRY_SECONDS, STEP_SECONDS, SlotMover
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.command_pb2 import Command
from littlehorse._server.internal.record_pb2 import SlotMove, SlotTable
from littlehorse.shard.scan import View
from tests.server.fakes import FakeServer


def test_a_move_ends_on_a_slow_server_after_a_failure(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each view takes longer than a whole step may. The first step fails while its part is frozen, and is repeated at
    once."""
    now, commands, failures = [0.0], list[str](), [RpcError(Code.UNAVAILABLE, "The shard has no leader.")]
    monkeypatch.setattr(slot_mover, "time", SimpleNamespace(monotonic=lambda: now[0], sleep=lambda _seconds: None))

    def await_delivery(_shard: int, _timeout_ms: int) -> None:
        if failures:
            raise failures.pop()

    @contextlib.contextmanager
    def slow_view(shard: int) -> Iterator[View]:
        now[0] += 2 * STEP_SECONDS
        with server.services.stores[shard].view(math.inf) as view:
            yield view

    def propose(_shard: int, command: Command) -> None:
        commands.append(command.WhichOneof("kind"))

    key = server.services.definitions.key(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
    move = SlotMove(number=7, source=0, target=1, slots=[3])
    server.engine.put(key, SlotTable(shards=len(server.stores), move=move).SerializeToString())
    cluster: Any = SimpleNamespace(await_delivery=await_delivery)
    engine: Any = SimpleNamespace(
        meta_write=lambda expects, writes, ms, _: server.engine.meta_write(expects, writes, ms)
    )
    mover = SlotMover(server.services, engine, cluster, 0, is_automatic=False)
    monkeypatch.setattr(mover, "_view", slow_view)
    monkeypatch.setattr(mover, "_propose", propose)
    assert [mover.step(), mover.step()] == [RETRY_SECONDS, 0.0]
    assert commands == ["freeze_trees", "freeze_trees", "import_trees", "release_trees"]
    stored = server.services.definitions.get(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
    assert stored is not None
    assert SlotTable.FromString(stored.value).move.is_switching
