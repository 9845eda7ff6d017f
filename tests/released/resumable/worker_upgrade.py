"""Lets the workers of a real older build and those of this one serve the same runs.

    python -m tests.released.resumable.worker_upgrade ../older/.venv/bin/lh [--only in-turn] [--key]

The older build must be a59bcc16 or later, with Pydantic AI. It deploys the workflows, and this build is the server.

* `rollback`: this build takes the runs to their waits, with every encoding, and the older one finishes them.
* `in-turn`: the builds alternate after each round of tasks and activations.
* `together`: both execute everything at the same time, which includes early activations.

Workers of 0.2.0 and 0.3.0 may turn a worker-supplied list into a copy, which is accepted only if the older build has
that fault. `test_mixed_workers.py` runs this with the latest release and with two processes of this
build.
"""

import argparse
import asyncio
import itertools
import json
import os
import shutil
import sys
import tempfile
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from subprocess import PIPE

from littlehorse.client import AsyncClient
from tests.released.operated import settings
from tests.released.resumable.archives import CODE_KEY
from tests.released.resumable.scenes import LARGE_STATE, SCENES, finish_runs, leave_runs
from tests.released.workflows import waiting
from tests.support.driver import ROOT, ServerProcess

TURN_SECONDS = 0.5
# In how many runs both builds must have executed activations. Together, the server decides which one does.
SHARED_RUNS_MIN = {"rollback": 20, "in-turn": 15, "together": 10}


class Build:
    """The workers of one build: a process that runs `turn_taker.py`."""

    def __init__(self, name: str, process: asyncio.subprocess.Process) -> None:
        self.name = name
        self._process = process

    async def ask(self, command: str) -> str:
        """Sends a command, and returns the line that answers it."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{command}\n".encode())
        line = await self._process.stdout.readline()
        assert line, f"the {self.name} workers have ended"
        return line.decode()


@asynccontextmanager
async def started(name: str, python: Path, log: Path) -> AsyncIterator[Build]:
    """Runs the process of a build during the block."""
    command = (python, "-m", "tests.released.resumable.turn_taker")
    with log.open("w") as errors:
        process = await asyncio.create_subprocess_exec(*command, cwd=ROOT, stdin=PIPE, stdout=PIPE, stderr=errors)
    try:
        yield Build(name, process)
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


class Rollout:
    """Serves the stages of the scenes with two builds."""

    def __init__(self, older: Build, newer: Build) -> None:
        self._older = older
        self._newer = newer
        self._turns = itertools.cycle((older, newer))
        self.activators: dict[str, list[str]] = defaultdict(list)
        """The builds that have executed the activations of each run."""

    async def _end_turn(self, build: Build) -> None:
        report = json.loads(await build.ask("stop"))
        for run_id in report["activated"]:
            self.activators[run_id].append(build.name)
        for run_id, effects in report["effects"].items():
            waiting.EFFECTS[run_id] += effects

    @asynccontextmanager
    async def _working(self, stage: str, *builds: Build) -> AsyncIterator[None]:
        for build in builds:
            await build.ask(f"{stage} all")
        yield
        for build in builds:
            await self._end_turn(build)

    def rollback(self, stage: str) -> AbstractAsyncContextManager[None]:
        """Lets the older build execute the last stage, and the newer one the others."""
        return self._working(stage, self._older if stage == "complete" else self._newer)

    def together(self, stage: str) -> AbstractAsyncContextManager[None]:
        """Lets both builds execute everything during the block.

        The build that polls first gets a run (04/TW-21) and keeps it (04/E-2001). They swap places for the last stage.
        """
        if stage == "complete":
            return self._working(stage, self._newer, self._older)
        return self._working(stage, self._older, self._newer)

    @asynccontextmanager
    async def in_turn(self, stage: str) -> AsyncIterator[None]:
        """Lets one build execute the queued tasks and then the activations that follow, and then the other build."""
        is_over = False

        async def alternate() -> None:
            for build in self._turns:
                for part in ("tasks", "activations"):
                    await build.ask(f"{stage} {part}")
                    await asyncio.sleep(TURN_SECONDS)
                    await self._end_turn(build)
                if is_over:
                    return

        async with asyncio.TaskGroup() as group:
            group.create_task(alternate())
            yield
            is_over = True


async def serve_runs(scene: str, older_python: Path, folder: Path, address: str) -> None:
    """Takes a run of each workflow from its start to its end, and checks the outcomes and effects."""
    scenes = SCENES | {"large-state": LARGE_STATE}
    waiting.EFFECTS.clear()
    async with (
        started("older", older_python, folder / "older.log") as older,
        started("newer", Path(sys.executable), folder / "newer.log") as newer,
        AsyncClient() as client,
    ):
        await asyncio.gather(older.ask("deploy"), newer.ask("compile"))
        rollout = Rollout(older, newer)
        serve = {"rollback": rollout.rollback, "in-turn": rollout.in_turn, "together": rollout.together}[scene]
        await leave_runs(client, scenes, serve)
        await finish_runs(client, scenes, serve, address, may_copy_globals=await older.ask("aliases") == "False\n")
    shared = sum(len(set(builds)) == 2 for builds in rollout.activators.values())
    activations = sum(map(len, rollout.activators.values()))
    print(f"{scene}: all runs have ended correctly; {activations} activations, {shared} runs with both builds")
    assert shared >= SHARED_RUNS_MIN[scene]


def main() -> None:
    """Runs each scene on a server of its own. The data and logs of a failed one are kept."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("older", type=Path, help="the program `lh` of the older release, beside its `python`")
    parser.add_argument("--only", choices=SHARED_RUNS_MIN, help="run only this scene")
    parser.add_argument("--key", action="store_true", help="give deployments and workers LHC_CODE_KEY")
    arguments = parser.parse_args()
    if arguments.key:
        os.environ["LHC_CODE_KEY"] = CODE_KEY
    for scene in [arguments.only] if arguments.only else SHARED_RUNS_MIN:
        folder = Path(tempfile.mkdtemp(prefix="lh-upgrade-"))
        print(f"{scene}: data and logs are in {folder}", flush=True)
        os.environ["XDG_CONFIG_HOME"] = str(folder / "configuration")
        server = ServerProcess(folder / "server", "--shards", "1", "--movable-clock")
        try:
            os.environ.update(settings(server.start()))
            asyncio.run(serve_runs(scene, arguments.older.absolute().with_name("python"), folder, server.address))
        finally:
            server.kill()
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
