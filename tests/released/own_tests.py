"""Runs the last release's own tests of the client, `lh`, HTTP and the examples, unchanged, against this build.

    python -m tests.released.own_tests [OPTIONS OF PYTEST]

Those tests are programs that were written against the release. Each that fails must be in `own_tests.txt`, with the
wrong result that was corrected. An entry whose test passes is an error too.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

from tests.released.sdk import LAST_RELEASE, check_out
from tests.support.driver import ROOT

EXCEPTIONS = Path(__file__).with_name("own_tests.txt")
# The folders have moved since 0.4.0, so each release has only some of these.
FOLDERS = ("tests/client", "tests/cli", "tests/http_api", "tests/web/api", "tests/interfaces", "tests/examples")
RELEASED_PATHS = ("tests", "examples", "docs", "tools", "bench", "deploy", "pyproject.toml", "README.md")
CURRENT_PATHS = (".venv", "python", "proto", "Cargo.toml")
_PYTEST_HAS_RUN = (0, 1)


def exceptions() -> set[str]:
    """Returns the tests that may fail, as `module::function`. Each paragraph of the file begins with its reason."""
    tests = set()
    for paragraph in EXCEPTIONS.read_text().split("\n\n"):
        assert paragraph.startswith("#"), f"no reason for {paragraph}"
        tests |= {line for line in paragraph.splitlines() if not line.startswith("#")}
    return tests


def outcomes(report: Path) -> dict[str, bool]:
    """Returns for each test function of a JUnit report whether all its cases have passed."""
    passed: dict[str, bool] = {}
    for case in ElementTree.parse(report).iter("testcase"):
        name = f"{case.get('classname')}::{case.get('name', '').partition('[')[0]}".removeprefix("::")
        has_failed = any(case.find(kind) is not None for kind in ("failure", "error"))
        passed[name] = passed.get(name, True) and not has_failed
    return passed


def problems(passed: dict[str, bool], expected: set[str]) -> list[str]:
    """Returns the unexpected failures, and the exceptions that are no longer needed."""
    failures = [f"{name} fails with this build" for name, is_ok in passed.items() if not is_ok and name not in expected]
    stale = [f"{name} passes: remove it from {EXCEPTIONS.name}" for name in sorted(expected) if passed.get(name)]
    return failures + stale


def run(folder: Path, options: list[str]) -> dict[str, bool]:
    """Runs the tests in an empty folder."""
    check_out(LAST_RELEASE, folder, *RELEASED_PATHS)
    for name in CURRENT_PATHS:
        (folder / name).symlink_to(ROOT / name)
    folders = [name for name in FOLDERS if (folder / name).is_dir()]
    report = folder / "report.xml"
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-m",
        "not slow",
        "--continue-on-collection-errors",
        f"--junitxml={report}",
    ]
    done = subprocess.run(
        [*command, *folders, *options], cwd=folder, env=os.environ | {"LH_BINARY": str(ROOT / ".venv/bin/lh")}
    )
    assert done.returncode in _PYTEST_HAS_RUN, "pytest could not run the tests"
    return outcomes(report)


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="lh-last-release-") as folder:
        passed = run(Path(folder), sys.argv[1:])
    found = problems(passed, exceptions())
    print(*found, sep="\n")
    print(f"{sum(passed.values())} of {len(passed)} tests of {LAST_RELEASE} pass, and {len(found)} need attention")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
