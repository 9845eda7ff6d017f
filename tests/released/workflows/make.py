"""Creates the data directory with open runs of Python workflows.

    python -m tests.released.workflows.make

Use the `python` of a build of af9c8fda, and set `LH_BINARY` to its `lh`.
"""

import asyncio
import json
import os
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from traceback import FrameSummary, StackSummary
from unittest import mock

from littlehorse import create_task_def
from littlehorse.client import AsyncClient, AsyncRun, Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.testing import async_until
from littlehorse.worker import TaskInfo, Workers
from tests.released import copies
from tests.released.operated import settings
from tests.released.workflows import waiting
from tests.released.workflows.scenes import ANSWERED, ARCHIVE, COMPUTING, OTHER_PROGRAM, TEA, WAITING, WORKFLOWS, Scene
from tests.support.driver import ServerProcess

# All tasks of these runs fail.
FAILING = ("retry", "failed-task", "failed-step")


def relative_frame(_stack: StackSummary, frame: FrameSummary, **_options: object) -> str:
    """Formats a frame without its folder. The server stores tracebacks, which must not name this machine's paths."""
    return f'  File "{Path(frame.filename).name}", line {frame.lineno}, in {frame.name}\n    {frame.line}\n'


@contextmanager
def outage(task: TaskInfo) -> Iterator[None]:
    """Fails the tasks of some runs."""
    if task.wf_run_id in FAILING:
        raise ConnectionError("the network is down")
    yield


async def reach(run: AsyncRun, *statuses: str) -> str:
    """Waits until a run has one of these statuses, and returns it."""

    async def look() -> str:
        status = await run.status()
        return status if status in statuses else ""

    return await async_until(look, f"{run.id} is {statuses}")


async def is_in_place(run: AsyncRun, scene: Scene) -> bool:
    """Returns whether a run waits for exactly what its scene says."""
    found = ["child" if wait.kind == "run" else wait.subject for wait in await run.waits_for()]
    return sorted(found) == sorted(scene.waits)


async def leave_waiting_runs(client: AsyncClient) -> None:
    """Leaves the runs of `WAITING`, and those that operators and failures have touched."""
    functions = {name: it for each in WORKFLOWS for name, it in each.task_functions().items() if name != "ship"}
    async with Workers(functions, registers=False, hooks=[outage]):
        for key, scene in WAITING.items():
            await async_until(partial(is_in_place, await scene.start(client, key), scene), f"{key} is in place")
        for key in ANSWERED:
            run = await WAITING[key].start(client, f"answered-{key}")
            await async_until(partial(is_in_place, run, WAITING[key]), f"{run.id} is in place")
        stopped = await TEA.start(client, "stopped")
        await async_until(lambda: stopped.waits_for("ship"))
        await stopped.stop()
        await reach(stopped, "HALTED")
        await client.run("queued").rerun("ship")
        await reach(await TEA.start(client, "failed-task"), "ERROR")
        await reach(await COMPUTING["functions"].start(client, "failed-step"), "ERROR")
    for key in ANSWERED:
        for action in WAITING[key].after:
            await action(client, client.run(f"answered-{key}"))
    await client.run_task(waiting.ship, "parcel", key="job")
    await client.schedule("report", "0 0 1 1 *", key="yearly")


async def stop_at_each_step(client: AsyncClient, name: str, scene: Scene) -> list[AsyncRun]:
    """Returns runs that were stopped after one step, after two, and so on, and one that has executed none."""
    steps: Counter[str] = Counter()
    runs = []

    @contextmanager
    def stop_in_time(task: TaskInfo) -> Iterator[None]:
        steps[task.wf_run_id] += 1
        if task.wf_run_id == f"{name}-step-{steps[task.wf_run_id]}" and task.task_def_name.endswith("python-step"):
            with Client() as other:
                other.run(task.wf_run_id).stop()
        yield

    deploy(scene.workflow)
    async with Workers([scene.workflow], registers=False, hooks=[stop_in_time]):
        await (await scene.start(client, f"{name}-whole")).result(timeout=30)
        for done in range(1, steps[f"{name}-whole"]):
            runs.append(await scene.start(client, f"{name}-step-{done}"))
            await reach(runs[-1], "HALTED")
    runs.append(await scene.start(client, f"{name}-step-0"))
    await runs[-1].stop()
    await client.run(f"{name}-whole").delete()
    return runs


async def play() -> None:
    """Leaves the runs that `test_workflows.py` continues."""
    for name, function in OTHER_PROGRAM.items():
        create_task_def(function, name, LHConfig())
    async with AsyncClient() as client:
        stopped = [run for name, scene in COMPUTING.items() for run in await stop_at_each_step(client, name, scene)]
        deploy(*WORKFLOWS)
        await leave_waiting_runs(client)
        for run in stopped:
            await run.resume()
            await async_until(run.waits_for, f"{run.id} has a queued step")
        for name in ("functions", "formats"):
            await COMPUTING[name].start(client, f"{name}-step-0-never-stopped")
        for key, scene in WAITING.items():
            assert await is_in_place(client.run(key), scene), key


def main() -> None:
    """Runs a server, stops it as for an upgrade, and packs its directory."""
    with tempfile.TemporaryDirectory(prefix="lh-released-") as name:
        folder = Path(name) / "data"
        folder.mkdir()
        server = ServerProcess(folder / "server", "--shards", "1")
        try:
            os.environ.update(settings(server.start()))
            with mock.patch.object(StackSummary, "format_frame_summary", relative_frame):
                asyncio.run(play())
            assert server.terminate() == 0, server.log()
        finally:
            server.kill()
        (folder / "server.log").unlink()
        (folder / "effects.json").write_text(json.dumps(waiting.EFFECTS))
        copies.pack(folder, ARCHIVE)


if __name__ == "__main__":
    main()
