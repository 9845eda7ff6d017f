"""Tests that the metrics of a running engine are always complete."""

from __future__ import annotations

import threading
from pathlib import Path

from littlehorse._server.server import Server
from littlehorse._server.settings.config import from_arguments

READINGS = 3_000


def test_no_metric_is_missing_while_other_threads_use_the_engine(tmp_path: Path) -> None:
    """A counter that disappears for a moment is counted twice, and other servers would seem not to respond."""
    server = Server(from_arguments(["--data-dir", str(tmp_path), "--listen", "127.0.0.1:0", "--shards", "1"], "test"))
    server.start()
    engine, is_done = server._engine, threading.Event()

    def use_engine() -> None:
        while not is_done.is_set():
            engine.leader(0)

    users = [threading.Thread(target=use_engine) for _ in range(3)]
    try:
        for user in users:
            user.start()
        complete = sum(any(name == "lh_removed" for name, *_ in engine.metrics()) for _ in range(READINGS))
    finally:
        is_done.set()
        for user in users:
            user.join()
        assert server.stop() is None
    assert complete == READINGS
