"""The daily read of all tables takes a bounded share of a processor. tests/faults/ shows that it finds damage."""

import itertools
import threading
import time
from pathlib import Path

import pytest

from littlehorse.shard.scrubber import PAUSE_SECONDS, SLICE_BYTES, StoreScrubber
from littlehorse.shard.store import Store, StoreMemory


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
