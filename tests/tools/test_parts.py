"""`make test` stops at its first failed part. `make test-all` continues, and later resumes."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.driver import ROOT

MAKE = """#!/bin/sh
echo "making $2"
test "$2" != editing || echo edited >source
test "$2" != broken || test -f ../repaired || exit 7
"""
RESUME = ("--resume", "../passed")


class Outcome(NamedTuple):
    code: int
    made: list[str]
    summary: list[str]


@pytest.fixture(autouse=True)
def _checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Enters a repository with a committed and a new file, whose `make` only prints its target."""
    (tmp_path / "make").write_text(MAKE)
    (tmp_path / "make").chmod(0o755)
    (tmp_path / "checkout").mkdir()
    monkeypatch.chdir(tmp_path / "checkout")
    monkeypatch.setenv("MAKE", str(tmp_path / "make"))
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    Path("source").write_text("first")
    for words in ("init", "add .", "-c user.name=test -c user.email=test@example.com commit -m first"):
        subprocess.run(["git", *words.split()], check=True)
    Path("new").write_text("first")


def run(*parts: str) -> Outcome:
    done = subprocess.run([ROOT / "tools/parts.sh", *parts], capture_output=True, text=True)
    assert done.stderr == ""
    output, _, summary = done.stdout.partition("\n== Minutes of each part\n")
    made = [line.removeprefix("making ") for line in output.splitlines()]
    return Outcome(done.returncode, made, [line.split(maxsplit=1)[1] for line in summary.splitlines()])


def test_parts_are_listed_up_to_the_first_failure() -> None:
    """The exit code is that of the failed part; later parts are not started."""
    assert run("fine", "broken", "late") == (7, ["fine", "broken"], ["fine", "broken FAILED", "together"])


@pytest.mark.parametrize("options", [(), RESUME])
def test_a_failure_in_the_background_counts(options: tuple[str, ...]) -> None:
    assert run(*options, "broken&", "fine").code == 7


def test_only_failed_parts_are_repeated_until_all_have_passed() -> None:
    parts = (*RESUME, "beside&", "broken", "late")
    assert run(*parts)[:2] == (7, ["broken", "late", "beside"])
    second = run(*parts)
    assert second[:2] == (7, ["broken"])
    assert "late has passed earlier" in second.summary
    Path("../repaired").touch()
    assert run(*parts)[:2] == (0, ["broken"])
    assert run(*parts)[:2] == (0, ["broken", "late", "beside"])


@pytest.mark.parametrize("file", ["source", "new", "another"])
def test_a_change_repeats_all_parts(file: str) -> None:
    run(*RESUME, "fine", "broken")
    Path(file).write_text("second")
    assert run(*RESUME, "fine", "broken").made == ["fine", "broken"]


def test_a_part_during_which_the_source_changes_is_repeated() -> None:
    run(*RESUME, "editing", "broken")
    Path("source").write_text("first")
    assert run(*RESUME, "editing", "broken").made == ["editing", "broken"]


def test_nothing_is_skipped_outside_a_repository() -> None:
    shutil.rmtree(".git")
    run(*RESUME, "fine", "broken")
    assert run(*RESUME, "fine", "broken").made == ["fine", "broken"]
