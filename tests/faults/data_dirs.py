"""Creates data directories of stopped and killed servers, and damages their files."""

import contextlib
import os
import re
import shutil
import subprocess
from pathlib import Path

from littlehorse.model import LHStatus
from tests.faults.disks import has_trace_of
from tests.faults.script import LAST_RUN, Script
from tests.faults.tracing import SMALL_SEGMENTS
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess, eventually

DataDirs = dict[str, Path]
# Before each record in the list of a store's tables: a checksum, the length from LENGTH_AT on, the record type.
HEADER_BYTES = 7
LENGTH_AT = 4


def server_on(data_dir: Path) -> ServerProcess:
    """Returns a server with small log segments on this directory."""
    server = ServerProcess(data_dir, "--shards", "1", "--memory-limit", "64MiB")
    server.environment = SMALL_SEGMENTS
    return server


def doctor(data_dir: Path) -> "subprocess.CompletedProcess[str]":
    """Runs `lh doctor` on this directory."""
    return subprocess.run([LH, "doctor", data_dir], capture_output=True, text=True, timeout=DEADLINE_SECONDS)


def files_with(value: bytes, folder: Path) -> list[str]:
    """Returns the files below a folder that contain the value, which must be random, so that it is not compressed."""
    while True:
        # A compaction may move the value to a file that was not listed; it deletes a listed one then.
        with contextlib.suppress(FileNotFoundError):
            paths = [Path(parent, name) for parent, _, names in os.walk(folder) for name in names]
            return [path.name for path in paths if has_trace_of(value, path.read_bytes())]


def create_data_dirs(folder: Path) -> Path:
    """Creates data directories in a folder, and returns the folder.

    They are `early`, stopped; `late`, the same after the script of script.py; `killed`, after that.
    """
    server, script = server_on(folder / "late"), Script()
    script.connect(server.start())
    script.define()
    script.start("count")
    assert server.terminate() == 0
    shutil.copytree(folder / "late", folder / "early")
    script.connect(server.start())
    script.run(folder / "late" / "log")
    assert server.terminate() == 0
    assert script.next_number == LAST_RUN + 2, "one was started before"
    shutil.copytree(folder / "late", folder / "killed")
    server = server_on(folder / "killed")
    script.connect(server.start())
    # All other sleeping runs and pending reports are due before this one, so the last write of the log is a start.
    script.start("sleeper")
    last = f"sleeper-{script.next_number - 1}"
    eventually(lambda: script.wf_run(last).status == LHStatus.COMPLETED, "nothing is left to wake up")
    script.start("count")
    server.kill()
    script.close()
    return folder


def segments(data_dir: Path) -> list[Path]:
    """Returns the log segments with content, oldest first."""
    return [path for path in sorted((data_dir / "log").glob("*.seg")) if path.read_bytes()[:5] == b"LHLOG"]


def flip(path: Path, position: int) -> None:
    """Inverts one bit of a file."""
    content = bytearray(path.read_bytes())
    content[position] ^= 0x10
    path.write_bytes(content)


def make_older(copy: Path) -> None:
    """Changes a copy so that its original seems to have been created an hour ago, like one that is in use."""
    identity = copy / "IDENTITY"
    text = re.sub(r"cluster crc32c=\w+\n", "", identity.read_text())
    identity.write_text(re.sub(r"(?<=created_ms )\d+", lambda made: str(int(made[0]) - 3_600_000), text))


def tables(data_dir: Path) -> list[Path]:
    """Returns the table files of the run shard's store, the largest last."""
    return sorted((data_dir / "shards/0").glob("*.sst"), key=lambda path: path.stat().st_size)


def table_list(store: Path) -> Path:
    """Returns the file that lists the tables of a store."""
    (path,) = store.glob("MANIFEST-*")
    return path


def lengths(table_list: Path) -> list[int]:
    """Returns the position of the upper length byte of each record. If damaged, the record looks like a torn write
    at the end: RocksDB accepts the list without that record and all later ones."""
    content, positions, record = table_list.read_bytes(), list[int](), 0
    while record + HEADER_BYTES <= len(content):
        positions.append(record + LENGTH_AT + 1)
        record += HEADER_BYTES + int.from_bytes(content[record + LENGTH_AT : record + LENGTH_AT + 2], "little")
    return positions


def forget_tables(store: Path) -> None:
    """Damages the list of tables so that some tables are missing from it."""
    positions = lengths(table_list(store))
    flip(table_list(store), positions[len(positions) // 2])
