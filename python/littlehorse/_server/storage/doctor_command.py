"""Implements `lh doctor`: parses its arguments, and prints the findings or what a salvage has lost."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from littlehorse._server.errors import CopyError
from littlehorse._server.storage import damage
from littlehorse._server.storage.doctor import PROBLEM, examine, problems
from littlehorse._server.storage.key_source import use_keys_of_environment
from littlehorse._server.storage.salvage import salvage


def build_parser(program: str = "lh doctor") -> argparse.ArgumentParser:
    """Returns the parser of the command line."""
    parser = argparse.ArgumentParser(
        prog=program,
        epilog="example: lh doctor lh-data",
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
            "a directory with all segments of the log since its start, if you kept them; the stores are compared with "
            "a full replay"
        ),
    )
    parser.add_argument(
        "--salvage",
        metavar="TARGET",
        type=Path,
        help="create a new data directory TARGET with all undamaged data, and list what is lost",
    )
    return parser


def main(arguments: Sequence[str], program: str = "lh doctor") -> int:
    """Prints the findings; returns 0 if everything is sound, else 1."""
    chosen = build_parser(program).parse_args(arguments)
    try:
        use_keys_of_environment()
        if chosen.salvage is not None:
            return _salvage(chosen.directory, chosen.salvage)
    except CopyError as error:
        print(f"lh doctor: {error}", file=sys.stderr)
        return 1
    findings = examine(chosen.directory, chosen.whole_log)
    width = max(len(finding.part) for finding in findings)
    for finding in findings:
        print(f"{'ok  ' if finding.is_sound else PROBLEM} {finding.part.ljust(width)}  {finding.text}")
    found = len(problems(findings))
    if any(finding.is_damage for finding in findings):
        print(f"To recover, {damage.REJOIN if damage.is_member(chosen.directory) else damage.RESTORE}.")
    print("No problems found." if not found else f"{found} problems found; nothing was changed.")
    return 1 if found else 0


def _salvage(directory: Path, target: Path) -> int:
    lost = salvage(directory, target)
    for name in lost:
        print(f"lost  {name}")
    count = f"{len(lost)} things were lost" if lost else "Nothing was lost"
    print(f"{count}; {target} has everything else and passed the check. Start it: lh server start --data-dir {target}")
    return 0


# A running server checks its backups in a process of their own.
if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
