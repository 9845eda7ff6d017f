"""Rolls out the edits of some generated programs, on a server of their own.

1. The old release starts a run of each program, which stops at an event or in the queue of a task.
2. The new release deploys the edits that the check accepts, and starts a run of each.
3. Both releases work together, until the new runs and some of the old ones have ended.
4. The old release stops, and the other old runs get their last event.
"""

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
from tests.durable.versions.programs import HEADER, Case, Release
from tests.support.driver import eventually

SEEDS_PER_SERVER = 80
PATIENCE_SECONDS = 600
"""Time without any progress after which runs count as stuck. No load comes near it."""


class _Process:
    """A running `process.py`. `refused` has the reasons by seed."""

    def __init__(self, stack: contextlib.ExitStack, folder: Path, releases: list[Release], held: list[str]) -> None:
        folder.mkdir()
        for each in releases:
            (folder / f"shop_{each.seed}.py").write_text(HEADER + each.classes() + each.code())
        (folder / "errors.py").write_text("".join(each.error_class() for each in releases if each.is_error_moved))
        environment = os.environ | {"RELEASE": folder.name, "SERVED": str(folder.parent / "served")}
        command, pipe = [sys.executable, "-P", str(Path(__file__).with_name("process.py")), *held], subprocess.PIPE
        log = stack.enter_context((folder / "log").open("w"))
        process = subprocess.Popen(command, cwd=folder, env=environment, stdin=pipe, stdout=pipe, stderr=log, text=True)
        self._process: Any = stack.enter_context(process)
        stack.callback(process.kill)
        reasons, state = self._process.stdout.readline(), self._process.stdout.readline()
        assert state, (folder / "log").read_text()
        self.refused = {int(seed): reason for seed, reason in json.loads(reasons).items()}

    def serve(self, tasks: Iterable[str]) -> None:
        print(*tasks, file=self._process.stdin, flush=True)

    def stop(self) -> None:
        self._process.stdin.close()
        assert self._process.wait() == 0


def _served(root: Path) -> dict[str, dict[int, str]]:
    """Returns the release that has executed each step, by run."""
    served = defaultdict[str, dict[int, str]](dict)
    for line in (root / "served").read_text().split("\n")[:-1]:
        run, step, release = line.split()
        served[run][int(step)] = release
    return served


def _results(runs: dict[Any, Run], root: Path, patience: float) -> Iterator[tuple[Any, Any]]:
    """Yields the result of each run, or why it has failed or is stuck."""
    progress, since = 0, time.monotonic()
    for key, run in runs.items():
        while True:
            try:
                yield key, run.result(timeout=1)
                since = time.monotonic()
            except RunFailed as error:
                yield key, str(error)
            except TimedOut:
                if progress != (progress := (root / "served").stat().st_size):
                    since = time.monotonic()
                if time.monotonic() < since + patience:
                    continue
                yield key, run.explain()
            break


def _start(client: Client, case: Case, release: str, events: int) -> Run:
    run = client.start(f"main-{case.old.seed}", inputs={"run": f"{case.old.seed}-{release}"})
    _send(run, events)
    return run


def _send(run: Run, events: int) -> None:
    for _ in range(events):
        run.send_event("go")


def _difference(case: Case, release: str, result: Any, served: dict[int, str]) -> str:
    try:
        expected = case.expected(release, served)
    except Exception as error:  # CPython fails, or a step was not executed
        expected = repr(error)
    if release == "old" and "enum member" in case.edits and "is newer than the code of this run" in str(result):
        return ""  # it has examined a member that it does not know (03/E-2460)
    return "" if result == expected else f"{case.edits}: the {release} run has {result!r}, not {expected!r}"


def outcomes_of(seeds: Iterable[int], patience: float = PATIENCE_SECONDS) -> Iterator[tuple[int, str, str]]:
    """Yields each seed with how it was refused, or whether its runs are `right` or `wrong`, and with details."""
    cases = {seed: Case.of(seed) for seed in seeds}
    with Server() as server, tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        root = Path(name)
        (root / "served").touch()
        stack.enter_context(mock.patch.dict(os.environ, server.settings | {"XDG_CONFIG_HOME": name}))
        client = stack.enter_context(Client())
        held = [f"{it.held}-{seed}" for seed, it in cases.items() if it.held]
        moved = {f"{name}-{seed}" for seed, it in cases.items() for name in it.moved}
        old = _Process(stack, root / "old", [it.old for it in cases.values()], sorted({*held, *moved}))
        runs = {(seed, "old"): _start(client, it, "old", it.early_events) for seed, it in cases.items()}
        steps = sum(it.tasks_before_stop for it in cases.values())
        eventually(lambda: sum(map(len, _served(root).values())) >= steps or None, "the runs wait", PATIENCE_SECONDS)
        new = _Process(stack, root / "new", [it.new for it in cases.values()], [])
        for seed, reason in new.refused.items():
            yield seed, cases.pop(seed).refusal, reason
        old.serve(name for name in held if name not in moved)
        mixed = {(seed, "new"): _start(client, it, "new", it.waits) for seed, it in cases.items()}
        for seed, case in cases.items():
            _send(runs[seed, "old"], case.waits - case.early_events - case.outlives_old_workers)
        late = {(seed, "old"): runs[seed, "old"] for seed, it in cases.items() if it.outlives_old_workers}
        mixed |= {key: run for key, run in runs.items() if key[0] in cases and key not in late}
        wrong: set[int] = set()
        for batch in (mixed, late):
            if batch is late:
                old.stop()
                for run in late.values():
                    _send(run, 1)
            for (seed, release), result in _results(batch, root, patience):
                difference = _difference(cases[seed], release, result, _served(root)[f"{seed}-{release}"])
                if difference and seed not in wrong:
                    wrong.add(seed)
                    yield seed, "wrong", difference
        served = _served(root)
    yield from ((seed, "right", " ".join(served[f"{seed}-old"].values())) for seed in sorted(cases.keys() - wrong))
