"""Packs data directories: preallocated log segments are mostly zeros, which compress well."""

import tarfile
from pathlib import Path

FOLDER = Path(__file__).parent
# How the servers ended. `stopped`: all data is in the stores. `crashed`, by `kill -9` under load: all data is in the
# log. `resumed`: stopped, restarted and killed after some work, so the log continues where the stores end.
ENDS = ("stopped", "crashed", "resumed")
# The commits of the releases that `make pin` has recorded, by their versions.
PINNED_RELEASES = {"0.2.0": "aec81bf6", "0.3.0": "08f6e2e8", "0.4.0": "163dba0a", "0.5.0": "5d08c903"}


def releases_since(version: str) -> list[str]:
    """Returns the commits of the pinned releases from this version on, which may be none."""

    def numbers(text: str) -> list[int]:
        return [int(part) for part in text.split(".")]

    return [commit for pinned, commit in PINNED_RELEASES.items() if numbers(pinned) >= numbers(version)]


def archive(stored_format: int, end: str) -> Path:
    """Returns the path of the archived directory of a stored format."""
    return FOLDER / f"format-{stored_format}" / f"{end}.tar.xz"


def record(stored_format: int, end: str) -> Path:
    """Returns the path of the recorded responses of the released build."""
    return FOLDER / f"format-{stored_format}" / f"{end}.txt"


def stored_formats() -> list[int]:
    """Returns all archived formats."""
    return sorted(int(path.name.removeprefix("format-")) for path in FOLDER.glob("format-*"))


def pack(data_dir: Path, to: Path) -> None:
    """Packs a data directory without RocksDB's own log."""
    to.parent.mkdir(exist_ok=True)
    with tarfile.open(to, "w:xz", preset=9) as packed:
        packed.add(data_dir, "data", filter=lambda each: None if Path(each.name).name.startswith("LOG") else each)


def unpack(packed: Path, into: Path) -> Path:
    """Unpacks an archive; returns the data directory."""
    with tarfile.open(packed) as files:
        files.extractall(into)
    return into / "data"
