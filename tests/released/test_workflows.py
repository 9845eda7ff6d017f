"""Runs of Python workflows that af9c8fda left open finish with today's server and workers, without a deployment."""

import asyncio
import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.model import GetLatestWfSpecRequest, RunWfRequest, WfRunId
from littlehorse.testing import clock
from littlehorse.utils import to_variable_value
from littlehorse.worker import Workers
from tests.released import copies
from tests.released.operated import settings
from tests.released.workflows import waiting
from tests.released.workflows.scenes import (
    ANSWERED,
    ARCHIVE,
    COMPUTING,
    OTHER_PROGRAM,
    SECONDS,
    TEA,
    TIMED,
    WAITING,
    WORKFLOWS,
    Scene,
    outcome,
)
from tests.support.driver import ServerProcess

# The day on which the archive was created. The clock of the test's machine may be before it.
SAVED = datetime(2026, 12, 29, tzinfo=UTC)
# The saved runs that have no entry of their own among the scenes.
OPERATED = {"stopped": TEA, "failed-task": TEA, "failed-step": COMPUTING["functions"]}


@pytest.fixture
def address(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Serves a copy of the saved directory, and loads the effects that its runs have had."""
    folder = copies.unpack(ARCHIVE, tmp_path)
    waiting.EFFECTS.clear()
    waiting.EFFECTS.update(json.loads((folder / "effects.json").read_text()))
    server = ServerProcess(folder / "server", "--movable-clock")
    try:
        for name, value in settings(server.start()).items():
            monkeypatch.setenv(name, value)
        yield server.address
        assert server.terminate() == 0, server.log()
    finally:
        server.kill()


async def saved_runs(client: AsyncClient) -> dict[str, Scene]:
    """Returns the scene of each saved run, by its id."""
    scenes = WAITING | OPERATED | {"job": replace(TEA, outcome="PARCEL", effects=["parcel"])}
    scenes |= {f"answered-{key}": replace(WAITING[key], after=()) for key in ANSWERED}
    for name, scene in COMPUTING.items():
        ids = [run.id async for run in client.runs(scene.workflow.name) if run.id.startswith(f"{name}-step-")]
        assert len(ids) > 1, name
        scenes |= dict.fromkeys(ids, scene)
    (rerun,) = [run.id async for run in client.runs("deliver") if run.id not in scenes]
    return scenes | {rerun: replace(TEA, effects=["TEA shipped"])}


async def new_runs(client: AsyncClient, config: LHConfig) -> dict[str, Scene]:
    """Starts a run of each stored WfSpec; returns the scenes by the ids of their runs."""
    scenes = {f"new-{name}": scene for name, scene in (WAITING | COMPUTING).items()}
    for key, scene in scenes.items():
        if key != "new-first-quote":
            await scene.start(client, key)
    first = config.stub().GetWfRun(WfRunId(id="first-quote-step-0")).wf_spec_id
    request = RunWfRequest(
        id="new-first-quote", wf_spec_name=first.name, major_version=first.major_version, revision=first.revision
    )
    request.variables["cents"].CopyFrom(to_variable_value(1000))
    config.stub().RunWf(request)
    return scenes


async def pass_time(client: AsyncClient, address: str) -> dict[str, Scene]:
    """Lets the schedule and then all timers fire; returns the runs of the schedule."""
    moment = max(clock.now(address), SAVED) + timedelta(days=366)
    await asyncio.to_thread(clock.skip_to, address, moment, SECONDS)
    ids = [run.id async for run in client.runs("report")]
    assert ids, "the schedule starts a run each year"
    (schedule,) = [it async for it in client.schedules("report")]
    await schedule.delete()
    await asyncio.to_thread(clock.skip, address, timedelta(seconds=waiting.CENTURY_SECONDS, days=1), SECONDS)
    return dict.fromkeys(ids, Scene(waiting.report, {}, "REPORT", ["report"]))


def latest_versions(config: LHConfig) -> list[Any]:
    """Returns the id of the latest WfSpec of each workflow."""
    return [config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name=each.name)).id for each in WORKFLOWS]


async def finish_runs(address: str, config: LHConfig) -> None:
    """Ends the saved runs and new ones, and checks their outcomes and effects."""
    versions = latest_versions(config)
    async with AsyncClient() as client:
        scenes = await saved_runs(client)
        statuses = {key: status for key in scenes if (status := await client.run(key).status()) != "RUNNING"}
        assert statuses == {
            "stopped": "HALTED",
            "beyond-limit": "STARTING",
            "failed-task": "ERROR",
            "failed-step": "ERROR",
        }
        assert await client.run("masked").variable("pin") == "*****"
        async with Workers(WORKFLOWS), Workers(OTHER_PROGRAM):
            await client.run("stopped").resume()
            await client.run("failed-task").rescue()
            await client.run("failed-step").rescue()
            scenes |= await new_runs(client, config)
            for key, scene in scenes.items():
                for action in scene.after:
                    await action(client, client.run(key))
            for key in scenes:
                if not key.endswith(TIMED):
                    await client.run(key).wait(SECONDS)
            scenes |= await pass_time(client, address)
            outcomes = {key: await outcome(client.run(key), scene) for key, scene in scenes.items()}
    assert outcomes == {key: scene.outcome for key, scene in scenes.items()}
    effects = {key: sorted(waiting.EFFECTS[key]) for key in scenes}
    assert effects == {key: sorted(scene.effects) for key, scene in scenes.items()}
    assert latest_versions(config) == versions


def test_open_runs_of_python_workflows_finish(address: str) -> None:
    """Each run ends as its function does in Python, and no task is executed twice."""
    config = LHConfig()
    try:
        asyncio.run(finish_runs(address, config))
    finally:
        config.close()
