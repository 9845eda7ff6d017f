"""Compiles the archived programs of a release, and compares the results with those of its build.

    python -m tests.released.compiled.pins ../older/.venv/bin/lh COMMIT PATH...

prints how the results for some programs differ between the build of that commit and this build.
"""

import difflib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from tests.released import copies

FOLDER = Path(__file__).parent
PROGRAMS = FOLDER / "programs-a59bcc16.tar.xz"
PINS = FOLDER / "digests-a59bcc16.txt"
# The settings that the programs read.
ENVIRONMENT = {"KEY": "secret-of-the-deployer", "VARIABLE": "worker-1", "ATTEMPTS": "3", "EVENT": "paid"}


def programs_file(commit: str) -> Path:
    """Returns the archive with the programs of a release."""
    return FOLDER / f"programs-{commit}.tar.xz"


def forms_file(commit: str) -> Path:
    """Returns the file with the output of `dump.py --forms` under a release."""
    return FOLDER / f"forms-{commit}.txt"


def rules_of(commit: str) -> list[str]:
    """Returns the options with which this build's `dump.py` prints a deployment over that of a release."""
    has_earlier_rules = commit in copies.PINNED_RELEASES.values() and commit not in copies.releases_since("0.5.0")
    return ["--earlier-rules"] if has_earlier_rules else []


def dumped(programs: Path, arguments: Iterable[str], python: str | Path = sys.executable) -> list[str]:
    """Returns the lines that `dump.py` prints in the folder of the programs."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
    command = [python, FOLDER / "dump.py", *arguments]
    output = subprocess.check_output(command, cwd=programs, env=environment | ENVIRONMENT, text=True)
    return [line for line in output.splitlines() if line]


def by_workflow(lines: Iterable[str]) -> dict[str, list[str]]:
    """Returns the digests in some lines by `PATH:WORKFLOW`."""
    return {name: digests for name, *digests in map(str.split, lines)}


def main(older: str, commit: str, *paths: str) -> None:
    """Prints the differences."""
    options = ["--whole", "--forms"] if forms_file(commit).exists() else ["--whole"]
    with tempfile.TemporaryDirectory() as name:
        programs = copies.unpack(programs_file(commit), Path(name))
        before = dumped(programs, [*options, *paths], Path(older).absolute().with_name("python"))
        after = dumped(programs, [*options, *rules_of(commit), *paths])
    print(*difflib.unified_diff(before, after, "older", "this", n=8, lineterm=""), sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
