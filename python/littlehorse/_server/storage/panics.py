"""Records the panics of the machine, and says what helps (03/E-1843)."""

from __future__ import annotations

from pathlib import Path

from littlehorse._process.loggers import logger_of
from littlehorse.shard.durable import write_file

logger = logger_of(__name__)

MARKER = "PANICS"
"""File with a line for each log entry at which the machine has panicked."""
RESTART = "This is a bug in the server: please report it, with this log. Start the server again"
HOPELESS = (
    "This bug in the server has stopped it at the same entry before, so a restart does not help: please report it, "
    "with this log. Keep the data directory, which a corrected release can continue. If the other replicas of the "
    "shard work, start this server with an empty --data-dir and --join; otherwise you can only wait for that release, "
    "or go back to a moment before the entry with "
    "`lh backups restore`"
)


def record(data_dir: Path, cause: str) -> bool:
    """Stores a panic; returns whether it has happened before. One that depends on the memory ends with a restart."""
    file, entry = data_dir / MARKER, cause.partition(" (")[0]
    try:
        known = file.read_text(errors="replace").splitlines() if file.exists() else []
        if entry in known:
            return True
        write_file(file, "".join(f"{line}\n" for line in (*known, entry)))
    except OSError as error:
        logger.warning("the panic cannot be recorded: %s", error)
    return False
