"""Tests the daily scrub of all tables: it continues after errors, and takes a bounded share of a processor."""

from __future__ import annotations

import itertools
import threading
import time
from pathlib import Path
from typing import Any

import pytest

from littlehorse.shard import scrubber
from littlehorse.shard.scrubber import PAUSE_SECONDS, SLICE_BYTES, StoreScrubber
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_errors import StoreUnavailable
from tests.support.driver import eventually


class FailingStore:
    """A store whose reads fail with a given error."""

    def __init__(self, error: OSError | None) -> None:
        self.error = error
        self.looks = 0

    def verify(self, _start: bytes, _limit_bytes: int) -> None:
        """Reads the whole store in one call."""
        self.looks += 1
        if self.error is not None:
            raise self.error


def test_errors_do_not_stop_the_scrubber(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """All stores are read again in the next pass, whatever the error."""
    for name in ("PAUSE_SECONDS", "INTERVAL_SECONDS"):
        monkeypatch.setattr(scrubber, name, 0.001)
    disks: list[Any] = [
        FailingStore(OSError("too many open files")),
        FailingStore(StoreUnavailable("it is damaged")),
        FailingStore(None),
    ]
    watch = StoreScrubber(disks, first_delay_seconds=0)
    watch.start()
    eventually(lambda: all(disk.looks > 1 for disk in disks), "all of them are read on the second day")
    watch.stop()
    assert "too many open files; its tables will be checked again tomorrow" in caplog.text
    assert "it is damaged" in caplog.text


class RecordingEvent(threading.Event):
    """An event that records the timeout of each wait, and does not wait."""

    def __init__(self) -> None:
        super().__init__()
        self.timeouts: list[float | None] = []

    def wait(self, timeout: float | None = None) -> bool:
        """Returns at once that the event is not set."""
        self.timeouts.append(timeout)
        return False


@pytest.mark.parametrize(("read_seconds", "pause_seconds"), [(0.0003, PAUSE_SECONDS), (0.009, 0.9)])
def test_the_pause_grows_with_the_cost_of_a_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, read_seconds: float, pause_seconds: float
) -> None:
    """A read of large values costs many times as much as a usual one."""
    store = Store(tmp_path / "store", StoreMemory.share(0, 1))
    batch = store.new_batch()
    for key in (b"a", b"b", b"c"):
        batch.put(key, bytes(SLICE_BYTES))
    store.write(batch)
    scrubber, event = StoreScrubber([store]), RecordingEvent()
    monkeypatch.setattr(scrubber, "_stopping", event)
    monkeypatch.setattr(time, "thread_time", itertools.count(step=read_seconds).__next__)
    scrubber._read(store)
    store.close()
    assert event.timeouts == pytest.approx([PAUSE_SECONDS, pause_seconds, pause_seconds])
