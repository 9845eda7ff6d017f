"""Which servers write a backup, and how their procedures end."""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from littlehorse._server.backup.conversations import Caller, Conversations
from littlehorse._server.backup.restore.sources import log_extent
from littlehorse._server.backup.shard_backup import ATTEMPTS, ShardBackups, choose_writers
from littlehorse._server.cluster.membership.server_calls import ServerCalls
from littlehorse._server.errors import Code, CopyError, RpcError


class Network:
    """Connects the conversations of servers 1 and 2. Other servers have an older release."""

    def __init__(self) -> None:
        self._calls = {server: ServerCalls() for server in (1, 2, 3)}
        self.loses_responses = 0
        self.first, self.second = (Conversations(self, self._calls[it], it, lambda: None) for it in (1, 2))

    def call_server(self, server: int, rpc: str, request: bytes, _timeout_ms: int, /) -> bytes:
        """See `littlehorse._core.Engine`."""
        response = self._calls[server].handle(rpc, request)
        if self.loses_responses:
            self.loses_responses -= 1
            raise RpcError(Code.UNAVAILABLE, "The connection has broken.")
        return response


def test_a_message_arrives_once_and_a_procedure_ends_with_its_caller() -> None:
    """The caller continues only after the procedure has cleaned up."""
    network, seen = Network(), []

    def double(message: Any, caller: Caller) -> None:
        try:
            while True:
                seen.append(message)
                message = caller.exchange(2 * message)
        finally:
            seen.append("end")

    network.second.offer("double", double)
    with network.first.open("double") as ask:
        for number in (1, 2):
            network.loses_responses = 2
            assert ask({2: number}) == {2: 2 * number}
    assert seen == [1, 2, "end"]


def test_an_error_names_its_server() -> None:
    """Errors of the disk are described as for a local copy."""
    network = Network()
    network.second.offer("write", Mock(side_effect=OSError(28, "No space left on device")))
    with pytest.raises(CopyError, match="Server 2: The disk is full"), network.first.open("write") as ask:
        ask({2: None})


def test_a_shard_keeps_its_writer() -> None:
    """Otherwise a backup in a bucket would upload it again."""
    offers = {server: range(20) for server in (1, 2, 3)}
    before, after = choose_writers(offers, 20), choose_writers({1: range(20), 2: range(20)}, 20)
    assert before is not None
    assert after is not None
    assert sorted(shard for shards in before.values() for shard in shards) == list(range(20))
    assert all(set(before[server]) <= set(after[server]) for server in after)
    assert choose_writers({1: [0], 2: [2]}, 3) is None


def test_the_called_server_writes_all_if_another_one_cannot(tmp_path: Path) -> None:
    """Only a server with an older release has the shard. Nothing of the attempt stays."""
    stores, cluster, runner = Mock(), Mock(), Mock()
    stores.in_order.return_value = [None, Mock()]
    cluster.this.number, cluster.slot_table.return_value.shards = 1, 1
    cluster.responding_servers.return_value, cluster.groups.return_value = {3}, []
    ShardBackups(stores, Mock(), cluster, runner, Network().first).create(tmp_path / "backup")
    runner.create.assert_called_once_with(tmp_path / "backup")
    assert not list(tmp_path.iterdir())


def test_a_backup_that_a_move_overtakes_begins_again(tmp_path: Path) -> None:
    """Other errors end it at once, and so do moves without end."""
    stores, cluster, runner = Mock(), Mock(), Mock()
    stores.in_order.return_value, cluster.slot_table.return_value.shards = [Mock(), Mock()], 1
    backups = ShardBackups(stores, Mock(), cluster, runner, Network().first)
    moved = CopyError("Server 2: Shard 4 has moved to another server during the backup: repeat the backup.")
    runner.create.side_effect = runner.upload.side_effect = [moved, moved, 7]
    assert (backups.create(tmp_path), backups.upload("s3://bucket", 0)) == (7, 7)
    for error, attempts in ((CopyError("The disk is full."), 1), (moved, ATTEMPTS)):
        runner.create = Mock(side_effect=error)
        with pytest.raises(CopyError, match=str(error)):
            backups.create(tmp_path)
        assert runner.create.call_count == attempts


def log_record(checksum: int, previous: int) -> bytes:
    """Returns a header of 48 bytes and a payload of 5, padded to 8, as in rust/lh_core/src/shard/log/format.rs."""
    return struct.pack("<I4xII4xH26x8s", checksum, previous, 5, 1, b"entry")


@pytest.mark.parametrize(
    "rest",
    [b"", bytes(100), log_record(3, 2)[:20], log_record(3, 9)],
    ids=["a full segment", "unused space", "a part of a header", "a record of a recycled file"],
)
def test_the_log_of_a_backup_ends_with_its_last_record(tmp_path: Path, rest: bytes) -> None:
    """Segments without records may follow."""
    header = b"LHLOG\0\0\1".ljust(64, b"\0")
    used = header + log_record(1, 0) + log_record(2, 1)
    for number, content in ((6, header), (7, bytes(200)), (8, b"")):
        (tmp_path / f"log-{number:016}.seg").write_bytes(content)
    with pytest.raises(CopyError, match="has no log"):
        log_extent(tmp_path)
    for number, content in ((4, used), (5, used + rest)):
        (tmp_path / f"log-{number:016}.seg").write_bytes(content)
    assert log_extent(tmp_path) == (4, 5, len(used))
