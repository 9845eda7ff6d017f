"""Gets the files of a release from the repository's history, and runs Python with that release's SDK."""

import shlex
import subprocess
import sys
from pathlib import Path

from tests.released.copies import PINNED_RELEASES
from tests.support.driver import ROOT

LAST_RELEASE = [*PINNED_RELEASES][-1]


def check_out(version: str, folder: Path, *paths: str) -> None:
    """Writes these paths of a release into a folder."""
    source = subprocess.check_output(["git", "archive", PINNED_RELEASES[version], *paths], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", folder], input=source, check=True)


def python_of_release(version: str, folder: Path) -> Path:
    """Fills an empty folder, and returns a command in it that runs Python with the SDK of a release."""
    check_out(version, folder, "python", "proto")
    subprocess.run([sys.executable, folder / "proto" / "generate.py"], check=True)
    command = shlex.join(["env", f"PYTHONPATH={folder / 'python'}", sys.executable])
    python = folder / "bin" / "python"
    python.parent.mkdir()
    python.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    python.chmod(0o755)
    location = subprocess.check_output([python, "-c", "import littlehorse; print(littlehorse.__file__)"], text=True)
    assert location.startswith(str(folder))
    return python
