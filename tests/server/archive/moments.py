"""Archives the log of a server under load, and restores random moments: `python -m tests.server.archive.moments`.

At the end of the load, an observer reads the steps of all runs, which contain their times. A directory that is restored
to a moment must have exactly the steps that had begun by then, and the results that were there.
"""

import argparse
import asyncio
import json
import random
import shutil
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path

from littlehorse.model import ListNodeRunsRequest, LittleHorseStub, NodeRun, WfRunId
from tests.faults.backups import all_runs, run_lh
from tests.faults.load_client import LoadClient
from tests.faults.test_kill import STEPS, deploy
from tests.faults.tracing import SMALL_SEGMENTS
from tests.support.driver import ServerProcess, eventually

RUNS_IN_FLIGHT = 20
POLLERS = 4
LOAD_SECONDS = 60
# How far the archive may be behind on a busy machine.
ARCHIVE_SECONDS = 60
# A start on a machine with other work.
START_SECONDS = 120

Steps = dict[str, list[NodeRun]]


async def restore_moments(folder: Path, restores: int, kills: int, seconds: float) -> int:
    """Restores random moments of a server that is killed several times; returns the number of compared steps."""
    server = ServerProcess(folder / "data", "--shards", "2", "--memory-limit", "64MiB")
    server.environment = SMALL_SEGMENTS
    server.start_seconds = START_SECONDS
    deploy(await asyncio.to_thread(server.start))
    await asyncio.to_thread(run_lh, "backups", "create", folder / "archive", "--follow", address=server.address)
    load = LoadClient(server.address, "count", "add-one", STEPS)
    try:
        await load.start(RUNS_IN_FLIGHT, 1, POLLERS)
        for _ in range(kills + 1):
            enough = load.reports + RUNS_IN_FLIGHT
            await load.wait_until(lambda enough=enough: load.reports >= enough, ARCHIVE_SECONDS)  # type: ignore[misc]
            await asyncio.sleep(seconds / (kills + 1))
            if kills:
                server.kill()
                await asyncio.to_thread(server.start)
        load.check()
        await load.stop()
        ended_ms = time.time_ns() // 1_000_000
        first, last = await asyncio.to_thread(archived_until, server.address, ended_ms)
        recorded = await asyncio.to_thread(read_steps, deploy(server.address).stub())
    finally:
        await load.stop()
        server.kill()
    numbers = random.Random(1)
    # On a busy machine, the archive begins long before the load does.
    began_ms = min(step.arrival_time.ToMilliseconds() for steps in recorded.values() for step in steps)
    moments = [numbers.randint(max(first, began_ms), min(last, ended_ms)) for _ in range(restores)]
    return sum([await asyncio.to_thread(check_moment, folder, recorded, moment) for moment in moments])


def archived_until(address: str, moment_ms: int) -> tuple[int, int]:
    """Waits until the archive has everything before this time; returns the first and the last moment that it has."""

    def find() -> tuple[int, int] | None:
        [server] = json.loads(run_lh("backups", "create", "--output", "json", address=address))["servers"]
        first, last = int(server.get("firstMs", 0)), int(server.get("lastMs", 0))
        return (first, last) if last >= moment_ms else None

    return eventually(find, "the archive has everything", ARCHIVE_SECONDS)


def read_steps(stub: LittleHorseStub) -> Steps:
    """Returns the steps of all runs."""
    return {
        id: list(stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=WfRunId(id=id), limit=1000)).results)
        for id in all_runs(stub)
    }


def as_of(steps: Iterable[NodeRun], moment_ms: int) -> list[tuple[int, NodeRun | None]]:
    """Returns the steps that had begun by this time: position, and the result if there was one."""
    return [
        (step.id.position, step if step.HasField("end_time") and step.end_time.ToMilliseconds() <= moment_ms else None)
        for step in steps
        if step.arrival_time.ToMilliseconds() <= moment_ms
    ]


def check_moment(folder: Path, recorded: Steps, moment_ms: int) -> int:
    """Restores a moment and compares all runs with the recorded steps; returns the number of these steps."""
    data_dir = folder / "restored"
    until = f"{moment_ms // 1000}.{moment_ms % 1000:03}"
    run_lh("backups", "restore", folder / "archive", data_dir, "--until", until)
    server = ServerProcess(data_dir, "--memory-limit", "64MiB")
    server.environment = SMALL_SEGMENTS
    server.start_seconds = START_SECONDS
    try:
        server.start()
        # What the restored server does by itself, such as time-outs, is later than the moment.
        restored = read_steps(deploy(server.address).stub())
    finally:
        server.kill()
    shutil.rmtree(data_dir)
    expected = {id: steps for id, all_steps in recorded.items() if (steps := as_of(all_steps, moment_ms))}
    found = {id: as_of(steps, moment_ms) for id, steps in restored.items()}
    assert found.keys() == expected.keys(), f"{moment_ms}: {sorted(found.keys() ^ expected.keys())[:10]}"
    for id, steps in expected.items():
        assert found[id] == steps, f"{moment_ms}, {id}"
    return sum(map(len, expected.values()))


def main() -> None:
    """Restores random moments, and prints what was compared."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("--restores", type=int, default=100)
    parser.add_argument("--kills", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=LOAD_SECONDS)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        steps = asyncio.run(restore_moments(Path(folder), arguments.restores, arguments.kills, arguments.seconds))
    print(f"{arguments.restores} moments restored, {steps:,} steps as recorded")


if __name__ == "__main__":
    main()
