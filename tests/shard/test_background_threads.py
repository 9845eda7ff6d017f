"""The threads that flush and compact all stores grow with the server."""

import shutil
import sys
from collections import Counter
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from littlehorse._server.jobs.reclaimed_space import reserve_space
from littlehorse.shard.store_options import set_compaction_threads
from tests.support.driver import ServerProcess, eventually
from tests.support.patches import patch_in_this_thread

MIB = 1 << 20
COMPACTION = "rocksdb:low"
FLUSH = "rocksdb:high"
pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads the names of threads from /proc")


def threads_of(process: int | str) -> Counter[str]:
    """Counts the threads of a process by their names."""
    names: Counter[str] = Counter()
    for thread in Path(f"/proc/{process}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            names[(thread / "comm").read_text().strip()] += 1
    return names


@pytest.mark.parametrize(
    ("threads", "memory", "expected"), [(1, "1GiB", 1), (5, "12GiB", 3), (8, "512MiB", 2), (8, "64MiB", 1)]
)
def test_a_server_sizes_both_pools(tmp_path: Path, threads: int, memory: str, expected: int) -> None:
    """08/E-5051: by its engine's threads, as far as its memory allows."""
    server = ServerProcess(tmp_path / "data", "--shards", "2", "--threads", str(threads), "--memory-limit", memory)
    server.start()
    try:
        assert threads_of(server.process.pid)[FLUSH] == expected
        eventually(lambda: threads_of(server.process.pid)[COMPACTION] == expected, "the compaction threads run")
    finally:
        server.kill()


def test_stores_compact_one_at_a_time_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """08/E-5052: the three largest compactions need 900 MiB, but the reserve stays that of the largest."""
    sizes_mib = [100, 400, 200, 300]
    stores = [Mock(path=tmp_path / str(size), compaction_bytes=Mock(return_value=size * MIB)) for size in sizes_mib]
    engine = Mock()
    disk = SimpleNamespace()
    patch_in_this_thread(monkeypatch, shutil, "disk_usage", lambda _: disk)
    try:
        for spare_mib, expected in [(901, 3), (899, 1), (901, 3)]:
            disk.free = (1024 + spare_mib) * MIB
            reserve_space(engine, stores, compaction_threads=3)
            eventually(lambda count=expected: threads_of("self")[COMPACTION] == count, f"{expected} threads compact")
            engine.reserve_for_compaction.assert_called_with(400 * MIB)
    finally:
        set_compaction_threads(1)
