"""Runs the tests of agents with their application in `site-packages` (03/E-3100).

    python -m tests.agents.installed [OPTIONS OF PYTEST]

The package `tests` is the application, because it has the agents, their tools and their dependencies. Programs that a
test writes into its own folder are below `site-packages` too.
"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

READ_BY_TESTS = (".venv", "docs", "examples", "pyproject.toml", "tools")
"""What the tests expect beside their package."""


def install(folder: Path) -> None:
    """Copies the package `tests` into a folder, with the metadata that pip would write."""
    shutil.copytree(ROOT / "tests", folder / "tests", ignore=shutil.ignore_patterns("node_modules", "__pycache__"))
    files = [file.relative_to(folder).as_posix() for file in folder.rglob("*.py")]
    (metadata := folder / "application-1.0.dist-info").mkdir()
    (metadata / "METADATA").write_text("Metadata-Version: 2.4\nName: application\nVersion: 1.0\n")
    (metadata / "RECORD").write_text("".join(f"{file},,\n" for file in files))
    for name in READ_BY_TESTS:
        (folder / name).symlink_to(ROOT / name)


def main() -> int:
    """Returns the exit status of pytest."""
    with tempfile.TemporaryDirectory(prefix="lh-") as temporary:
        folder = Path(temporary).resolve() / "site-packages"
        install(folder)
        command = [sys.executable, "-m", "pytest", "-o", "testpaths=tests/agents", f"--basetemp={folder / 'tmp'}"]
        return subprocess.run([*command, *sys.argv[1:]], cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
