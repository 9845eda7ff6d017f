"""Makes backups of a server under load, and restores, starts and checks each: `python -m tests.faults.backups`.

A restored server must start and have every run that was acknowledged before the backup began. Every run must be able to
finish, with each step counted once.
"""

import argparse
import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from littlehorse.model import (
    COMPLETED,
    RUNNING,
    LHStatus,
    ListTaskRunsRequest,
    LittleHorseStub,
    SearchWfRunRequest,
    TaskStatus,
    VariableId,
    WfRunId,
    WfRunIdList,
)
from tests.faults.load_client import LoadClient
from tests.faults.test_kill import STEPS, deploy
from tests.faults.tracing import SMALL_SEGMENTS
from tests.support.driver import LH, ServerProcess

RUNS_IN_FLIGHT = 50
STARTERS = 1
POLLERS = 4
# Time for the runs of a restored server to end: attempts of former workers must time out first.
END_SECONDS = 120
# Time-out of a command that makes or checks a copy on a busy machine.
COMMAND_SECONDS = 600
# Number of runs that are read completely.
SAMPLE = 100
PAGE = 1000
# A new server with an empty directory is used after so many backups, to limit the size of the last ones.
BACKUPS_PER_SERVER = 10


@dataclass
class RestoredRuns:
    """Numbers of runs in a restored server."""

    runs: int
    live: int


def lh(*arguments: str | Path, address: str = "", program: str = LH) -> "subprocess.CompletedProcess[str]":
    """Runs `lh`. Commands that call a server need its address."""
    host, _, port = address.rpartition(":")
    environment = os.environ | ({"LHC_API_HOST": host, "LHC_API_PORT": port} if address else {})
    return subprocess.run(
        [program, *arguments], capture_output=True, text=True, env=environment, timeout=COMMAND_SECONDS
    )


def run_lh(*arguments: str | Path, address: str = "", program: str = LH) -> str:
    """Runs an `lh` command that must succeed; returns its output."""
    outcome = lh(*arguments, address=address, program=program)
    assert outcome.returncode == 0, outcome.stdout + outcome.stderr
    return outcome.stdout


async def make_backups(folder: Path, backups: int, pause_seconds: float) -> list[RestoredRuns]:
    """Makes so many backups of a server under load, and checks each while the load continues."""
    server = ServerProcess(folder / "original", "--shards", "2", "--memory-limit", "64MiB")
    server.environment = SMALL_SEGMENTS
    deploy(await asyncio.to_thread(server.start))
    load = LoadClient(server.address, "count", "add-one", STEPS)
    found = []
    try:
        await load.start(RUNS_IN_FLIGHT, STARTERS, POLLERS)
        for number in range(backups):
            enough = load.reports + RUNS_IN_FLIGHT
            await load.wait_until(lambda enough=enough: load.reports >= enough, END_SECONDS)  # type: ignore[misc]
            acknowledged, backup = set(load.acknowledged), folder / f"backup-{number}"
            await asyncio.to_thread(run_lh, "backups", "create", backup, address=server.address)
            found.append(await check_backup(backup, folder / "restored", acknowledged))
            shutil.rmtree(backup)
            await asyncio.sleep(pause_seconds)
        load.check()
    finally:
        await load.stop()
        server.kill()
    return found


async def check_backup(backup: Path, data_dir: Path, acknowledged: set[str]) -> RestoredRuns:
    """Restores a backup, starts a server on it, and waits until all its runs have ended."""
    await asyncio.to_thread(run_lh, "backups", "restore", backup, data_dir)
    server = ServerProcess(data_dir, "--memory-limit", "64MiB")
    server.environment = SMALL_SEGMENTS
    load = LoadClient(await asyncio.to_thread(server.start), "count", "add-one", STEPS)
    try:
        stub = deploy(server.address).stub()
        live = set(await asyncio.to_thread(all_runs, stub, RUNNING))
        runs = await asyncio.to_thread(all_runs, stub)
        lost = acknowledged - set(runs)
        assert not lost, f"{len(lost)} acknowledged runs are not in {backup}, e.g. {min(lost)}"
        twice = [wf_run_id for wf_run_id, times in runs.items() if times > 1]
        assert not twice, f"found twice: {twice[:10]}"
        await load.start(0, 0, POLLERS)
        await load.wait_finished(live, END_SECONDS)
        load.check()
        for wf_run_id in [*live, *sorted(runs)[:SAMPLE]]:
            await asyncio.to_thread(check_run, stub, wf_run_id)
    finally:
        await load.stop()
        server.kill()
    shutil.rmtree(data_dir)
    return RestoredRuns(len(runs), len(live))


def all_runs(stub: LittleHorseStub, status: "LHStatus.ValueType | None" = None) -> Counter[str]:
    """Returns how often a search finds each run (with this status)."""
    found: Counter[str] = Counter()
    bookmark = None
    while True:
        request = SearchWfRunRequest(wf_spec_name="count", status=status, limit=PAGE, bookmark=bookmark)
        page: WfRunIdList = stub.SearchWfRun(request)
        found.update(wf_run_id.id for wf_run_id in page.results)
        if not page.HasField("bookmark"):
            return found
        bookmark = page.bookmark


def check_run(stub: LittleHorseStub, wf_run_id: str) -> None:
    """Checks that each step of the run was counted once."""
    id = WfRunId(id=wf_run_id)
    assert stub.GetWfRun(id).status == COMPLETED
    assert stub.GetVariable(VariableId(wf_run_id=id, thread_run_number=0, name="count")).value.int == STEPS
    task_runs = stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=id)).results
    succeeded = [[one for one in task.attempts if one.status == TaskStatus.TASK_SUCCESS] for task in task_runs]
    assert [len(attempts) for attempts in succeeded] == [1] * STEPS, f"{wf_run_id}: each step counts once"


def main() -> int:
    """Makes the backups and prints a summary; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.faults.backups", description=__doc__)
    parser.add_argument("--backups", type=int, default=100)
    parser.add_argument("--pause", type=float, default=1, help="seconds between two of them")
    chosen = parser.parse_args()
    started, found = time.monotonic(), list[RestoredRuns]()
    while len(found) < chosen.backups:
        with tempfile.TemporaryDirectory(prefix="lh-backups-") as folder:
            backups = min(BACKUPS_PER_SERVER, chosen.backups - len(found))
            found += asyncio.run(make_backups(Path(folder), backups, chosen.pause))
        print(f"{len(found)} backups were restored and started", flush=True)
    runs, live = sum(one.runs for one in found), sum(one.live for one in found)
    print(
        f"{len(found)} backups in {time.monotonic() - started:.0f} s. All started, with all acknowledged runs: "
        f"{runs} runs, {live} of them in the middle of their steps, none lost, nothing twice"
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())
