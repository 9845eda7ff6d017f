"""A backup and a copy for the archive take turns."""

from __future__ import annotations

import contextlib
import queue
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from unittest.mock import Mock

import pytest

from littlehorse._server.backup.backup_runner import BackupRunner
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_dir import DataDir

SECONDS = 60


def test_one_backup_waits_for_the_archive(tmp_path: Path) -> None:
    """Of two backups that are requested while the archive copies, one is refused, and the other begins afterwards."""
    begun: queue.Queue[None] = queue.Queue()
    may_end = threading.Event()

    @contextlib.contextmanager
    def stores(_check_cancelled: Callable[[], None]) -> Iterator[list[None]]:
        begun.put(None)
        may_end.wait(SECONDS)
        raise CopyError("It had its turn.")
        yield []

    runner = BackupRunner(DataDir(tmp_path / "data", 1), Mock(), stores, lambda: 1)
    with ThreadPoolExecutor(3) as pool:
        pool.submit(runner.create, tmp_path / "archive", stores)
        begun.get(timeout=SECONDS)
        backups = as_completed([pool.submit(runner.create, tmp_path / name) for name in "ab"], SECONDS)
        with pytest.raises(CopyError, match="already making a backup"):
            next(backups).result()
        assert begun.empty()
        may_end.set()
        with pytest.raises(CopyError, match="had its turn"):
            next(backups).result()
