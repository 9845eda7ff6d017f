"""Reads and writes the file from which the servers of a cluster are restored, each on its own machine.

It is a ZIP file: `plan.json`, the first log of the new cluster, and the last changes of each shard (see `cut.py`).
"""

from __future__ import annotations

import json
import os
import shutil
import zipfile
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path, PurePosixPath

from littlehorse._server.errors import CopyError
from littlehorse._server.storage.stored_state import Changes, decode_changes, encode_changes
from littlehorse.shard import keyring
from littlehorse.shard.durable import sync, sync_file

FORMAT = 1
_DESCRIPTION = "plan.json"
_ENCRYPTED = ".encrypted"


@dataclass(frozen=True, slots=True)
class PlannedShard:
    """A shard of the new cluster."""

    shard: int
    servers: list[int]
    base_index: int
    size: int


@dataclass(frozen=True, slots=True)
class RestorePlan:
    """The new cluster, and the backup or moment that it gets."""

    address: str
    is_archive: bool
    until_ms: int
    source_cluster: str
    """Identity in the logs of the backup, in hex."""
    cluster: str
    """Identity of the new cluster, in hex."""
    servers: int
    shards: list[PlannedShard]
    """Run shards in order, then metadata."""

    def share(self, server: int) -> list[PlannedShard]:
        """Returns the shards of a server."""
        return [shard for shard in self.shards if server in shard.servers]


def write_plan(path: Path, plan: RestorePlan, log: Path, changes: Mapping[int, Changes]) -> None:
    """Writes a new file that only its owner can read, since the changes contain data of runs. Raises OSError."""
    with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        try:
            with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as content:
                content.writestr(_DESCRIPTION, json.dumps({"format": FORMAT, **asdict(plan)}))
                for segment in log.iterdir():
                    content.write(segment, f"log/{segment.name}")
                for shard, of_shard in changes.items():
                    name, encoded = f"changes/{shard}", encode_changes(of_shard)
                    if keyring.current_id():
                        name, encoded = name + _ENCRYPTED, keyring.encrypt(name.encode(), encoded)
                    content.writestr(name, encoded)
            file.flush()
            sync_file(file.fileno())
        except BaseException:
            path.unlink()
            raise


def read_plan(path: Path) -> RestorePlan:
    """Returns the description. Raises CopyError and OSError, like the functions below."""
    with _opened(path) as content:
        fields = json.loads(content.read(_DESCRIPTION))
        if fields.pop("format") != FORMAT:
            raise CopyError(f"{path} is the plan of a later release: upgrade first.")
        shards = [PlannedShard(**shard) for shard in fields.pop("shards")]
        return RestorePlan(**fields, shards=shards)


def read_changes(path: Path, shard: int) -> Changes:
    """Returns the last changes of a shard."""
    with _opened(path) as content:
        name = f"changes/{shard}"
        if name + _ENCRYPTED in content.namelist():
            return decode_changes(keyring.decrypt(name.encode(), content.read(name + _ENCRYPTED), path))
        return decode_changes(content.read(name))


def extract_log(path: Path, log: Path) -> None:
    """Writes the log durably to a new directory."""
    log.mkdir()
    with _opened(path) as content:
        for name in content.namelist():
            if name.startswith("log/"):
                with content.open(name) as source, (log / PurePosixPath(name).name).open("xb") as segment:
                    shutil.copyfileobj(source, segment)
                    segment.flush()
                    sync_file(segment.fileno())
    sync(log)


@contextmanager
def _opened(path: Path) -> Iterator[zipfile.ZipFile]:
    try:
        with zipfile.ZipFile(path) as content:
            yield content
    except (zipfile.BadZipFile, zlib.error, KeyError, TypeError, ValueError) as error:
        raise CopyError(f"{path} is damaged, or is not a plan made by `lh backups restore --servers N`.") from error
