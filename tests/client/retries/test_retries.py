"""Errors that are not retried or set their delay, jitter, deadlines and expiry, wherever a task runs."""

import asyncio
import itertools
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse.client import AsyncClient, AsyncRun, Client, Limit, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import Backoff, RetryAfter, deploy, external_task, task, workflow
from littlehorse.durable.deploying import job_options
from littlehorse.durable.options import task_overrides
from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.model import (
    ExponentialBackoffRetryPolicy,
    ListTaskRunsRequest,
    TaskNode,
    TaskRun,
)
from littlehorse.testing import Server, async_until
from littlehorse.worker import Workers
from littlehorse.workflow import Workflow, WorkflowThread, create_workflow_spec
from tests.client.retries import retried_tasks as tasks
from tests.support.driver import ServerProcess, eventually


def task_run(run: Any) -> TaskRun:
    """Returns the last TaskRun of a run that is no activation."""
    with LHConfig() as config:
        listed = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    found = [each for each in listed if not each.task_def_id.name.endswith("python-step")]
    return max(found, key=lambda each: each.scheduled_at.ToMilliseconds())


def pauses(run: AsyncRun) -> list[int]:
    """Returns the minutes between the attempts of a task, on the server's clock."""
    pairs = itertools.pairwise(task_run(run).attempts)
    return [round((new.schedule_time.seconds - old.schedule_time.seconds) / 60) for old, new in pairs]


def test_errors_and_policies_decide_about_retries(lh_server: Server) -> None:
    """04/E-1630 04/E-1631 04/E-1632 04/E-1633 09/E-1636."""

    def built(thread: WorkflowThread) -> None:
        thread.execute(tasks.pay, thread.declare_str("how").required())

    async def run() -> None:
        flows = tasks.plain, tasks.computed, tasks.with_deadline, tasks.with_retries
        async with AsyncClient() as client, lh_server.workers(*flows, tasks.fetch, tasks.second_time):
            deploy(tasks.foreign)
            with LHConfig() as config:
                create_workflow_spec(Workflow("built", built), config)
            expected = {"key": [], "all": [], "some": [1, 2], "busy": [20, 20], "closed": []}
            runs = {
                how: [
                    await client.start(tasks.plain, how),
                    await client.start(tasks.computed, how),
                    await client.start("built", inputs={"how": how}),
                    await client.run_task(tasks.pay, how),
                    await client.run_task("pay", how),
                ]
                for how in expected
            }
            fetches = [await client.run_task(tasks.fetch, how) for how in ("404", "503", "no status")]
            limited = [
                await client.run_task(tasks.ping, 0),
                await client.start(tasks.with_retries),
                await client.start(tasks.with_deadline, 350),
                await client.start(tasks.foreign),
            ]
            spread = [await client.run_task(tasks.second_time) for _ in range(8)]
            await lh_server.async_skip(hours=1)

            assert {how: list(map(pauses, runs[how])) for how in runs} == {h: [p] * 5 for h, p in expected.items()}
            assert await runs["busy"][1].result(timeout=30) == "1200 slow down"
            assert [len(task_run(each).attempts) for each in fetches] == [1, 2, 2]
            assert [len(task_run(each).attempts) for each in limited] == [3, 3, 4, 2]
            waited = [pauses(each)[0] for each in spread]
            assert len(set(waited)) > 1
            assert all(8 <= minutes <= 17 for minutes in waited)

            assert {await each.status() for each in runs["key"] + runs["closed"][2:] + limited} == {"ERROR"}
            assert "no retry, or one would have begun after the deadline of 350 s" in await limited[2].explain()
            tasks.corrected.add("key")
            for each in (*runs["key"], limited[2]):
                await each.rescue()
            assert [await each.wait(30) for each in runs["key"]] == ["COMPLETED"] * 5
            await lh_server.async_skip(hours=1)
            assert len(task_run(limited[2]).attempts) == 4, "a rescue begins the deadline again"

    try:
        asyncio.run(run())
    finally:
        tasks.corrected.clear()


@pytest.mark.slow
def test_errors_in_processes_decide_too(lh_server: Server) -> None:
    """04/E-1630 04/E-1631: also those that cannot be unpickled."""

    async def run() -> None:
        async with AsyncClient() as client, Workers([tasks.fetch], in_processes=["fetch"]):
            jobs = [await client.run_task(tasks.fetch, how) for how in ("404", "503", "busy")]
            await jobs[1].wait(60)
            await lh_server.async_skip(hours=1, patience=60)
            assert list(map(pauses, jobs)) == [[], [0], [20]]

    asyncio.run(run())


