"""Compiles the archived programs of a59bcc16, and compares the results with those of that build.

    python -m tests.released.compiled.pins ../older/.venv/bin/lh PATH...

prints how the results for some programs differ between an older build and this one.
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


def dumped(programs: Path, arguments: Iterable[str], python: str | Path = sys.executable) -> list[str]:
    """Returns the lines that `dump.py` prints in the folder of the programs."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
    environment["KEY"] = "secret-of-the-deployer"  # some projects read it
    command = [python, FOLDER / "dump.py", *arguments]
    output = subprocess.check_output(command, cwd=programs, env=environment, text=True)
    return [line for line in output.splitlines() if line]


def by_workflow(lines: Iterable[str]) -> dict[str, list[str]]:
    """Returns the digests in some lines by `PATH:WORKFLOW`."""
    return {name: digests for name, *digests in map(str.split, lines)}


def main(older: str, *paths: str) -> None:
    """Prints the differences."""
    with tempfile.TemporaryDirectory() as name:
        programs = copies.unpack(PROGRAMS, Path(name))
        before = dumped(programs, ["--whole", *paths], Path(older).absolute().with_name("python"))
        after = dumped(programs, ["--whole", *paths])
    print(*difflib.unified_diff(before, after, "older", "this", n=8, lineterm=""), sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
