"""Verifies the checksums of one table, so that a copy of a store is checked file by file while it arrives."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

from rocksdict import Options, Rdict

from littlehorse.shard.store_errors import raise_store_error

# What precedes the reason in RocksDB's text log.
REJECTED = ": ignoring "


def verify_table(path: Path) -> None:
    """Reads all entries of a table, about 1 GB a second and without the GIL. Other files of a store are ignored.

    Raises StoreDamaged, or another OSError if the check is impossible.
    """
    if path.suffix != ".sst":
        return
    # rocksdict cannot open a single table. A repair reads all tables of a directory, and moves the unreadable ones.
    with TemporaryDirectory(prefix="lh-table-") as folder:
        link = Path(folder, path.name)
        link.symlink_to(path.absolute())
        try:
            Rdict.repair(folder, Options(raw_mode=True))
        except Exception as error:
            raise OSError(f"{path} cannot be checked: {error}") from error
        lines = Path(folder, "LOG").read_text(errors="replace").splitlines()
        reasons = [line.partition(REJECTED)[2] for line in lines if REJECTED in line]
        if reasons or not link.is_symlink():
            reason = next(iter(reasons), f"{path.name} is unreadable")
            raise_store_error(path.parent, Exception(reason.replace(f"{folder}/", "")))
