"""Runs the SDK's tests as users get it: from a wheel, with dependencies that pip resolves without the lock file.

Usage: python -m tests.versions WHEELS [NAME...] [-- PYTEST_OPTION...]

WHEELS is a folder with the wheels of the server and of the SDK. Each combination gets a new environment in it.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from littlehorse._process.own_version import COMMIT_FILE, own_commit
from tests.versions.combinations import Combination, combinations

ROOT = Path(__file__).resolve().parents[2]
# What the tests themselves import.
TEST_PACKAGES = (
    "pytest>=9,<10",
    "pytest-timeout",
    "pytest-xdist",
    "httpx",
    "aiosqlite",
    "greenlet",
    "psycopg[binary]",
    "coverage",
    "debugpy",
    "flask-sqlalchemy",
    "freezegun",
    "pydantic-settings",
    "sqlmodel",
    "tenacity",
    "time-machine",
)


def install(combination: Combination, wheels: Path) -> Path:
    """Creates the environment of a combination; returns the folder of its programs."""
    python = shutil.which(combination.python)
    if python is None:
        raise SystemExit(f"{combination.python} is not on the PATH: install it, for example with .ci/install")
    folder = wheels / combination.name
    subprocess.run([python, "-m", "venv", "--clear", folder], check=True)
    (wheel,) = wheels.glob("*-abi3-*.whl" if combination.has_server else "*-none-any.whl")
    pip = [str(folder / "bin" / "pip"), "--disable-pip-version-check"]
    packages = [
        f"{wheel}[{','.join(combination.extras)}]".removesuffix("[]"),
        *TEST_PACKAGES,
        *combination.packages,
        *combination.pins,
    ]
    subprocess.run([*pip, "install", "--quiet", "--no-compile", *packages], check=True)
    # The server's wheel comes from maturin itself, without the backend that adds this file.
    (package,) = folder.glob("lib/*/site-packages/littlehorse")
    (package / COMMIT_FILE.name).write_text(own_commit())
    frozen = subprocess.run([*pip, "freeze", "--exclude", "littlehorse-engine"], check=True, stdout=subprocess.PIPE)
    print(" ".join(frozen.stdout.decode().split()), flush=True)
    return folder / "bin"


def passes(combination: Combination, wheels: Path, options: list[str]) -> bool:
    """Installs a combination and runs its tests."""
    print(f"== {combination.name}, on {combination.python}", flush=True)
    programs = install(combination, wheels)
    environment = os.environ | {"LH_BINARY": str(programs / "lh")}
    marks = "(not slow or variant) and not locked"
    if not combination.has_server:
        environment |= {"LH_BINARY": str(ROOT / ".venv/bin/lh"), "LH_TESTING_PYTHON": sys.executable}
        marks += " and not extension"
    options = ["-k", combination.selection, *options]
    command = [str(programs / "python"), "-m", "pytest", "-q", "-m", marks, *options, *combination.tests]
    return subprocess.run(command, cwd=ROOT, env=environment).returncode == 0


def main(words: list[str]) -> None:
    """Runs the combinations with these names, or all; exits with the names of those that failed."""
    end = words.index("--") if "--" in words else len(words)
    (wheels, *names), options = words[:end], words[end + 1 :]
    known = {combination.name: combination for combination in combinations(ROOT)}
    if unknown := set(names) - known.keys():
        raise SystemExit(f"no such combination: {', '.join(sorted(unknown))}; choose from {', '.join(known)}")
    failed = [name for name in names or known if not passes(known[name], Path(wheels).resolve(), options)]
    if failed:
        raise SystemExit(f"tests failed with: {', '.join(failed)}")


if __name__ == "__main__":
    main(sys.argv[1:])