def backup_with(**options: Any) -> Any:
    async def backup() -> None:
        await asyncio.sleep(0)

    return task(**options)(backup)


def test_schedules_and_calls_by_name_get_the_options_of_the_task(lh_server: Server) -> None:
    """09/E-1637: from its worker until it is deployed, and from each deployment after that."""

    async def options(definition: Any) -> set[tuple[int, int]]:
        async with AsyncClient() as client, Workers([definition]) as workers:
            await workers.ready()
            await client.schedule("task-backup", "0 3 * * *", key="nightly")
            other = task_run(await client.run_task("backup", retries=9))
            earlier = {each.id async for each in client.runs("task-backup")}
            await lh_server.async_skip(days=1)
            (scheduled,) = [each async for each in client.runs("task-backup") if each.id not in earlier]
            found = [task_run(scheduled), task_run(await client.run_task("backup"))]
            assert (other.total_attempts, other.timeout_seconds) == (10, found[0].timeout_seconds)
            return {(each.total_attempts - 1, each.timeout_seconds) for each in found}

    first = backup_with(retries=3, timeout=3600, limits=Limit("disk", running=1))
    assert asyncio.run(options(first)) == {(3, 3600)}
    assert asyncio.run(options(backup_with(retries=2, limits=Limit("disk", running=5)))) == {(2, 60)}
    with Client() as client:
        assert client.limits() == [Limit("disk", task="backup", running=1)]
    deploy(backup_with(timeout=5))
    assert asyncio.run(options(first)) == {(0, 5)}
    deploy(backup_with())
    assert asyncio.run(options(first)) == {(0, 60)}


class Refusal(grpc.RpcError):
    def __init__(self, code: grpc.StatusCode) -> None:
        self._code = code

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return "not now"


