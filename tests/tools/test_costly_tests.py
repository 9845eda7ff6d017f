"""`make test` keeps the cheap tests and the journeys, and leaves out as few others as its budget allows."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.costly import JOURNEYS, listed_tests
from tools.costly_tests import choose_costly, seconds_by_test

SECONDS = {
    "journey[large]": 9,
    "journey[small]": 8,
    "repetition": 5,
    "variation": 2,
    "a::shared fixtures": 4,
    "cheap": 0.25,
}


@pytest.mark.parametrize(
    ("budget", "costly"),
    [(29, []), (15, ["journey[large]", "repetition"]), (0, ["journey[large]", "repetition", "variation"])],
)
def test_the_most_expensive_tests_leave_first(budget: float, costly: list[str]) -> None:
    assert choose_costly(SECONDS, ["journey"], budget) == costly


def test_only_the_python_tests_of_make_test_count(tmp_path: Path) -> None:
    (tmp_path / "1").write_text("1\t0\tcollection\n1\t2\ttests/wire/a.py::b\n9\t0\ttests/tidy/a.py::b\n")
    (tmp_path / "2").write_text("9\t0\trust/lh_sim/seeds\n0.5\t0\ttests/wire/a.py::b\n")
    assert seconds_by_test(tmp_path) == {"tests/wire/a.py::b": 3.5}


def test_a_listed_test_can_be_deselected(repository: Path, tmp_path: Path) -> None:
    (tmp_path / "costly.py").write_text((repository / "tests/support/costly.py").read_text())
    (tmp_path / "costly.txt").write_text("# a comment\ntest_two.py::test_listed\ntest_two.py::test_removed\n")
    (tmp_path / "test_two.py").write_text("def test_listed(): assert False\ndef test_new(): assert True\n")
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "costly", "-m", "not costly"]
    assert "1 passed, 1 deselected" in subprocess.check_output(command, cwd=tmp_path, text=True)


def test_the_journeys_exist(repository: Path) -> None:
    journeys = [journey.split("::") for journey in listed_tests(JOURNEYS)]
    assert len(journeys) > 20
    assert [name for file, name in journeys if f"def {name}(" not in (repository / file).read_text()] == []
