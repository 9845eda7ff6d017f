"""A call can set each option of its task's decorator that does not define the task (04/E-7610)."""

import asyncio
import contextlib
import inspect
from collections import Counter
from collections.abc import Iterator
from functools import partial

import pytest

from littlehorse.client import AsyncClient, AsyncRun, Client, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import Backoff, deploy, task, workflow
from littlehorse.durable.decorator_arguments import TaskArguments
from littlehorse.durable.options import CallArguments
from littlehorse.model import ListTaskRunsRequest, TaskStatus
from littlehorse.testing import Server, World
from littlehorse.worker import Workers
from littlehorse.workflow import Workflow, create_workflow_spec
from tests.durable.background_workers import served
from tests.worker.runs import SECONDS, attempts, until
from tests.worker.session.test_heartbeats import relayed

DEFINING = {"name", "masked", "reveals", "limits", "schedules", "retention", "failed_retention"}
SAMPLES = {"retries": 2, "backoff": Backoff(5), "no_retry": KeyError, "timeout": 5, "heartbeat_timeout": 30}
CALLS: Counter[str] = Counter()


class Declined(Exception):
    pass


class Stolen(Declined):
    pass


@task(retries=2, backoff=Backoff(0.001), no_retry=KeyError)
def fail(key: str, how: str) -> None:
    CALLS[key] += 1
    raise {"key": KeyError(), "stolen": Stolen(), "group": ExceptionGroup("", [Stolen(), ValueError()])}[how]


OPTIONS = {
    "own": {},
    "base": {"no_retry": Declined},
    "both": {"no_retry": (Declined, ValueError), "heartbeat_timeout": 30},
    "none": {"no_retry": ()},
}
ATTEMPTS = {
    ("own", "key"): 1,
    ("own", "stolen"): 3,
    ("base", "key"): 3,
    ("base", "stolen"): 1,
    ("base", "group"): 3,
    ("both", "group"): 1,
    ("none", "key"): 3,
}


@workflow
async def try_all(prefix: str) -> None:
    for options, how in ATTEMPTS:
        with contextlib.suppress(Exception):
            await fail.with_options(**OPTIONS[options])(f"{prefix} {options} {how}", how)


@workflow
async def try_once() -> None:
    await fail.with_options(no_retry=Declined)("rescued", "stolen")


BUILT = Workflow("built", lambda thread: thread.execute(fail.with_options(no_retry=Declined), "built", "stolen"))


def counted(prefix: str) -> dict[tuple[str, str], int]:
    return {case: CALLS[" ".join((prefix, *case))] for case in ATTEMPTS}


@pytest.fixture
def client(lh_server_of_session: Server) -> Iterator[Client]:
    CALLS.clear()
    with served(lh_server_of_session, try_all, try_once, fail) as client:
        yield client


def test_a_call_has_every_option_that_does_not_define_the_task() -> None:
    assert TaskArguments.__annotations__.keys() - DEFINING == CallArguments.__annotations__.keys() == SAMPLES.keys()
    assert inspect.signature(fail.with_options).parameters.keys() == SAMPLES.keys()
    for name, value in SAMPLES.items():
        assert fail.with_options(**{name: value}).overrides, name
    for name in DEFINING:
        with pytest.raises(TypeError, match=name):
            fail.with_options(**{name: None})


def test_no_retry_replaces_that_of_the_decorator(client: Client) -> None:
    client.start(try_all, "step").result(timeout=SECONDS)
    for options, how in ATTEMPTS:
        with pytest.raises(RunFailed):
            client.run_task(fail.with_options(**OPTIONS[options]), f"job {options} {how}", how).result(timeout=SECONDS)
    with World() as world:
        world.allow(fail)
        world.start(try_all, "world").result()
    assert counted("step") == counted("job") == counted("world") == ATTEMPTS


def test_it_holds_for_the_builder_and_after_a_rescue(client: Client) -> None:
    with LHConfig() as config:
        create_workflow_spec(BUILT, config)
    for run in (client.start("built"), rescued := client.start(try_once)):
        with pytest.raises(RunFailed):
            run.result(timeout=SECONDS)
    rescued.rescue()
    with pytest.raises(RunFailed):
        rescued.result(timeout=SECONDS)
    assert CALLS == {"built": 1, "rescued": 2}


EVENTS: list[str] = []


@task(timeout=600)
async def hang(name: str) -> None:
    EVENTS.append(f"{name} begun")
    try:
        await until(lambda: "end" in EVENTS, "the test ends")
    except asyncio.CancelledError:
        EVENTS.append(f"{name} cancelled")
        raise


@workflow
async def hang_in_step() -> None:
    await hang.with_options(heartbeat_timeout=3)("step")


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("of_worker", [0, 2, 600])
async def test_the_heartbeat_timeout_of_a_call_replaces_that_of_its_worker(of_worker: int) -> None:
    EVENTS.clear()
    deploy(hang_in_step)
    async with (
        relayed() as (config, passes),
        AsyncClient() as client,
        Workers([hang_in_step], config, heartbeat_timeout={"hang": of_worker}),
    ):
        try:
            await cut_off(client, passes)
        finally:
            EVENTS.append("end")
            passes.set()


def error_of_task(run: AsyncRun[None]) -> str:
    with LHConfig() as config:
        tasks = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    return "".join(attempt.error.message for task in tasks for attempt in task.attempts)


async def cut_off(client: AsyncClient, passes: asyncio.Event) -> None:
    runs = [await client.start(hang_in_step), await client.run_task(hang.with_options(heartbeat_timeout=3), "job")]
    patient = await client.run_task(hang.with_options(heartbeat_timeout=0), "patient")
    await until(lambda: len(EVENTS) == 3, "all have begun")
    await client.run_task(hang.with_options(heartbeat_timeout=0, timeout=4), "witness")
    await until(lambda: "witness cancelled" in EVENTS, "more than a heartbeat timeout has passed")
    assert sum(event.endswith("cancelled") for event in EVENTS) == 1
    passes.clear()
    for run in runs:
        assert "no heartbeat for 3 seconds" in await until(partial(error_of_task, run), "its attempt times out")
    assert {"step cancelled", "job cancelled"} <= set(EVENTS)
    assert "patient cancelled" not in EVENTS
    assert attempts(patient)[-1].status == TaskStatus.TASK_RUNNING
