"""Compiles the archived programs of the last release, and compares the results with those of its build.

    python -m tests.released.compiled.pins accept NAME REASON
    python -m tests.released.compiled.pins diff ../older/.venv/bin/python PATH...

`accept` records the differences that are not yet explained in `changes/NAME.txt`. `diff` shows those of some programs.
"""

import difflib
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.released import copies

FOLDER = Path(__file__).parent
CHANGES = FOLDER / "changes"
"""A file for each deliberate change since the release: its reason, and then lines of `PATH:WORKFLOW PART...`."""
PROGRAMS = FOLDER / "programs.tar.xz"
DIGESTS = FOLDER / "digests.txt"
# The settings that the programs read.
ENVIRONMENT = {"KEY": "secret-of-the-deployer", "VARIABLE": "worker-1", "ATTEMPTS": "3", "EVENT": "paid"}


def dumped(programs: Path, arguments: Iterable[str], python: str | Path = sys.executable) -> list[str]:
    """Returns the lines that `dump.py` prints in the folder of the programs."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
    command = [python, FOLDER / "dump.py", *arguments]
    output = subprocess.check_output(command, cwd=programs, env=environment | ENVIRONMENT, text=True)
    return [line for line in output.splitlines() if line]


def by_workflow(lines: Iterable[str]) -> dict[str, set[str]]:
    """Returns the further words of some lines by their first one, which is `PATH:WORKFLOW`."""
    found: dict[str, set[str]] = {}
    for name, *words in map(str.split, lines):
        found.setdefault(name, set()).update(words)
    return found


def groups() -> list[str]:
    """Returns the top folders of the programs. Each needs a process, because they share the names of modules."""
    return list(dict.fromkeys(line.partition("/")[0] for line in DIGESTS.read_text().splitlines()))


def unexplained(group: str, programs: Path) -> dict[str, list[str]]:
    """Returns the parts that differ from the release's by workflow, unless a file in `CHANGES` lists them."""
    pinned = by_workflow(line for line in DIGESTS.read_text().splitlines() if line.startswith(f"{group}/"))
    compiled = by_workflow(dumped(programs, dict.fromkeys(name.partition(":")[0] for name in pinned)))
    accepted = by_workflow(line for file in CHANGES.glob("*.txt") for line in file.read_text().splitlines()[1:])
    found = {}
    for name, digests in pinned.items():
        parts = {digest.partition("=")[0] for digest in digests - compiled[name]} if name in compiled else {"refused"}
        if parts := parts - accepted.get(name, set()):
            found[name] = sorted(parts)
    return found


def accept(programs: Path, name: str, reason: str) -> None:
    """Adds the unexplained differences to the file of a change."""
    lines = [" ".join([key, *parts]) for group in groups() for key, parts in unexplained(group, programs).items()]
    print(*lines, f"{len(lines)} workflows have changed", sep="\n")
    if lines:
        CHANGES.mkdir(exist_ok=True)
        file = CHANGES / f"{name}.txt"
        known = file.read_text().splitlines()[1:] if file.exists() else []
        file.write_text("".join(f"{line}\n" for line in (reason, *sorted(known + lines))))


def diff(programs: Path, older_python: str, *paths: str) -> None:
    """Prints how the results for some programs differ between another build and this one."""
    before = dumped(programs, ["--whole", *paths], Path(older_python).absolute())
    after = dumped(programs, ["--whole", *paths])
    print(*difflib.unified_diff(before, after, "older", "this", n=8, lineterm=""), sep="\n")


if __name__ == "__main__":
    commands: dict[str, Callable[..., None]] = {"accept": accept, "diff": diff}
    with tempfile.TemporaryDirectory() as scratch:
        commands[sys.argv[1]](copies.unpack(PROGRAMS, Path(scratch)), *sys.argv[2:])
