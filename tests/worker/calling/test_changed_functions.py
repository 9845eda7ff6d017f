"""A task function gains a parameter with a default while runs and workers use the old one."""

import asyncio
from typing import Annotated

import grpc
import pytest

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.client import AsyncClient, AsyncRun, Client
from littlehorse.config import LHConfig
from littlehorse.model import DeleteTaskDefRequest, ListTaskRunsRequest, TaskDefId
from littlehorse.testing import async_until
from littlehorse.worker import LHType, Workers, task_definition
from littlehorse.workflow import Workflow, WorkflowThread
from tests.client.loop import with_client

pytestmark = pytest.mark.usefixtures("lh_server")


@pytest.fixture(autouse=True)
def no_known_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each test begins as a new program."""
    monkeypatch.setattr(task_definition, "_known_tasks", {})


async def old(name: str) -> str:
    """The first version."""
    return f"old {name}"


async def new(name: str, dpi: int = 72) -> str:
    """The version with another parameter."""
    return f"new {name} {dpi}"


def later(thread: WorkflowThread) -> None:
    """Executes the task after an event, with the one input of its first version."""
    thread.wait_for_event("go", auto_register=True)
    thread.complete(thread.execute("render", "a"))


async def results(*runs: AsyncRun) -> list[str]:
    """Waits for the runs."""
    return [await run.result(str, timeout=30) for run in runs]


@with_client
async def test_waiting_work_continues_with_the_new_function(client: AsyncClient) -> None:
    """02/TD-5, 09/PY-28a, PY-33a: a queued job, and a run of an old WfSpec. The old program can still register."""
    with LHConfig() as config:
        create_task_def(old, "render", config)
        create_workflow_spec(Workflow("later", later), config)
        queued, waiting = await client.run_task("render", "q"), await client.start("later")
        create_task_def(new, "render", config)
        create_task_def(old, "render", config)
        create_workflow_spec(Workflow("later", later), config)
        assert [input.name for input in config.stub().GetTaskDef(TaskDefId(name="render")).input_vars][1:] == ["dpi"]
    await waiting.send_event("go")
    async with Workers({"render": new}):
        passing = await client.run_task("render", "b", dpi=300)
        assert await results(queued, waiting, passing) == ["new q 72", "new a 72", "new b 300"]


@pytest.mark.parametrize("starts_first", [True, False])
def test_an_old_worker_never_ignores_the_new_parameter(starts_first: bool) -> None:
    """09/PY-33a: it executes jobs with the default, and leaves the others to a new worker, without using a retry."""

    async def run(client: AsyncClient, config: LHConfig) -> None:
        if not starts_first:
            create_task_def(new, "render", config)
        async with Workers({"render": old}) as workers:
            await workers.ready()
            create_task_def(new, "render", config)
            passing = await client.run_task("render", "b", dpi=300)
            assert await results(await client.run_task("render", "a")) == ["old a"]

            async def was_returned() -> bool:
                (task,) = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=passing.wf_run_id)).results
                return "has no parameter dpi" in task.attempts[0].error.message

            await async_until(was_returned, "the old worker has returned the task")
            async with Workers({"render": new}):
                assert await results(passing) == ["new b 300"]

    async def connected() -> None:
        with LHConfig() as config:
            async with AsyncClient() as client:
                await run(client, config)

    asyncio.run(connected())


@with_client
async def test_a_caller_adds_the_parameter_that_it_passes(client: AsyncClient) -> None:
    """A worker that may not register takes the input, although the TaskDef lacked it at its start."""
    with LHConfig() as config:
        create_task_def(old, "render", config)
    async with Workers({"render": new}, registers=False) as workers:
        await workers.ready()
        runs = await client.run_task(new, "a"), await client.run_task(new, "b", dpi=300)
        assert await results(*runs) == ["new a 72", "new b 300"]


def test_other_changes_are_refused() -> None:
    """02/TD-2: a parameter without a default, one in the middle, and a secret default."""

    async def required(name: str, dpi: int) -> str:
        raise NotImplementedError

    async def first(dpi: int = 72, name: str = "") -> str:
        raise NotImplementedError

    async def secret(name: str, token: Annotated[str, LHType("token", masked=True)] = "4711") -> str:
        raise NotImplementedError

    with LHConfig() as config:
        create_task_def(old, "render", config)
        for function in (required, first, secret):
            with pytest.raises(grpc.RpcError, match="can only gain parameters at the end that have a default"):
                create_task_def(function, "render", config)


def test_jobs_of_a_deleted_task_def_get_new_types() -> None:
    """02/E-2441"""

    async def numbered(name: int) -> str:
        raise NotImplementedError

    with LHConfig() as config, Client() as client:
        create_task_def(old, "render", config)
        client.run_task("render", "a")
        config.stub().DeleteTaskDef(DeleteTaskDefRequest(id=TaskDefId(name="render")))
        create_task_def(numbered, "render", config)
        job = client.run_task("render", 1, retries=1)
        [task_run] = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=job.wf_run_id)).results
        assert task_run.input_variables[0].value.int == 1
