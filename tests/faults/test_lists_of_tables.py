"""Damage at many positions in the lists of tables of stores (RocksDB's MANIFEST, which CURRENT names)."""

import os
import random
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from littlehorse._server.storage import orphan_tables
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.doctor import examine, problems
from tests.faults.data_dirs import DataDirs, flip, lengths, table_list, tables

POSITIONS = 4


def damage_positions(data_dir: Path) -> Iterator[tuple[Path, int]]:
    """Yields files with positions to damage: those whose damage RocksDB does not detect, and random ones."""
    chosen = random.Random(1)
    for store in (data_dir / "shards/0", data_dir / "meta"):
        listed, current = table_list(store), store / "CURRENT"
        size = listed.stat().st_size
        for position in chosen.sample(lengths(listed), POSITIONS) + chosen.sample(range(size), POSITIONS):
            yield listed, position
        for position in chosen.sample(range(current.stat().st_size), POSITIONS // 2):
            yield current, position


def test_damage_is_found_or_harmless(data_dirs: DataDirs, tmp_path: Path) -> None:
    """A store that seems to be empty or older does not match its log."""
    data_dir = tmp_path / "data"
    shutil.copytree(data_dirs["late"], data_dir)
    whole = examine(data_dir)
    assert not problems(whole)
    deceived = 0
    for path, position in list(damage_positions(data_dir)):
        flip(path, position)
        found = examine(data_dir)
        assert problems(found) or found == whole, f"{path} at {position}"
        deceived += any("older than its log" in problem for problem in problems(found))
        flip(path, position)
    assert deceived


def damage(data_dir: Path) -> None:
    """Inverts one bit of a list without changing the file's size and time."""
    path = table_list(data_dir / "shards/0")
    before = path.stat()
    flip(path, before.st_size // 2)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


CHANGES: dict[str, Callable[[Path], object]] = {
    "a list is damaged": damage,
    "another list counts": lambda data_dir: (data_dir / "meta/CURRENT").write_text("MANIFEST-000001\n"),
    "there is a table more": lambda data_dir: shutil.copy(tables(data_dir)[0], data_dir / "shards/0/999999.sst"),
    "a table is gone": lambda data_dir: tables(data_dir)[0].unlink(),
    "an older server was there": lambda data_dir: (data_dir / orphan_tables.TABLE_LIST_FILE).unlink(),
}


@pytest.mark.parametrize("change", CHANGES)
def test_stores_are_searched_only_after_a_change(
    data_dirs: DataDirs, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    """A search has to open all stores once more, which takes time. After a clean stop it is unnecessary."""
    data_dir = tmp_path / "data"
    shutil.copytree(data_dirs["late"], data_dir)

    class Searched(Exception):
        """Raised instead of the search."""

    def search(_: DataDir, *, in_place: bool) -> None:
        raise Searched

    monkeypatch.setattr(orphan_tables, "open_stores", search)
    orphan_tables.require_no_loss(DataDir(data_dir, 1))
    CHANGES[change](data_dir)
    with pytest.raises(Searched):
        orphan_tables.require_no_loss(DataDir(data_dir, 1))
