"""Defines the files of an archive, from which `lh restore --until` creates a data directory as of any moment.

```text
ARCHIVE/
    server-1-20261224T130000Z/     a part: the log of one server without gaps
        archive.json               how far the part is
        log/log-….seg              copies of the segments
        stores-20261224T130001Z/   backups to which the log is applied
        shards-20261224T150000Z/   the same, of only the replicas that the server has got since
```

A server begins another part when its log has a gap: when it was copied from another server, for example.
"""

from __future__ import annotations

import contextlib
import glob
import json
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from littlehorse.shard.durable import sync, sync_file

MANIFEST = "archive.json"
# Names of copies begin with these: one of all stores of a server, and one of its new replicas and the metadata.
FULL_COPY = "stores"
PARTIAL_COPY = "shards"


@dataclass(slots=True)
class StoresCopy:
    """A backup within a part."""

    name: str
    first_ms: int
    """First moment to which it can be brought."""
    log_from: int
    """First segment that it needs."""
    ends: dict[str, int] = field(default_factory=dict)
    """By position in `DataDir.stores`: the last moment of shards whose replica has left the server since."""

    @property
    def is_full(self) -> bool:
        """Whether it has all stores that the server had, so that later moments need no earlier copy."""
        return self.name.startswith(FULL_COPY)


@dataclass(slots=True)
class Manifest:
    """Content of `archive.json`."""

    cluster: str
    server: int
    run_shards: int
    last: int
    """Number of the last segment."""
    end: int = 0
    """Archived bytes of the last segment."""
    last_ms: int = 0
    """Everything that was acknowledged until then is archived."""
    shards_ms: list[int] = field(default_factory=list)
    """The same for each shard, by position in `DataDir.stores`, also for those that this server has no more."""
    copies: list[StoresCopy] = field(default_factory=list)


class ArchivePart:
    """The archived log of one server without gaps, and backups to which it is applied."""

    def __init__(self, path: Path, manifest: Manifest) -> None:
        self.path = path
        self.manifest = manifest

    @classmethod
    def create(cls, archive: Path, manifest: Manifest, now_ms: int) -> ArchivePart:
        """Creates the directory of a new part. Raises OSError."""
        part = cls(archive / f"server-{manifest.server}-{moment_name(now_ms)}", manifest)
        part.log.mkdir(mode=0o700, parents=True)
        part.write()
        sync(archive)
        return part

    @classmethod
    def read(cls, path: Path) -> ArchivePart:
        """Reads the state of a part. Raises OSError, and ValueError if the file is damaged."""
        content = json.loads((path / MANIFEST).read_text("utf-8"))
        try:
            copies = [StoresCopy(**copy) for copy in content.pop("copies")]
            return cls(path, Manifest(**content, copies=copies))
        except (AttributeError, KeyError, TypeError) as error:
            raise ValueError(f"{path / MANIFEST} has other fields than expected") from error

    def reaches(self, copy: StoresCopy, shard: int, moment_ms: int) -> bool:
        """Returns whether the log brings this shard of a copy to a moment."""
        ends = [copy.ends.get(str(shard), moment_ms), *self.manifest.shards_ms[shard : shard + 1]]
        return copy.first_ms <= moment_ms <= min(ends)

    @property
    def log(self) -> Path:
        """Directory of the segments."""
        return self.path / "log"

    def write(self) -> None:
        """Replaces the file with the state durably. Raises OSError."""
        unfinished = self.path / f"{MANIFEST}.unfinished"
        with unfinished.open("w", encoding="utf-8") as file:
            json.dump(asdict(self.manifest), file)
            file.flush()
            sync_file(file.fileno())
        unfinished.rename(self.path / MANIFEST)
        sync(self.path)


def parts_of(archive: Path) -> list[ArchivePart]:
    """Returns the parts of an archive, or the one that `archive` is, oldest first. Raises OSError and ValueError."""
    if (archive / MANIFEST).exists():
        return [ArchivePart.read(archive)]
    parts = []
    for path in sorted(glob.glob(f"*/{MANIFEST}", root_dir=archive)):
        # A server may delete an old part meanwhile.
        with contextlib.suppress(FileNotFoundError):
            parts.append(ArchivePart.read((archive / path).parent))
    return parts


def segment_name(sequence: int) -> str:
    """Returns the file name of a log segment, as in the data directory."""
    return f"log-{sequence:016}.seg"


def moment_name(ms: int) -> str:
    """Returns a moment as part of a file name."""
    return datetime.fromtimestamp(ms / 1000, UTC).strftime("%Y%m%dT%H%M%S.%fZ").replace("000Z", "Z")
