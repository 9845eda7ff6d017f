"""Finds the moments that an archive has, and the copies of the stores from which they are restored."""

from __future__ import annotations

from datetime import datetime
from pathlib import Path

from littlehorse._server.backup.archive_files import Part, StoresCopy
from littlehorse._server.backup.archive_periods import complete_periods
from littlehorse._server.backup.archive_targets import open_archive
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_copy import as_copy_errors


def last_moment_ms(archive: Path | str) -> int:
    """Returns the last moment that the archive has of all shards. Raises CopyError."""
    with as_copy_errors():
        manifests = [part.manifest for part, _ in all_copies(archive)]
    latest = max(manifests, key=lambda manifest: manifest.last_ms)
    owner = latest.cluster, latest.run_shards
    times = [[min(ms, it.last_ms) for ms in it.shards_ms] for it in manifests if (it.cluster, it.run_shards) == owner]
    # Each shard reaches as far as its most advanced part, and the archive only as far as its least advanced shard.
    return min(max(part[shard] for part in times) for shard in range(len(latest.shards_ms)))


def describe_moments(archive: Path | str) -> str:
    """Returns the periods that an archive has, as "from … to …"; "" if there is none. Raises CopyError."""
    return _describe(listed_copies(archive))


def _describe(spans: list[tuple[Part, StoresCopy]]) -> str:
    with as_copy_errors():
        periods = complete_periods(spans)
    return ", and ".join(f"from {_text(first)} to {_text(last)}" for first, last in periods)


def listed_copies(archive: Path | str) -> list[tuple[Part, StoresCopy]]:
    """Returns the copies of the stores; none if the address is no archive. Raises CopyError."""
    try:
        with as_copy_errors():
            parts = open_archive(archive).parts()
    except ValueError as error:
        raise CopyError(f"{archive} is damaged: {error}") from error
    return [(part, copy) for part in parts for copy in part.manifest.copies if _has_stores(part)]


def _has_stores(part: Part) -> bool:
    return any(copy.empty_shard is None for copy in part.manifest.copies)


def all_copies(archive: Path | str) -> list[tuple[Part, StoresCopy]]:
    """Returns all copies of the stores. Raises CopyError if there is none."""
    spans = listed_copies(archive)
    if not spans:
        raise CopyError(
            f"{archive} is not an archive made by `lh backups create --follow`, or its first copy is not complete yet."
        )
    return spans


def copies_at(archive: Path | str, until_ms: int) -> list[tuple[Part, StoresCopy]]:
    """Returns the copies from before a moment whose parts reach it, the best first. Raises CopyError."""
    spans = all_copies(archive)
    usable = [(part, copy) for part, copy in spans if copy.first_ms <= until_ms <= part.manifest.last_ms]
    if all(copy.empty_shard is not None for _, copy in usable):
        known = (
            f"It can restore any moment {text}." if (text := _describe(spans)) else "It cannot restore any moment yet."
        )
        raise CopyError(f"{archive} lacks {_text(until_ms)}. {known}")
    for part, _ in usable:
        _require_one_clock(archive, part, until_ms)
    _require_one_history(archive, [part for part, _ in usable], until_ms)
    usable.sort(
        key=lambda span: (span[1].empty_shard is None, span[1].first_ms, span[0].manifest.last_ms), reverse=True
    )
    return usable


def _require_one_clock(archive: Path | str, part: Part, until_ms: int) -> None:
    """Raises CopyError if a part has a moment that came again, in another part, after its clock was set back."""
    manifest = part.manifest
    if manifest.set_back_ms is None or until_ms < manifest.set_back_ms:
        return
    with as_copy_errors():
        parts = open_archive(archive).parts()
    owner = manifest.cluster, manifest.server
    others = [it.address for it in parts if (it.manifest.cluster, it.manifest.server) == owner and it.name != part.name]
    if others:
        raise CopyError(
            f"The clock of server {manifest.server} was set back from {_text(manifest.last_ms)} to "
            f"{_text(manifest.set_back_ms)}, so {_text(until_ms)} is ambiguous. {part.address} has only what happened "
            f"before the clock was set back. The server's other parts are: {', '.join(others)}. Use the address of the "
            "part that you want, or move the others away."
        )


def _require_one_history(archive: Path | str, parts: list[Part], until_ms: int) -> None:
    """Raises CopyError if the parts that have a moment may disagree about it.

    The parts of one server follow each other, so two of them have the same moment only if a copy of the server's data
    directory was started and has written its own part.
    """
    owners = {part.address: (part.manifest.cluster, part.manifest.server) for part in parts}
    if len({cluster for cluster, _ in owners.values()}) > 1 or len(set(owners.values())) < len(owners):
        listed = ", ".join(f"{address} (cluster {cluster[:8]})" for address, (cluster, _) in sorted(owners.items()))
        raise CopyError(
            f"{archive} has {_text(until_ms)} both of a server and of a copy, or of several clusters: {listed}. Use "
            "the address of the part that you want, or move the others away. The name of each part says when it was "
            "started."
        )


def _text(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000).astimezone().isoformat(" ", "milliseconds")
