"""Checks a data directory: opens the stores of a stopped server for reading, and compares them with its log."""

from __future__ import annotations

from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.engine_values import Finding
from littlehorse._server.errors import CopyError
from littlehorse._server.storage import backup_pieces, file_permissions
from littlehorse._server.storage.data_dir import DataDir, require_shard_count
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_errors import DataDamaged, MissingKey

# Every block is read once, so a small cache is enough.
CACHE_BYTES = 64 << 20
# Prefix of lines that report a problem.
PROBLEM = "BAD "
SEGMENTS = "log-*.seg"
FIRST_SEGMENT = "log-0000000000000001.seg"
# Added to problems of files that do not match each other, if the files show that they were copied.
COPIED_IN_USE = "This is probably a copy that was made while the server ran: make copies with `lh backups create`."


def examine(path: Path, whole_log: Path | None = None) -> list[Finding]:
    """Checks a data directory or backup without changing it. A part that cannot be read is reported as a finding."""
    if whole_log is not None and not any(whole_log.glob(SEGMENTS)):
        return [Finding(False, "whole log", f"{whole_log} has no segments of a log ({SEGMENTS})")]
    findings = _examine(path, whole_log)
    if whole_log is not None and problems(findings) and not (whole_log / FIRST_SEGMENT).exists():
        # The replay of an incomplete log differs from sound stores.
        text = f"{whole_log} lacks the start of the log ({FIRST_SEGMENT}), so nothing was compared"
        return [*_examine(path, None), Finding(False, "whole log", text)]
    return findings


def _examine(path: Path, whole_log: Path | None) -> list[Finding]:
    try:
        if index := backup_pieces.read(path):
            pieces = [(piece.name, examine(path / piece.name)) for piece in index.pieces]
            return [it._replace(part=f"{name}: {it.part}") for name, findings in pieces for it in findings]
        identity = engine.stored_identity(str(path))
    except CopyError as error:
        return [Finding(False, "directory", str(error))]
    except OSError as error:
        return [_finding("directory", error)]
    if identity is None:
        return [Finding(False, "directory", f"{path} is not the data directory of a server: it has no IDENTITY file")]
    directory = DataDir(path, identity.run_shards)
    findings = [Finding(False, "rights", problem) for problem in file_permissions.problems(path)]
    if not findings and file_permissions.is_read_only(path):
        findings = [Finding(True, "rights", "the disk is read-only, so no server can start here")]
    stores: list[Store | None] = []
    memory = StoreMemory.share(CACHE_BYTES, len(directory.stores))
    for store_path in directory.own_stores:
        if store_path is None:
            stores.append(None)
            continue
        try:
            stores.append(Store(store_path, memory, read_only=True))
        except MissingKey as error:
            for opened in filter(None, stores):
                opened.close()
            return [Finding(False, "key", str(error))]
        except OSError as error:
            stores.append(None)
            findings.append(
                Finding(False, store_path.relative_to(path).as_posix(), str(error), isinstance(error, DataDamaged))
            )
    whole = None if whole_log is None else str(whole_log)
    try:
        findings += engine.examine(str(path), list(stores), whole)
        if any(store is not None and store.damage for store in stores):
            findings = [found._replace(is_damage=not found.is_sound) for found in findings]
        require_shard_count(directory)
    except OSError as error:
        findings.append(_finding("directory", error))
    finally:
        for store in stores:
            if store is not None:
                store.close()
    if problems(findings) and engine.is_copied_in_use(str(path)):
        findings.append(Finding(False, "directory", COPIED_IN_USE))
    return findings


def _finding(part: str, error: OSError) -> Finding:
    return Finding(False, part, error.strerror or str(error), is_damage=isinstance(error, DataDamaged))


def problems(findings: list[Finding]) -> list[str]:
    """Returns the findings that report a problem, as text."""
    return [f"{finding.part}: {finding.text}" for finding in findings if not finding.is_sound]
