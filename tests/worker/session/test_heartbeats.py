"""Workers in a session with a real server: what happens to an attempt when one of them, or the network, fails."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import socket
import threading
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

import littlehorse.worker
from littlehorse.client import AsyncClient, Client, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, external_task, task
from littlehorse.model import RegisterTaskWorkerResponse, TaskStatus
from littlehorse.worker import LHTaskWorker, WorkerContext, Workers
from littlehorse.worker.session import worker_session
from littlehorse.worker.workers import _heartbeat_timeouts
from tests.support.driver import ServerProcess, eventually
from tests.worker.operating.test_work_command import lh_work
from tests.worker.runs import SECONDS, attempts, process_ids, start, until
from tests.worker.session import jobs


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ServerProcess]:
    """A server of the test's own, which the environment names."""
    process = ServerProcess(tmp_path / "data", "--shards", "1")
    host, _, port = process.start().rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    yield process
    process.kill()


class Job:
    """An async function that waits for the test, and records its calls."""

    def __init__(self) -> None:
        self.events: list[str] = []
        self.may_end = asyncio.Event()

    async def __call__(self, value: str) -> str:
        self.events.append("begun")
        try:
            await self.may_end.wait()
        except asyncio.CancelledError:
            self.events.append("cancelled")
            raise
        return "done"


@contextlib.asynccontextmanager
async def relayed(*, spares_new: bool = False) -> AsyncIterator[tuple[LHConfig, asyncio.Event]]:
    """Yields a configuration whose connections pass data only while the event is set.

    With `spares_new`, connections that open while it is clear always work.
    """
    passes, copies = asyncio.Event(), list[asyncio.Task[None]]()
    passes.set()
    host, _, port = LHConfig().bootstrap_server.rpartition(":")

    async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        is_spared = spares_new and not passes.is_set()
        with contextlib.closing(sink), contextlib.suppress(ConnectionError):
            while data := await source.read(65536):
                if not is_spared:
                    await passes.wait()
                sink.write(data)

    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        server_reader, server_writer = await asyncio.open_connection(host, int(port))
        copies.extend(map(asyncio.create_task, (copy(reader, server_writer), copy(server_reader, writer))))

    relay, config = await asyncio.start_server(accept, "127.0.0.1", 0), LHConfig()
    relay_port = relay.sockets[0].getsockname()[1]
    config.load({"LHC_API_HOST": "127.0.0.1", "LHC_API_PORT": str(relay_port)})
    hosts = RegisterTaskWorkerResponse(your_hosts=[{"host": "127.0.0.1", "port": relay_port}])
    try:
        with mock.patch.object(LHTaskWorker, "_register", return_value=hosts):  # the server would name its own port
            yield config, passes
    finally:
        await config.aclose()
        relay.close()
        for each in copies:
            each.cancel()


@pytest.mark.usefixtures("server")
def test_the_job_of_a_killed_worker_is_retried_only_if_it_has_retries(tmp_path: Path) -> None:
    """04/TW-54c: its timeout is an hour, and the next attempt needs the only permit."""
    deploy(jobs.hang_once, jobs.hang)
    with Client() as client, lh_work(tmp_path, jobs.__name__, "--heartbeat-timeout=4") as work:
        run = client.run_task(jobs.hang_once, str(tmp_path / "pid"))
        without_retries = client.run_task(jobs.hang, str(tmp_path / "other"))
        eventually(lambda: process_ids(tmp_path / "pid") and process_ids(tmp_path / "other"), "both began", SECONDS)
        work.process.send_signal(signal.SIGKILL)
        with lh_work(tmp_path, jobs.__name__):
            assert run.result(timeout=SECONDS) == 1
            with pytest.raises(RunFailed, match="ended as ERROR"):
                without_retries.result(timeout=SECONDS)
        assert "no heartbeat for 4 seconds" in attempts(run)[0].error.message  # type: ignore[arg-type]


@pytest.mark.usefixtures("lh_server", "transport")
def test_a_worker_that_is_cut_off_cancels_first() -> None:
    """04/TW-54d: when the server lets the attempt time out, its function has ended."""

    async def scenario() -> None:
        job = Job()
        async with relayed() as (config, passes), AsyncClient() as client:
            async with Workers({"job": job}, config, heartbeat_timeout=3, concurrency=1) as workers:
                await workers.ready()
                run = await start(client)
                await until(lambda: job.events, "it has begun")
                passes.clear()
                await until(lambda: attempts(run)[-1].status == TaskStatus.TASK_TIMEOUT, "it times out")
                assert job.events[-1] == "cancelled"
                passes.set()
            with pytest.raises(Exception, match="The worker sent no heartbeat for 3 seconds"):
                await run.result(timeout=SECONDS)

    asyncio.run(scenario())


