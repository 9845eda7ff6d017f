"""Implements `lh doctor`: opens the stores of a stopped server for reading, checks everything and prints the result."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from littlehorse.server import engine
from littlehorse.server.errors import CopyError
from littlehorse.server.storage import file_permissions
from littlehorse.server.storage.data_dir import DataDir
from littlehorse.shard.store import Store, StoreMemory

# Every block is read once, so a small cache is enough.
CACHE_BYTES = 64 << 20
# Prefix of lines that report a problem.
PROBLEM = "BAD "
# Added to problems of files that do not match each other, if the files show that they were copied.
COPIED_IN_USE = "This is probably a copy that was made while the server ran: make copies with `lh backup`."


@dataclass(frozen=True, slots=True)
class Finding:
    """Result of the check of one part of the data directory."""

    is_sound: bool
    part: str
    text: str


def examine(path: Path, whole_log: Path | None = None) -> list[Finding]:
    """Checks a data directory or backup without changing it. A part that cannot be read is reported as a finding."""
    try:
        identity = engine.stored_identity(str(path))
    except OSError as error:
        return [Finding(False, "directory", error.strerror or str(error))]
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
        except OSError as error:
            stores.append(None)
            findings.append(Finding(False, store_path.relative_to(path).as_posix(), str(error)))
    whole = None if whole_log is None else str(whole_log)
    try:
        findings += [Finding(*row) for row in engine.examine(str(path), list(stores), whole)]
    except OSError as error:
        findings.append(Finding(False, "directory", str(error)))
    finally:
        for store in stores:
            if store is not None:
                store.close()
    if problems(findings) and engine.is_copied_in_use(str(path)):
        findings.append(Finding(False, "directory", COPIED_IN_USE))
    return findings


def problems(findings: list[Finding]) -> list[str]:
    """Returns the findings that report a problem, as text."""
    return [f"{finding.part}: {finding.text}" for finding in findings if not finding.is_sound]


def main(arguments: Sequence[str], program: str = "lh doctor") -> int:
    """Prints the findings; returns 0 if everything is sound, else 1."""
    parser = argparse.ArgumentParser(
        prog=program,
        description=(
            "Check the data directory of a stopped server: log, stores, indexes, and whether they agree. It changes "
            "nothing, and exits with 1 if something is wrong."
        ),
    )
    parser.add_argument("directory", metavar="DIR", type=Path, help="the --data-dir of the server")
    parser.add_argument(
        "--whole-log",
        metavar="DIR",
        type=Path,
        help=(
            "directory with every segment that the log ever had, if you kept them: the stores must equal a replay "
            "from the first entry"
        ),
    )
    parser.add_argument(
        "--salvage",
        metavar="TARGET",
        type=Path,
        help="create a new data directory TARGET with all undamaged data, and list what is lost",
    )
    chosen = parser.parse_args(arguments)
    if chosen.salvage is not None:
        return _salvage(chosen.directory, chosen.salvage)
    findings = examine(chosen.directory, chosen.whole_log)
    width = max(len(finding.part) for finding in findings)
    for finding in findings:
        print(f"{'ok  ' if finding.is_sound else PROBLEM} {finding.part.ljust(width)}  {finding.text}")
    found = len(problems(findings))
    print("No problems found." if not found else f"{found} problems found; nothing was changed.")
    return 1 if found else 0


def _salvage(directory: Path, target: Path) -> int:
    # Imported here, because `salvage` imports this module to check its result.
    from littlehorse.server.storage.salvage import salvage

    try:
        lost = salvage(directory, target)
    except CopyError as error:
        print(f"lh doctor: {error}", file=sys.stderr)
        return 1
    for name in lost:
        print(f"lost  {name}")
    count = f"{len(lost)} things were lost" if lost else "Nothing was lost"
    print(f"{count}; {target} has everything else and passed the check. Start it: lh server start --data-dir {target}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
