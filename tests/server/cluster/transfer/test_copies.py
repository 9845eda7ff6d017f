"""Tests data copies between members of a cluster: one at a time per provider, and with growing delays after
failures."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import nullcontext
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.resync import BACKOFF_RESET_SECONDS, PAUSE_SECONDS, PAUSE_SECONDS_MAX, Resync
from littlehorse._server.cluster.transfer.copy_provider import IDLE_SECONDS, CopyInProgress, CopyProvider
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_dir import DataDir
from tests.support.patches import patch_in_this_thread

Clock = Callable[[float], None]


@pytest.fixture
def move(monkeypatch: pytest.MonkeyPatch) -> Clock:
    """Advances the monotonic clock by some seconds."""
    now = [1000.0]
    patch_in_this_thread(monkeypatch, time, "monotonic", lambda: now[0])

    def advance(seconds: float) -> None:
        now[0] += seconds

    return advance


class OneTable:
    """A store with one file."""

    def checkpoint(self, path: Path) -> None:
        """Writes the file to the checkpoint."""
        path.mkdir()
        (path / "1.sst").write_bytes(b"table")

    def verify_checkpoint_file(self, path: Path) -> None:
        """The file is sound."""

    def has_copied_erased_data(self) -> bool:
        return False


def copy_provider(path: Path, *, lacks: bool = False) -> CopyProvider:
    """Returns the provider of a server with one run shard."""
    group = GroupStatus(METADATA_SHARD, 1, 1, frozenset({1, 2, 3}), frozenset(), False, 9, 9, needs_data_copy=lacks)
    engine: Any = SimpleNamespace(group_statuses=lambda: [group], applied_erasures=lambda: 0)
    stores: Any = [OneTable(), OneTable()]
    return CopyProvider(DataDir(path, 1), engine, lambda: nullcontext(stores))


def test_one_server_gets_a_copy_at_a_time(tmp_path: Path, move: Clock) -> None:
    """The next server is served when the copy for the first one is complete, or no longer requested."""
    provider = copy_provider(tmp_path)
    assert provider.prepare(2, with_log=False) == {"shards/0.remote": 0, "meta/1.sst": 5}
    move(IDLE_SECONDS - 1)
    assert provider.read_chunk(2, "meta/1.sst", 0)
    move(IDLE_SECONDS - 1)
    with pytest.raises(CopyInProgress, match="to server 2"):
        provider.prepare(3, with_log=False)
    provider.delete(2)
    provider.prepare(3, with_log=False)
    assert not (tmp_path / "copies/2").exists()
    move(IDLE_SECONDS)
    provider.prepare(2, with_log=False)
    assert not (tmp_path / "copies/3").exists()
    provider.delete_if_idle()
    assert (tmp_path / "copies/2").exists()
    move(IDLE_SECONDS)
    provider.delete_if_idle()
    assert not (tmp_path / "copies/2").exists(), "it would keep old tables on the disk"


def test_no_copy_from_a_server_that_lacks_entries(tmp_path: Path) -> None:
    """The other server would lack the same entries."""
    with pytest.raises(CopyError, match="lacks entries of shard metadata"):
        copy_provider(tmp_path, lacks=True).prepare(2, with_log=False)


def test_the_delay_between_attempts_grows(tmp_path: Path, move: Clock) -> None:
    """The delay between attempts doubles, and the problem is reported; after a long time without one it is reset."""
    group = GroupStatus(0, 1, 1, frozenset({1, 2}), frozenset(), False, 9, 9, needs_data_copy=True)
    cluster: Any = SimpleNamespace(this=SimpleNamespace(number=2), groups=lambda: [group], known_servers=dict)
    resync = Resync(tmp_path)
    attempts = []
    for second in range(2000):
        before = resync._thread
        resync.start(cluster, lambda: pytest.fail("there is no copy"))
        if resync._thread is not before:
            assert resync._thread is not None
            resync._thread.join()
            attempts.append(second)
        move(1)
    assert [later - earlier for earlier, later in pairwise(attempts)] == [
        PAUSE_SECONDS, 20, 40, 80, 160, 320, PAUSE_SECONDS_MAX, PAUSE_SECONDS_MAX,
    ]  # fmt: skip
    assert resync.problems[0].endswith("No other server is known")
    move(BACKOFF_RESET_SECONDS)
    resync.start(cluster, lambda: None)
    assert resync._delay == PAUSE_SECONDS
    resync.cancel()
    assert not resync.is_due
