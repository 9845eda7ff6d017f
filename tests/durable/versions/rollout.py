"""Rolls out the edits of some generated programs with `lh`, on a server of their own."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

from littlehorse.client import Client, Run, RunFailed, TimedOut
from littlehorse.testing import Server
from tests.durable.versions.programs import EDITS, HEADER, Case, Release
from tests.support.driver import eventually

SEEDS_PER_SERVER = 40
_LH = (sys.executable, "-m", "littlehorse.cli.main")
_RESULTS_SECONDS = 180


def _write(folder: Path, releases: list[Release]) -> Path:
    folder.mkdir(exist_ok=True)
    (folder / "shop.py").write_text(HEADER + "".join(each.classes() + each.code() for each in releases))
    (folder / "errors.py").write_text("".join(each.error_class() for each in releases if each.is_error_moved))
    return folder


def _deploy(folder: Path, *options: str) -> str:
    done = subprocess.run(
        [*_LH, "deploy", "shop.py", *options], cwd=folder, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0 or ("--check" in options and done.stdout), done.stderr
    return done.stdout


@contextlib.contextmanager
def _working(folder: Path) -> Iterator[None]:
    environment = os.environ | {"RELEASE": folder.name, "SERVED": str(folder.parent / "served")}
    with (folder / "log").open("w") as log:
        worker = subprocess.Popen([*_LH, "work", "shop.py"], cwd=folder, env=environment, stdout=log, stderr=log)
        try:
            yield
        finally:
            worker.kill()
            worker.wait()


def _result(run: Run, deadline: float) -> Any:
    try:
        return run.result(timeout=max(deadline - time.monotonic(), 0.1))
    except RunFailed as error:
        return str(error)
    except TimedOut:
        return run.explain()


def _refusal(case: Case) -> str:
    if all(EDITS[name][0] for name in case.edits):
        return "refused, although harmless"
    return "refused" if case.can_harm else "refused, although the run has passed the task"


def outcomes_of(seeds: Iterable[int]) -> dict[int, tuple[str, str]]:
    """Returns for each seed whether it was refused, and else whether an old and a new run are `right` or `wrong`."""
    cases = {seed: Case.of(seed) for seed in seeds}
    with Server() as server, tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        root = Path(name)
        settings = server.settings | {"XDG_CONFIG_HOME": name, "PYTHONDONTWRITEBYTECODE": "1"}
        stack.enter_context(mock.patch.dict(os.environ, settings))
        client = stack.enter_context(Client())
        _deploy(old := _write(root / "old", [each.old for each in cases.values()]))
        stack.enter_context(_working(old))
        runs = {(seed, "old"): client.start(f"main-{seed}", inputs={"run": f"{seed}-old"}) for seed in cases}
        report = _deploy(_write(root / "new", [each.new for each in cases.values()]), "--check", "--output", "json")
        refused = {int(each["workflow"].rpartition("-")[2]) for each in json.loads(report)["harms"]}
        _deploy(new := _write(root / "new", [it.old if seed in refused else it.new for seed, it in cases.items()]))
        stack.enter_context(_working(new))
        eventually(lambda: "Working" in (new / "log").read_text() or None, "the new workers poll", _RESULTS_SECONDS)
        runs |= {(seed, "new"): client.start(f"main-{seed}", inputs={"run": f"{seed}-new"}) for seed in cases}
        runs = {key: run for key, run in runs.items() if key[0] not in refused}
        for run in runs.values():
            run.send_event("go")
        deadline = time.monotonic() + _RESULTS_SECONDS
        results = {key: _result(run, deadline) for key, run in runs.items()}
        served = defaultdict[str, dict[int, str]](dict)
        for run_name, step, release in map(str.split, (root / "served").read_text().splitlines()):
            served[run_name][int(step)] = release
    outcomes = {seed: (_refusal(case) if seed in refused else "right", "") for seed, case in cases.items()}
    for (seed, release), result in results.items():
        try:
            expected = cases[seed].expected(release, served[f"{seed}-{release}"])
        except Exception as error:  # CPython fails, or a step was not executed
            expected = repr(error)
        if result != expected:
            outcomes[seed] = "wrong", f"{cases[seed].edits}: the {release} run has {result!r}, not {expected!r}"
    return outcomes
