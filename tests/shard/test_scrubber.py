"""Tests the daily scrub of all tables: it continues after errors, and takes a bounded share of a processor."""

from __future__ import annotations

import itertools
import threading
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from littlehorse.shard import scrubber
from littlehorse.shard.scrubber import INTERVAL_SECONDS, PAUSE_SECONDS, SLICE_BYTES, StoreScrubber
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
    watch = StoreScrubber(disks)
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
        """Returns at once. The event is set after the first pass."""
        self.timeouts.append(timeout)
        if timeout == INTERVAL_SECONDS:
            self.set()
        return self.is_set()


@pytest.mark.parametrize(
    ("uptime", "read_seconds", "pauses"),
    [(11, 0.0003, [PAUSE_SECONDS] * 3), (11, 0.009, [PAUSE_SECONDS, 0.9, 0.9]), (9, 0.001, [0, 0.003, 0.003])],
)
def test_the_pause_grows_with_the_cost_of_a_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, uptime: float, read_seconds: float, pauses: list[float]
) -> None:
    """03/E-1491: a read of large values costs many times as much as a usual one. A new process pauses less."""
    store = Store(tmp_path / "store", StoreMemory.share(0, 1))
    batch = store.new_batch()
    for key in (b"a", b"b", b"c"):
        batch.put(key, bytes(SLICE_BYTES))
    store.write(batch)
    watch, event = StoreScrubber([store]), RecordingEvent()
    monotonic, thread_time = itertools.chain([0], itertools.repeat(uptime)), itertools.count(step=read_seconds)
    monkeypatch.setattr(watch, "_stopping", event)
    monkeypatch.setattr(scrubber, "time", Mock(monotonic=monotonic.__next__, thread_time=thread_time.__next__))
    watch.start()
    eventually(event.is_set, "the pass ends")
    watch.stop()
    store.close()
    assert event.timeouts == pytest.approx([0, *pauses, INTERVAL_SECONDS])
