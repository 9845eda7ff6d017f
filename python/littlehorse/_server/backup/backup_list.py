"""Lists the backups of a data directory, because they still contain the data that is later deleted from the directory.

The list is a file in the data directory. It lacks backups that were moved, and copies that another program made.
"""

from __future__ import annotations

import json
import os
import threading
from collections.abc import Collection
from dataclasses import asdict, dataclass
from pathlib import Path

from littlehorse._process.loggers import logger_of
from littlehorse._server.backup.bucket import SCHEME
from littlehorse._server.monitoring.metric_samples import Sample

logger = logger_of(__name__)

FILE = "backups.json"


@dataclass(frozen=True, slots=True)
class BackupEntry:
    """One backup. `kept_until_ms` is the time until which the operator keeps it; 0 = unknown."""

    directory: str
    created_ms: int
    kept_until_ms: int = 0


class BackupList:
    """The backups of one data directory."""

    def __init__(self, data_dir: Path) -> None:
        self._file = data_dir / FILE
        self._lock = threading.Lock()

    def add(self, entry: BackupEntry, deleted: Collection[str] = ()) -> None:
        """Adds a backup, and forgets missing directories and the `deleted` addresses in buckets. Raises OSError."""
        with self._lock:
            try:
                others = [each for each in self.existing() if each.directory not in (entry.directory, *deleted)]
            except ValueError as error:
                logger.warning("the list of backups begins again, because %s", error)
                others = []
            entries = [asdict(each) for each in (*others, entry)]
            unfinished = self._file.with_suffix(".unfinished")
            unfinished.write_text(json.dumps(entries), "utf-8")
            os.replace(unfinished, self._file)

    def existing(self) -> list[BackupEntry]:
        """Returns the backups in buckets and existing directories, the oldest first. Raises OSError and ValueError."""
        return [entry for entry in self._read() if entry.directory.startswith(SCHEME) or Path(entry.directory).exists()]

    def samples(self, now_ms: int) -> list[Sample]:
        """Returns the age of the latest backup, also if it was moved. Raises OSError and ValueError."""
        latest_ms = max((entry.created_ms for entry in self._read()), default=0)
        return [("lh_backup_age_seconds", [], (now_ms - latest_ms) / 1000)] if latest_ms else []

    def _read(self) -> list[BackupEntry]:
        try:
            return [BackupEntry(**each) for each in json.loads(self._file.read_text("utf-8"))]
        except FileNotFoundError:
            return []
        except (ValueError, TypeError) as error:
            raise ValueError(f"{self._file} is damaged: {error}") from error