def own_sessions() -> list[worker_session.WorkerSession]:
    """Returns the sessions of this event loop. Fixtures of other tests may have workers in this process."""
    return [it for (loop, *_), it in list(worker_session._sessions.items()) if loop is asyncio.get_running_loop()]


@pytest.mark.usefixtures("lh_server", "transport")
def test_a_connection_that_goes_silent_is_replaced_in_time() -> None:
    """04/TW-54d: the running job needs no second attempt, and the worker takes the next one."""

    async def scenario() -> None:
        job = Job()
        async with (
            relayed(spares_new=True) as (config, passes),
            AsyncClient() as client,
            Workers({"job": job}, config, concurrency=2) as workers,
        ):
            await workers.ready()
            first = await start(client)
            await until(lambda: job.events, "it has begun")
            [session] = own_sessions()
            silent = session._pipe
            passes.clear()
            await until(lambda: session._pipe is not silent, "the session is abandoned")
            second = await start(client)
            job.may_end.set()
            assert [await run.result(timeout=SECONDS) for run in (first, second)] == ["done"] * 2
            assert job.events == ["begun"] * 2
            passes.set()

    asyncio.run(scenario())


@pytest.mark.usefixtures("lh_server", "transport")
def test_a_worker_that_seemed_dead_polls_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-34l: only its first heartbeat arrives, so the server withdraws its polls."""
    monkeypatch.setattr(littlehorse.worker, "SESSION_HEARTBEAT_SECONDS", 3600)
    session = worker_session.WorkerSession

    async def scenario() -> None:
        job = Job()
        job.may_end.set()
        with mock.patch.object(session, "open_stream", autospec=True, side_effect=session.open_stream) as opening:
            async with Workers({"job": job}), AsyncClient() as client:
                await until(lambda: opening.call_count > 1, "it opens its stream again")
                assert await (await start(client)).result(timeout=SECONDS) == "done"

    asyncio.run(scenario())


@pytest.mark.usefixtures("lh_server", "transport")
def test_a_blocked_event_loop_loses_no_attempt() -> None:
    """04/TW-54d: the process is alive, and its function cannot be cancelled."""
    calls: list[bool] = []

    async def job(value: str, context: WorkerContext) -> str:
        threading.Event().wait(7)
        calls.append(context.cancelled)
        await asyncio.sleep(0.3)
        return "done"

    async def scenario() -> None:
        async with Workers({"job": job}, heartbeat_timeout=5) as workers, AsyncClient() as client:
            await workers.ready()
            run = await start(client)
            assert await run.result(timeout=SECONDS) == "done"
            assert (calls, len(attempts(run))) == ([False], 1)

    asyncio.run(scenario())


@pytest.mark.usefixtures("lh_server")
def test_a_function_in_a_thread_keeps_its_overall_timeout() -> None:
    """04/TW-54d: it cannot be cancelled, so its attempt outlasts that of an async function in the same process."""
    begun, may_end = threading.Event(), threading.Event()

    def job(value: str) -> str:
        begun.set()
        return str(may_end.wait(SECONDS))

    async def scenario() -> None:
        other = Job()
        async with (
            relayed() as (config, passes),
            AsyncClient() as client,
            Workers({"job": job, "other": other}, config, heartbeat_timeout=2) as workers,
        ):
            await workers.ready()
            run = await start(client)
            await until(begun.is_set, "it has begun")
            witness = await client.run_task("other", "")
            await until(lambda: other.events, "the other has begun")
            assert len(own_sessions()) == 1, "both share one session"
            passes.clear()
            await until(lambda: attempts(witness)[-1].status == TaskStatus.TASK_TIMEOUT, "the other times out")
            passes.set()
            may_end.set()
            assert await run.result(timeout=SECONDS) == "True"
            assert len(attempts(run)) == 1
        assert not own_sessions()

    asyncio.run(scenario())


def restart(server: ServerProcess, how: str, meanwhile: Any = lambda: None) -> None:
    """Ends the server, and starts it again."""
    getattr(server, how)()
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", int(server.address.rpartition(":")[2])))
        meanwhile()
        server.start()


@pytest.mark.slow
@pytest.mark.parametrize("how", ["kill", "terminate"])
def test_a_restart_interrupts_no_attempt(server: ServerProcess, transport: str, how: str) -> None:
    """04/E-1452, 04/TW-54c: the function continues, and its report reaches the new process."""

    async def scenario() -> None:
        job = Job()
        async with Workers({"job": job}, heartbeat_timeout=300) as workers, AsyncClient() as client:
            await workers.ready()
            run = await start(client)
            await until(lambda: job.events, "it has begun")
            await asyncio.to_thread(restart, server, how)
            job.may_end.set()
            assert await run.result(timeout=SECONDS) == "done"
            assert (job.events, len(attempts(run))) == (["begun"], 1)

    asyncio.run(scenario())


def test_a_result_outlasts_an_outage(
    server: ServerProcess, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-1334: also that of an attempt without a heartbeat timeout."""
    monkeypatch.setattr(littlehorse.worker, "REPORT_TASK_FAIL_RETRIES", 1)
    monkeypatch.setattr(littlehorse.worker, "REPORT_TASK_RETRIES_INTERVAL_SECONDS", 0.05)

    async def scenario() -> None:
        job, loop = Job(), asyncio.get_running_loop()

        def end_job() -> None:
            loop.call_soon_threadsafe(job.may_end.set)
            eventually(lambda: caplog.text.count("sending the report failed") > 2, "it is offered again", SECONDS)

        async with Workers({"job": job}, heartbeat_timeout=0) as workers, AsyncClient() as client:
            await workers.ready()
            run = await start(client)
            await until(lambda: job.events, "it has begun")
            await asyncio.to_thread(restart, server, "kill", end_job)
            assert await run.result(timeout=SECONDS) == "done"

    asyncio.run(scenario())


