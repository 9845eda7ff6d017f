"""Writes of metadata while a run shard has stopped, so that the engine never confirms their delivery."""

from __future__ import annotations

import pytest

from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.errors import Code, RpcError
from tests.server.fakes import TENANT, FakeServer


def put(server: FakeServer, monkeypatch: pytest.MonkeyPatch, kind: Kind, lost_attempts: int) -> bool:
    """Writes an entry. Each attempt times out; the first `lost_attempts` have no effect."""
    engine, definitions = server.services.engine, server.services.definitions
    write, attempts = engine.meta_write, []

    def time_out(expects: list[tuple[bytes, int]], writes: list[tuple[bytes, bytes | None]], timeout_ms: int) -> bool:
        attempts.append(timeout_ms)
        if len(attempts) > lost_attempts:
            write(expects, writes, timeout_ms)
        raise RpcError(Code.DEADLINE_EXCEEDED, "too late")

    monkeypatch.setattr(engine, "meta_write", time_out)
    change = MetadataChange(True)
    change.put(definitions.key(kind, TENANT, "shop"), b"{}", None)
    return (definitions.change if kind is Kind.TASK_DEF else definitions.change_unread)(lambda: change)


@pytest.mark.parametrize("kind", [Kind.WEBHOOK, Kind.NOTIFICATION_CHANNEL])
@pytest.mark.parametrize("lost_attempts", [0, 2])
def test_a_receiver_is_stored(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch, kind: Kind, lost_attempts: int
) -> None:
    """No run shard reads it."""
    assert put(server, monkeypatch, kind, lost_attempts)
    assert server.services.definitions.get(kind, TENANT, "shop") is not None


@pytest.mark.parametrize(("kind", "lost_attempts"), [(Kind.TASK_DEF, 0), (Kind.WEBHOOK, 99)])
def test_other_writes_are_not_acknowledged(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch, kind: Kind, lost_attempts: int
) -> None:
    """02/G-6: neither a definition that shards need, nor a write that is not stored."""
    with pytest.raises(RpcError, match="too late"):
        put(server, monkeypatch, kind, lost_attempts)
