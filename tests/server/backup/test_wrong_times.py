"""A restore says when the times in a log make its moment uncertain."""

import logging
from pathlib import Path

import pytest

from littlehorse._server import engine
from littlehorse._server.backup.restore.replay import Replay
from littlehorse._server.backup.restore.sources import Origin


@pytest.mark.parametrize(("is_passed", "effect"), [(True, "includes the entries"), (False, "it is too old")])
def test_a_set_back_is_reported_once_at_a_level_that_lh_shows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, is_passed: bool, effect: str
) -> None:
    """A cluster's restore applies the log of a shard several times."""
    monkeypatch.setattr(
        engine, "restore_until", lambda *_, **__: [(3, 1_800_003_600_000, 1_800_000_000_000, is_passed)]
    )
    replay = Replay(Origin("archive", bytes(16), bytes(16), 4, 1_800_000_060_000, {}), tmp_path)
    with caplog.at_level(logging.ERROR):
        for _ in range(2):
            replay.apply({}, replay.origin.until_ms)
    (message,) = caplog.messages
    assert "The times in the log of shard 3 go back from 2027-01-" in message
    assert effect in message