def test_no_worker_runs_without_the_options_of_its_task(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-8022"""
    codes, store = [grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.PERMISSION_DENIED], job_options.set_task_options

    def store_after_refusals(*arguments: Any, **options: Any) -> None:
        if codes:
            raise Refusal(codes.pop())
        store(*arguments, **options)

    async def total_attempts() -> int:
        async with AsyncClient() as client, Workers([backup_with(retries=3)]) as workers:
            await workers.ready()
            return int(task_run(await client.run_task("backup")).total_attempts)

    monkeypatch.setattr(job_options, "set_task_options", store_after_refusals)
    with pytest.raises(TaskSchemaMismatchException, match="its options cannot be stored, so they would not apply"):
        asyncio.run(total_attempts())
    assert asyncio.run(total_attempts()) == 4


def test_a_job_expires_in_its_queue(lh_server: Server) -> None:
    """04/E-1635: also behind a limit, but neither during its delay nor after its first attempt has begun."""

    async def run() -> None:
        begun: list[str] = []
        finish = asyncio.Event()

        @task(retries=1, timeout=3600, limits=Limit("one", running=1))
        async def remind(name: str) -> None:
            begun.append(name)
            await finish.wait()

        async def has_begun() -> bool:
            return bool(begun)

        async with AsyncClient() as client:
            unserved = await client.task(remind, expires=60)("unserved")
            delayed = await client.task(remind, delay=600, expires=60)("delayed")
            await lh_server.async_skip(minutes=2)
            with pytest.raises(RunFailed, match="expired in its queue"):
                await unserved.result(timeout=30)
            async with Workers([remind]):
                running = await client.task(remind, expires=60)("running")
                await async_until(has_begun)
                limited = await client.task(remind, expires=60)("limited")
                await lh_server.async_skip(minutes=2, patience=0.05)
                assert await limited.wait(30) == "ERROR"
                finish.set()
                await unserved.rescue()
                await lh_server.async_skip(minutes=10)
                assert [await each.wait(30) for each in (running, unserved, delayed)] == ["COMPLETED"] * 3
            assert begun == ["running", "unserved", "delayed"]

    asyncio.run(run())


@pytest.mark.slow
def test_pauses_and_expiry_survive_a_crash(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/E-1632 04/E-1634 04/E-1635: the replay of the log computes the same jitter."""
    server = ServerProcess(tmp_path)

    def connect() -> Client:
        monkeypatch.setenv("LHC_API_PORT", server.start().rpartition(":")[2])
        return Client()

    def moments(client: Client) -> list[Any]:
        return [client.run(key).waits_for()[0].moment for key in ("spread", "busy")]

    async def fail_once(client: Client) -> None:
        async with Workers([tasks.second_time, tasks.pay]):
            jobs = client.run_task(tasks.second_time, key="spread"), client.run_task(tasks.pay, "busy", key="busy")
            await asyncio.to_thread(eventually, lambda: all(len(task_run(it).attempts) == 2 for it in jobs), "failed")

    monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
    try:
        with connect() as client:
            asyncio.run(fail_once(client))
            before = moments(client)
            client.task(tasks.ping, key="late", expires=1)(0)
            server.kill()
        with connect() as client:
            assert moments(client) == before
            assert all(before)
            assert client.run("late").wait(30) == "ERROR"
    finally:
        server.kill()


def node_of(function: Any, *arguments: Any, workflow_retries: int | None = None, **options: Any) -> TaskNode:
    workflow = Workflow("built", lambda thread: thread.execute(function, *arguments, **options) and None)
    (thread,) = workflow.with_retry_policy(workflow_retries).compile().thread_specs.values()
    return next(node.task for node in thread.nodes.values() if node.HasField("task"))


def test_the_builder_takes_the_options_of_the_decorator() -> None:
    """09/E-1638: after those of the call, and before those of the workflow."""
    own = node_of(backup_with(retries=3, timeout=5), workflow_retries=9)
    assert (own.retries, own.timeout_seconds, own.exponential_backoff) == (3, 5, Backoff().to_message())
    assert node_of(backup_with(retries=0), workflow_retries=9).retries == 0
    assert node_of(backup_with().with_options(retries=0), workflow_retries=9).retries == 0
    for node in (node_of(backup_with(), workflow_retries=9), node_of(backup_with(retries=3), retries=9)):
        assert node.retries == 9
        assert not node.HasField("exponential_backoff")


def test_the_builder_refuses_an_option_that_may_be_an_argument() -> None:
    """09/E-1638."""

    async def download(url: str, retries: int = 3) -> None: ...

    with pytest.raises(TypeError, match=r"retries is both a parameter of .*download and an option"):
        node_of(download, "url", retries=7)
    node = node_of(download, "url", 2, retries=7)
    assert (node.variables[1].literal_value.int, node.retries) == (2, 7)
    assert node_of(download, url="url", timeout_seconds=5).timeout_seconds == 5


def test_a_backoff_without_the_new_options_is_stored_as_before() -> None:
    """04/E-1632: workers of earlier releases must read it, and definitions keep their delays."""
    assert vars(Backoff(5)) == {"initial": 5, "multiplier": 2, "maximum": 600}
    fields = {"base_interval_ms": 5000, "multiplier": 2, "max_delay_ms": 600_000}
    assert task_overrides(backoff=Backoff(5)) == {"exponential_backoff": fields}
    assert Backoff(5).to_message() == ExponentialBackoffRetryPolicy(**fields)


@workflow
async def misconfigured() -> None:
    await tasks.pay.with_options(retention=5)("key")  # type: ignore[call-arg]


def test_invalid_options_are_refused() -> None:
    """09/E-1636."""
    for backoff in (Backoff(jitter=1.5), Backoff(jitter=float("nan")), Backoff(deadline=0)):
        with pytest.raises(ValueError, match=r"The (jitter|deadline) is"):
            backup_with(backoff=backoff)
    for no_retry in ("KeyError", KeyError("x"), int, [KeyError, len], asyncio.sleep, None):
        with pytest.raises(TypeError, match="no_retry is"):
            backup_with(no_retry=no_retry)
    with pytest.raises(ValueError, match="initial <= maximum"):
        backup_with(backoff=Backoff(initial=3600, maximum=600))
    assert "has no option retention; it has retries" in str(misconfigured.compile().forgotten_awaits[0])
    with pytest.raises(ValueError, match="only its own worker"):
        external_task(no_retry=KeyError)(asyncio.sleep)
    with pytest.raises(TypeError, match="The delay is '30'"):
        RetryAfter("30")  # type: ignore[arg-type]
