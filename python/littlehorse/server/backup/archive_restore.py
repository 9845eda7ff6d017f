"""Creates a data directory as of any moment, from an archive."""

from __future__ import annotations

import contextlib
import shutil
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from littlehorse.server import engine
from littlehorse.server.backup.archive_files import Part, StoresCopy
from littlehorse.server.backup.archive_targets import open_archive
from littlehorse.server.backup.bucket import SCHEME
from littlehorse.server.errors import CopyError
from littlehorse.server.storage.data_copy import as_copy_errors, new_data_dir, require_space, size_of
from littlehorse.server.storage.data_dir import DataDir
from littlehorse.shard.store import Store, StoreMemory

# Memory for the stores while the log is applied to them.
STORES_BYTES = 256 << 20


@dataclass(frozen=True, slots=True)
class _Source:
    """A copy of stores, the log that continues it, and the shards that are restored from them.

    Shards are positions in `DataDir.stores`.
    """

    part: Part
    copy: StoresCopy
    shards: frozenset[int]


def restore_until(archive: Path | str, data_dir: Path, until_ms: int) -> int:
    """Creates a data directory with everything that was acknowledged until a moment; returns its bytes.

    Raises CopyError, and leaves no files then.
    """
    with as_copy_errors():
        sources = _choose(archive, until_ms)
        with new_data_dir(data_dir, data_dir if str(archive).startswith(SCHEME) else Path(archive)) as unfinished:
            _restore(sources, unfinished, until_ms)
            return size_of(unfinished)


def last_moment_ms(archive: Path | str) -> int:
    """Returns the last moment that the archive has of all shards. Raises CopyError."""
    with as_copy_errors():
        manifests = [part.manifest for part, _ in _spans(archive)]
    latest = max(manifests, key=lambda manifest: manifest.last_ms)
    owner = latest.cluster, latest.run_shards
    times = [[min(ms, it.last_ms) for ms in it.shards_ms] for it in manifests if (it.cluster, it.run_shards) == owner]
    return min(max(part[shard] for part in times) for shard in range(len(latest.shards_ms)))


def describe_moments(archive: Path | str) -> str:
    """Returns the periods that an archive has, as "from … to …"; "" if there is none. Raises CopyError."""
    return _describe(_all_spans(archive))


def _describe(spans: list[tuple[Part, StoresCopy]]) -> str:
    known = sorted({(min(it.first_ms for it in part.manifest.copies), part.manifest.last_ms) for part, _ in spans})
    return ", and ".join(f"from {_text(first)} to {_text(last)}" for first, last in known if first <= last)


def _all_spans(archive: Path | str) -> list[tuple[Part, StoresCopy]]:
    try:
        parts = open_archive(archive).parts()
    except ValueError as error:
        raise CopyError(f"{archive} is damaged: {error}") from error
    return [(part, copy) for part in parts for copy in part.manifest.copies]


def _spans(archive: Path | str) -> list[tuple[Part, StoresCopy]]:
    """Returns all copies of the stores. Raises CopyError if there is none."""
    spans = _all_spans(archive)
    if not spans:
        raise CopyError(f"{archive} is no archive of `lh backup --follow`, or its first copy is not complete yet.")
    return spans


def _choose(archive: Path | str, until_ms: int) -> list[_Source]:
    """Returns the latest stores of each shard from before the moment, with logs that reach it."""
    spans = _spans(archive)
    usable = [(part, copy) for part, copy in spans if copy.first_ms <= until_ms <= part.manifest.last_ms]
    if not usable:
        known = f"It has every moment {text}." if (text := _describe(spans)) else "It has no moment yet."
        raise CopyError(f"{archive} lacks {_text(until_ms)}. {known}")
    _require_one_history(archive, [part for part, _ in usable], until_ms)
    usable.sort(key=lambda span: (span[1].first_ms, span[0].manifest.last_ms), reverse=True)
    latest = usable[0][0].manifest
    missing = set(range(len(DataDir(Path(), latest.run_shards).stores)))
    sources = []
    for part, copy in usable:
        if (part.manifest.cluster, part.manifest.run_shards) == (latest.cluster, latest.run_shards):
            found = part.stored_shards(copy)
            if shards := missing & {shard for shard in found if part.reaches(copy, shard, until_ms)}:
                sources.append(_Source(part, copy, frozenset(shards)))
                missing -= shards
    if missing:
        raise CopyError(
            f"{archive} lacks {len(missing)} shards at that time, which other servers have stored: copy the parts of "
            "all servers to this directory."
        )
    return sources


def _require_one_history(archive: Path | str, parts: list[Part], until_ms: int) -> None:
    """Raises CopyError if the parts that have a moment may disagree about it.

    The parts of one server follow each other, so two of them have the same moment only if one is that of a copy.
    """
    owners = {part.address: (part.manifest.cluster, part.manifest.server) for part in parts}
    if len({cluster for cluster, _ in owners.values()}) > 1 or len(set(owners.values())) < len(owners):
        listed = ", ".join(f"{address} (cluster {cluster[:8]})" for address, (cluster, _) in sorted(owners.items()))
        raise CopyError(
            f"{archive} has {_text(until_ms)} both of a server and of a copy, or of several clusters: {listed}. Use "
            "the address of the part that you want, or move the others away. A part's name says when it was begun."
        )


def _restore(sources: list[_Source], target: Path, until_ms: int) -> None:
    manifest = sources[0].part.manifest
    new = DataDir(target, manifest.run_shards).stores
    originals = {shard: source for source in sources for shard in source.shards}
    require_space(target, sum(source.part.store_size(source.copy, shard) for shard, source in originals.items()))
    for shard, source in originals.items():
        source.part.fetch_store(source.copy, shard, new[shard])
    downloads = target / "downloads"
    downloads.mkdir()
    memory = StoreMemory.share(STORES_BYTES, len(new))
    with contextlib.ExitStack() as stack:
        stores = []
        for path in new:
            stores.append(Store(path, memory))
            stack.callback(stores[-1].close)
        logs = [
            engine.ArchivedLog(
                str(source.part.local_log(source.copy.log_from, downloads / str(number))),
                source.copy.log_from,
                source.part.manifest.last,
                source.part.manifest.end,
                [store if shard in source.shards else None for shard, store in enumerate(stores)],
            )
            for number, source in enumerate(sources)
        ]
        engine.restore_until(logs, str(target), cluster=bytes.fromhex(manifest.cluster), until_ms=until_ms)
    shutil.rmtree(downloads)


def _text(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000).astimezone().isoformat(" ", "milliseconds")
