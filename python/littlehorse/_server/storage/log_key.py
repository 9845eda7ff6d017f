"""Records the key with which a log is encrypted. The file is in the log's folder, so it is replaced with the log."""

from __future__ import annotations

from pathlib import Path

from littlehorse.shard import keyring
from littlehorse.shard.durable import write_file


def read(data_dir: Path) -> str | None:
    """Returns the key that all of the log had when it was last converted; None if it may have readable entries."""
    try:
        return _file(data_dir).read_text(errors="replace").strip()
    except FileNotFoundError:
        return None


def write(data_dir: Path, key_id: str) -> None:
    """Records that the whole log has this key. Raises OSError."""
    write_file(_file(data_dir), f"{key_id}\n")


def awaits_encryption(data_dir: Path) -> bool:
    """Returns whether this process encrypts, but its log may still have readable entries."""
    return keyring.current_id() is not None and read(data_dir) is None


def _file(data_dir: Path) -> Path:
    return data_dir / "log" / "KEY"
