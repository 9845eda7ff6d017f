"""An archive has no gap at a split, lists all its parts, and keeps no log from before its oldest copy."""

from __future__ import annotations

import contextlib
import json
import shutil
import time
from pathlib import Path

import pytest

from littlehorse._server.backup.archive_directory import parts_of
from littlehorse._server.backup.restore.single import restore
from littlehorse._server.storage.data_copy import open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.tree_keys import TREES, TREES_END, tree_id, tree_of
from tests.faults.backups import run_lh
from tests.server.archive.ledger import SECONDS, Ledger, Servers, stored
from tests.server.archive.moments import archived_until
from tests.support.driver import eventually

MOMENTS = 6


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_every_moment_of_a_split_is_restored(tmp_path: Path) -> None:
    """Each moment has the runs that were acknowledged before it, once, and none that was requested later."""
    archive, moments = tmp_path / "archive", []
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger:
        server = servers.start("first", "--shards", "1")
        ledger.connect(server)
        ledger.deploy()
        run_lh("backups", "create", archive, "--follow", address=server.address)

        def note_moment() -> None:
            ledger.start(*(f"order-{len(ledger.started) + number}" for number in range(4)))
            moment_ms = _now_ms()
            moments.append((moment_ms, set(ledger.started)))
            eventually(lambda: _now_ms() > moment_ms + 1, "the next run is later")

        note_moment()
        run_lh("cluster", "split", "0", address=server.address)
        # The new shard gets runs long before its store is copied.
        eventually(lambda: "slots to shard 1" in server.log(), "runs move", SECONDS)
        for _ in range(MOMENTS - 1):
            note_moment()
        archived_until(server.address, _now_ms())
    [part] = parts_of(archive)
    assert sum(copy.is_full for copy in part.manifest.copies) == 1
    for number, (moment_ms, expected) in enumerate(moments):
        restore(archive, tmp_path / "restored", moment_ms)
        assert stored(tmp_path / "restored") == ({0, 1} if number else {0})
        found = _runs(tmp_path / "restored")
        # Runs that are moving are in both shards for a moment.
        assert set().union(*found) == expected
        shutil.rmtree(tmp_path / "restored")
    assert all(found)


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_old_entries_are_not_kept_and_earlier_parts_are_listed(tmp_path: Path) -> None:
    """The log of a quiet server reaches far back. An archive with --keep has it only from its copy of the stores on."""
    archive = tmp_path / "archive"
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger:
        server = servers.start("first", "--shards", "1")
        ledger.connect(server)
        ledger.deploy()
        ledger.start("long-ago")
        assert _log_has(server.data_dir, b"long-ago")
        run_lh("backups", "create", archive, "--follow", "--keep", "1h", address=server.address)
        ledger.start("recently")
        moment_ms = _now_ms()
        first_part = archived_until(server.address, moment_ms)
        assert _log_has(archive, b"recently")
        assert not _log_has(archive, b"long-ago")

        server.terminate()
        (server.data_dir / "archive.json").unlink()
        server.start()

        def two_parts() -> list[dict[str, str]] | None:
            parts = json.loads(run_lh("backups", "create", "--output", "json", address=server.address)).get(
                "servers", []
            )
            return parts if len(parts) == 2 and all(int(part["firstMs"]) for part in parts) else None

        earlier, current = eventually(two_parts, "both parts are listed", SECONDS)
        assert int(earlier["firstMs"]) == first_part[0] < moment_ms <= int(earlier["lastMs"]) < int(current["firstMs"])
    restore(archive, tmp_path / "restored", moment_ms)
    assert _runs(tmp_path / "restored") == [{"long-ago", "recently"}]


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _log_has(folder: Path, text: bytes) -> bool:
    return any(text in segment.read_bytes() for segment in folder.rglob("log-*.seg"))


def _runs(data_dir: Path) -> list[set[str]]:
    """Returns the runs of each shard."""
    with open_stores(DataDir(data_dir, len(stored(data_dir)))) as stores:
        trees = [{tree_id(tree_of(key))[1] for key, _ in it.entries(TREES, TREES_END)} for it in stores[:-1] if it]
    return [{root for root in roots if "/" not in root} for roots in trees]
