"""`kill -9` under load: no acknowledged write is lost, and no task is delivered twice."""

import asyncio
import random
from collections.abc import Callable

import pytest

from littlehorse import create_workflow_spec
from littlehorse.config import LHConfig
from littlehorse.model import (
    LHStatus,
    PutTaskDefRequest,
    ReturnType,
    TypeDefinition,
    VariableDef,
    VariableId,
    VariableType,
)
from littlehorse.workflow import Workflow, WorkflowThread
from tests.faults.load_client import LoadClient
from tests.support.driver import ServerProcess

RUNS_IN_FLIGHT = 500
KILLS = 10
STEPS = 6
# An attempt whose delivery was lost stays RUNNING until its time-out (04/TW-23); short, so that the test ends soon.
TIMEOUT_SECONDS = 3
RETRIES = 20
# Time between two kills; a soak lasts longer (`make kill-soak`).
REPORTS_MAX = 300
RECOVERY_SECONDS = 120


def counting(task_def: str, timeout_seconds: int) -> Callable[[WorkflowThread], None]:
    """Returns a workflow that executes a task STEPS times, which adds one to `count`."""

    def entrypoint(thread: WorkflowThread) -> None:
        count = thread.declare_int("count", 0)
        for _ in range(STEPS):
            count.assign(thread.execute(task_def, count, timeout_seconds=timeout_seconds, retries=RETRIES))

    return entrypoint


def deploy(address: str, timeout_seconds: int = TIMEOUT_SECONDS) -> LHConfig:
    """Registers the task `add-one` and the workflow `count`."""
    host, _, port = address.rpartition(":")
    config = LHConfig()
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
    number = TypeDefinition(primitive_type=VariableType.INT)
    config.stub().PutTaskDef(
        PutTaskDefRequest(
            name="add-one",
            input_vars=[VariableDef(name="number", type_def=number)],
            return_type=ReturnType(return_type=number),
        )
    )
    create_workflow_spec(Workflow("count", counting("add-one", timeout_seconds)), config)
    return config


def ready_to_die(load: LoadClient, reports: int) -> bool:
    """Returns whether so many reports are acknowledged while all runs are in flight."""
    return load.reports >= reports and load.in_flight >= RUNS_IN_FLIGHT


async def kill_and_restart(server: ServerProcess, seeds: range) -> LoadClient:
    """Kills the server once per seed, at a moment that the seed determines, under full load; returns the load."""
    load = LoadClient(server.address, "count", "add-one", STEPS)
    await load.start(RUNS_IN_FLIGHT, starters=24, pollers=32)
    for seed in seeds:
        reports = load.reports + random.Random(seed).randint(1, REPORTS_MAX)
        await load.wait_until(lambda reports=reports: ready_to_die(load, reports), RECOVERY_SECONDS)  # type: ignore[misc]
        server.kill()
        await asyncio.to_thread(server.start)
    await load.stop_starting()
    return load


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_ten_kills_with_500_runs_in_flight(fresh_server: ServerProcess) -> None:
    """03/E-001, E-961, 04/TW-22, TW-23, TW-24: every acknowledged run completes, and every step is counted once."""
    config = deploy(fresh_server.start())

    async def scenario() -> LoadClient:
        load = await kill_and_restart(fresh_server, range(KILLS))
        try:
            ended = await load.wait_finished(load.acknowledged, RECOVERY_SECONDS)
            load.check()
            assert {LHStatus.Name(run.status) for run in ended} == {"COMPLETED"}
        finally:
            await load.stop()
        return load

    load = asyncio.run(scenario())
    twice = {delivery: count for delivery, count in load.deliveries.items() if count != 1}
    assert not twice
    assert len(load.acknowledged) >= RUNS_IN_FLIGHT
    stub = config.stub()
    for wf_run_id in load.acknowledged:
        variable = VariableId(thread_run_number=0, name="count")
        variable.wf_run_id.id = wf_run_id
        assert stub.GetVariable(variable).value.int == STEPS
    assert fresh_server.terminate() == 0
