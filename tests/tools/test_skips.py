"""With LH_TEST_NO_SKIPS=1, every way to skip a test fails, unless its reason is listed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
import pytest

@pytest.fixture
def program():
    pytest.skip(REASON)

def test_in_the_body():
    pytest.skip(REASON)

def test_in_a_fixture(program):
    pass

@pytest.mark.skipif(True, reason=REASON)
def test_by_a_mark():
    pass

@pytest.mark.xfail
def test_known_to_fail():
    raise ValueError
"""
MODULE = "import pytest\npytest.importorskip('no_such_package', reason=REASON)\n"


@pytest.mark.parametrize(
    ("setting", "reason", "summary"),
    [
        ("1", "needs Chromium", "1 failed, 1 xfailed, 3 errors"),
        ("1", "only root can mount", "4 skipped, 1 xfailed"),
        ("", "needs Chromium", "4 skipped, 1 xfailed"),
    ],
)
def test_only_listed_skips_pass(repository: Path, tmp_path: Path, setting: str, reason: str, summary: str) -> None:
    """In the body, in a fixture, by a mark, and of a whole module. An expected failure is no skip."""
    for name, text in (("test_some.py", TESTS), ("test_module.py", MODULE)):
        (tmp_path / name).write_text(text.replace("REASON", repr(reason)))
    command = [sys.executable, "-m", "pytest", "-p", "tests.support.skips", "--continue-on-collection-errors"]
    environment = os.environ | {
        "PYTHONPATH": str(repository),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "LH_TEST_NO_SKIPS": setting,
    }
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert summary in done.stdout.splitlines()[-1], done.stdout
