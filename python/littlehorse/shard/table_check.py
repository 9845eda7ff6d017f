"""Verifies the checksums of one table, so that a copy of a store is checked file by file while it arrives."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path

from rocksdict import IngestExternalFileOptions, Options, Rdict

from littlehorse.shard.scratch import scratch_directory
from littlehorse.shard.store_errors import raise_store_error

# What precedes the reason in RocksDB's text log.
REJECTED = ": ignoring "
# Why a repair rejects every table of a `TableBatch`, before it reads any entry: its writer knows no column family.
INGESTED = "inconsistent column family name"


def verify_table(path: Path) -> None:
    """Reads all entries of a table, most kinds at 1 GB a second without the GIL. Other files of a store are ignored.

    Raises StoreDamaged, or another OSError if the check is impossible.
    """
    if path.suffix != ".sst":
        return
    # rocksdict cannot open a single table. A repair reads all tables of a directory, and moves the unreadable ones.
    with scratch_directory("table", beside=path.parent) as folder:
        link = Path(folder, path.name)
        link.symlink_to(path.absolute())
        try:
            Rdict.repair(folder, Options(raw_mode=True))
        except Exception as error:
            raise OSError(f"{path} cannot be checked: {error}") from error
        lines = Path(folder, "LOG").read_text(errors="replace").splitlines()
        reasons = [line.partition(REJECTED)[2] for line in lines if REJECTED in line]
        reason = next(iter(reasons), "" if link.is_symlink() else f"{path.name} is unreadable")
        if INGESTED in reason:
            reason = _read_ingested(Path(shutil.copyfile(path, Path(folder, "ingested"))))
        if reason:
            raise_store_error(path.parent, Exception(reason.replace(f"{folder}/", "")))


def _read_ingested(copy: Path) -> str:
    """Reads the copy of a table in an empty store beside it. Returns RocksDB's error, or an empty string."""
    options = IngestExternalFileOptions()
    options.set_move_files(True)
    try:
        with closing(Rdict(str(copy.with_name("store")), Options(raw_mode=True))) as rocks:
            rocks.ingest_external_file([str(copy)], options)
            cursor = rocks.iter()
            cursor.seek_to_first()
            while cursor.valid():
                cursor.next()
            cursor.status()
            del cursor  # it would keep the store open
    except Exception as error:
        return str(error)
    return ""
