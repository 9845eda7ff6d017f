"""`make` documents itself: every public target has one line."""

import itertools
import os
import re
import shlex
import subprocess
from collections import Counter
from pathlib import Path

import pytest
import yaml

TARGETS = {
    "build",
    "release",
    "release-pgo",
    "wheel",
    "run",
    "check",
    "test",
    "test-all",
    "verify",
    "fix",
    "bench",
    "bench-goals",
    "bench-suites",
    "load",
    "load-web",
    "fuzz",
    "sim",
    "kill-walk",
    "status",
}


def test_make_alone_lists_the_main_targets(repository: Path) -> None:
    """Its last line leads to the other targets."""
    lines = subprocess.check_output(["make", "--no-print-directory"], cwd=repository, text=True).splitlines()
    names = [line.split()[1] for line in lines]
    assert (len(names), names[0], names[-1]) == (10, "run", "help-all")


def test_help_names_every_target(repository: Path) -> None:
    """`make help-all` lists the targets in groups, one line each, and builds nothing."""
    done = subprocess.run(
        ["make", "--no-print-directory", "help-all"], cwd=repository, capture_output=True, text=True, check=True
    )
    lines = [line for line in done.stdout.splitlines() if line]
    assert [line for line in lines if not line.startswith(" ")][:2] == ["Build and run:", "Check:"]
    rows = [line.split(maxsplit=2) for line in lines if line.startswith(" ")]
    assert {name for _, name, _ in rows} >= TARGETS
    assert all(made == "make" and explained for made, _, explained in rows)


def planned(repository: Path, stamps: Path, target: str) -> str:
    """Returns the commands of a target, given these stamp files of earlier builds."""
    command = ["make", "--no-print-directory", "--dry-run", target, f"STAMPS={stamps}"]
    environment = {name: value for name, value in os.environ.items() if name not in ("EXTENSION", "MAKEFLAGS")}
    return subprocess.check_output(command, cwd=repository, env=environment, text=True)


def test_an_optimised_build_is_not_replaced_by_a_slower_one(repository: Path, tmp_path: Path) -> None:
    """After `make release`, `make build` without a change does nothing. In reverse order, the build is optimised."""
    for stamp in ("prerequisites", "requirements", "model", "quick"):
        (tmp_path / stamp).touch()
    assert "maturin" not in planned(repository, tmp_path, "build")
    assert "maturin develop --locked --release" in planned(repository, tmp_path, "release")
    assert f"touch {tmp_path}/quick {tmp_path}/release" in planned(repository, tmp_path, "release")
    (tmp_path / "release").touch()
    assert "maturin" not in planned(repository, tmp_path, "release")


def test_the_long_tests_get_a_build_with_assertions(repository: Path, tmp_path: Path) -> None:
    """It replaces the build of `make release`, which has none."""
    for stamp in ("prerequisites", "requirements", "model", "quick", "release"):
        (tmp_path / stamp).touch()
    builds = {line for line in planned(repository, tmp_path, "test-rest").splitlines() if "maturin develop" in line}
    assert [line.split()[-2:] for line in builds] == [["--config", ".cargo/checked.toml"]]


def commands_of_tests(repository: Path, *targets: str) -> list[list[str]]:
    """Returns the words of the commands with which targets run tests."""
    command = ["make", "--dry-run", "--no-builtin-rules", "--old-file=ready", "--old-file=build", *targets]
    lines = subprocess.run(command, cwd=repository, capture_output=True, text=True, check=True).stdout.splitlines()
    return [shlex.split(line) for line in lines if re.search(r"-m pytest .*-m |^cargo test", line)]


def selected_tests(repository: Path, commands: list[list[str]]) -> Counter[tuple[str, ...]]:
    """Counts how often each test file is run, by each Python and with each choice of marks."""
    selected: Counter[tuple[str, ...]] = Counter()
    for words in commands:
        if words[0] == "cargo":
            selected[tuple(words)] += 1
            continue
        pairs = list(itertools.pairwise(words))
        ignored = [repository / word for flag, word in pairs if flag == "--ignore"]
        folders = [repository / word for flag, word in pairs if flag != "--ignore" and word.startswith("tests")]
        marks = [word for flag, word in pairs if flag == "-m"][-1]
        for file in (file for folder in folders for file in folder.rglob("test_*.py")):
            if not any(file.is_relative_to(folder) for folder in ignored):
                selected[words[0], marks, str(file)] += 1
    return selected


def test_the_jobs_on_github_run_each_test_once(repository: Path) -> None:
    """Together, their targets are those of `.ci/run`."""
    workflow = yaml.safe_load((repository / ".github/workflows/ci.yml").read_text())
    targets = " ".join(workflow["jobs"]["test"]["strategy"]["matrix"]["targets"]).split()
    assert {"verify", "test-wheel"} <= set(targets)
    in_jobs = selected_tests(repository, commands_of_tests(repository, *targets))
    in_make_test = selected_tests(repository, commands_of_tests(repository, "test-rust", "test-python", "test-wire"))
    assert len(in_make_test) > 300
    assert in_jobs == in_make_test


def test_continuous_integration_also_runs_the_costly_tests(repository: Path) -> None:
    """`make test` alone leaves them out."""
    assert "\nexport COSTLY=1\n" in (repository / ".ci/run").read_text()
    parts = ("test-rust", "test-python", "test-wire")
    complete = {word for words in commands_of_tests(repository, *parts, "COSTLY=1") for word in words}
    cheap = {word for words in commands_of_tests(repository, *parts, "COSTLY=") for word in words}
    assert complete - cheap == {"not slow", "not once"}
    assert cheap - complete > {"not slow and not costly", "not once and not costly"}


def test_the_long_tiers_run_each_test_once(repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`make test-all` and `make test-bench` share all files between their parts, and select the costly tests too."""
    for name in ("COSTLY", "MAKEFLAGS"):
        monkeypatch.delenv(name, raising=False)
    commands = commands_of_tests(repository, "test-all", "test-bench", f"STAMPS={tmp_path}")
    selected = selected_tests(repository, [words for words in commands if words[0] == ".venv/bin/python"])
    files = [file for file in repository.glob("tests/**/test_*.py") if file.parent.name not in ("packaging", "tidy")]
    assert selected == {(".venv/bin/python", marks, str(file)): 1 for file in files for marks in ("slow", "not slow")}