@pytest.mark.parametrize("how", ["kill", "pause"])
def test_a_long_outage_uses_up_no_retry(server: ServerProcess, how: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-54d: the worker cancels the function, and hands the task back when the server returns, however late.

    04/E-1844: a function without retries does not begin again.
    """
    monkeypatch.setattr(littlehorse.worker, "REPORT_TASK_FAIL_RETRIES", 1)

    async def scenario() -> None:
        job = Job()

        def outlast_timeout() -> None:
            eventually(lambda: job.events.count("cancelled") == 2, "both are cancelled", SECONDS)
            end = time.monotonic() + 1.5
            eventually(lambda: time.monotonic() > end, "the heartbeat timeout has passed")

        async with Workers({"job": job}, heartbeat_timeout=4) as workers, AsyncClient() as client:
            await workers.ready()
            run, payment = await start(client, retries=1), await start(client)
            await until(lambda: len(job.events) == 2, "both have begun")
            if how == "kill":
                await asyncio.to_thread(restart, server, how, outlast_timeout)
            else:
                server.process.send_signal(signal.SIGSTOP)
                await asyncio.to_thread(outlast_timeout)
                server.process.send_signal(signal.SIGCONT)
            job.may_end.set()
            assert await run.result(timeout=SECONDS) == "done"
            assert "handed the task back, because no server responds" in attempts(run)[0].error.message
            with pytest.raises(RunFailed, match="cancelled, because no server responds"):
                await payment.result(timeout=SECONDS)
            assert job.events.count("begun") == 3

    asyncio.run(scenario())


def test_which_functions_have_a_heartbeat_timeout() -> None:
    """04/TW-54d: by default those that can be cancelled. A name precedes the option, and that a number for all."""

    async def in_loop() -> None: ...

    def in_thread() -> None: ...

    functions: dict[str, Any] = {
        "loop": in_loop,
        "thread": in_thread,
        "process": time.process_time,
        "checking": task(heartbeat_timeout=5)(in_thread),
        "exempt": task(heartbeat_timeout=0)(in_loop),
    }

    def timeouts(given: Any) -> list[float]:
        return [it.silence for it in _heartbeat_timeouts(functions, ["process"], given).values()]

    assert timeouts(None) == [15, 0, 15, 5, 0]
    assert [it.absence for it in _heartbeat_timeouts(functions, ["process"], None).values()] == [15, 15, 15, 0, 0]
    assert timeouts(30) == [30, 0, 30, 5, 0]
    assert timeouts({"thread": 9, "checking": 0}) == [15, 9, 15, 0, 0]
    for wrong in (1, -5, float("nan"), 86_401, {"loop": 0.5}, {"unknown": 5}):
        with pytest.raises(ValueError, match=r"heartbeat.timeout"):
            Workers({"loop": in_loop}, heartbeat_timeout=wrong)
    with pytest.raises(ValueError, match="give 2 to 86,400"):
        task(heartbeat_timeout=1)(in_loop)
    with pytest.raises(ValueError, match="external"):
        external_task(heartbeat_timeout=5)(in_loop)
