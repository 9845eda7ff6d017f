"""A prepared start returns the result of a short run in one call (03/E-1970, 09/E-1971)."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import (
    AsyncClient,
    Client,
    Conflict,
    InvalidRequest,
    NotFound,
    RunFailed,
    TimedOut,
    Unreachable,
    UserTask,
)
from littlehorse.client.connection import Connection
from littlehorse.client.synchronous.run_end import start_and_read_at_end
from littlehorse.model import COMPLETED, WfRun
from littlehorse.testing import async_until, until
from tests.client.starts.test_many_calls import FakeServer
from tests.client.workflows import RECEIPT, deploy
from tests.support.driver import DEADLINE_SECONDS, ServerProcess

ANSWER = {"approved": True}


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The classes of the requests of blocking clients. A call may wait for as long as a test takes."""
    made, call = [], Connection.call

    def counted(connection: Connection, rpc: Any, request: Any, *seconds: float) -> Any:
        made.append(type(request).__name__)
        return call(connection, rpc, request, *seconds)

    monkeypatch.setattr(Connection, "call", counted)
    monkeypatch.setattr("littlehorse.client.synchronous.run_end.POLL_SECONDS_MAX", 25)
    return made


def use(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    host, _, port = address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)


@pytest.fixture
def process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ServerProcess]:
    """The server of the environment, which a test may end."""
    server = ServerProcess(tmp_path / "data")
    use(server.start(), monkeypatch)
    deploy()
    yield server
    server.kill()


def wait_for_start(key: str) -> None:
    with Client() as client:
        until(lambda: [run for run in client.runs("holiday") if run.id == key])


def approve(key: str) -> None:
    def open_tasks() -> list[UserTask]:
        with suppress(Unreachable):  # gRPC pauses before it connects to a restarted server
            return list(client.run(key).user_tasks())
        return []

    with Client() as client:
        until(open_tasks)[0].complete("clerk", ANSWER)


@pytest.mark.usefixtures("workflows")
def test_start_and_result_are_one_call(calls: list[str]) -> None:
    with Client() as client, ThreadPoolExecutor() as pool:
        result = pool.submit(client.workflow("holiday", key="h").prepare().result, timeout=DEADLINE_SECONDS)
        wait_for_start("h")
        approve("h")
        assert result.result() == ANSWER
    assert calls.count("RunAndAwaitWfRequest") == 1
    assert not {"RunWfRequest", "AwaitWfRunRequest"} & set(calls)


@pytest.mark.usefixtures("workflows")
def test_it_answers_like_a_start_and_a_result() -> None:
    with Client() as client:
        first = client.workflow("echo", key="e").prepare(receipt=RECEIPT, tags=["a"]).result()
        joining = client.workflow("echo", key="e", if_ended="join").prepare(receipt={})
        assert first == client.run("e").result() == joining.result()
        assert client.workflow("echo", key="e", if_ended="start").prepare(receipt={"a": 1}).result() == {"a": 1}
        assert joining.result() == {"a": 1}
        with pytest.raises(InvalidRequest, match="other inputs"):
            client.workflow("echo", key="e").prepare(receipt={}).result()
        with pytest.raises(Conflict, match="belongs to a run of echo"):
            client.workflow("doomed", key="e").prepare().result()
        with pytest.raises(RunFailed, match="there is no tea"):
            client.workflow("doomed").prepare().result()
        with pytest.raises(NotFound, match="unknown-name"):
            client.workflow("unknown-name").prepare().result()
        for timeout in (0, 0.05):
            with pytest.raises(TimedOut, match=f"has not ended within {timeout} s.*approval"):
                client.workflow("holiday").prepare().result(timeout=timeout)


@pytest.mark.usefixtures("workflows")
@pytest.mark.parametrize(
    ("workflow", "raised", "text"),
    [("doomed", RunFailed, "there is no tea\nIt has been deleted"), ("holiday", NotFound, "Run gone has started")],
)
def test_a_run_that_is_deleted_meanwhile_is_known_to_have_run(
    workflow: str, raised: type[Exception], text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As by a retention of zero."""

    def then_deleted(*arguments: Any) -> WfRun | None:
        found = start_and_read_at_end(*arguments)
        if workflow == "holiday":
            client.run("gone").cancel()
        client.run("gone").delete()
        return found

    monkeypatch.setattr("littlehorse.client.synchronous.run_end.POLL_SECONDS_MAX", 0.01)
    monkeypatch.setattr("littlehorse.client.synchronous.prepared.start_and_read_at_end", then_deleted)
    with Client() as client, pytest.raises(raised, match=text):
        client.workflow(workflow, key="gone").prepare().result()


@pytest.mark.usefixtures("workflows")
def test_many_at_once_get_their_own_results() -> None:
    async def results() -> list[Any]:
        async with AsyncClient() as client:
            starts = [client.workflow("holiday", key=key).prepare().result() for key in range(20)]
            waiting = asyncio.gather(*starts)

            async def open_tasks() -> list[Any]:
                found = [it async for it in client.user_tasks(group="office")]
                return found if len(found) == len(starts) else []

            await async_until(open_tasks)
            for key in reversed(range(20)):
                async for task in client.run(key).user_tasks():
                    await task.complete("clerk", ANSWER | {"days": key + 0.5})
            return await waiting

    assert [it["days"] for it in asyncio.run(results())] == [key + 0.5 for key in range(20)]


@pytest.mark.parametrize("end", [ServerProcess.kill, ServerProcess.terminate])
def test_the_wait_continues_after_a_restart(process: ServerProcess, calls: list[str], end: Any) -> None:
    with Client() as client, ThreadPoolExecutor() as pool:
        result = pool.submit(client.workflow("holiday", key="h").prepare().result, timeout=DEADLINE_SECONDS)
        wait_for_start("h")
        end(process)
        process.start()
        approve("h")
        assert result.result() == ANSWER
    assert calls.count("RunAndAwaitWfRequest") == 1
    assert "RunWfRequest" not in calls


def test_a_frozen_server_gets_only_the_callers_time(
    process: ServerProcess, calls: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("littlehorse.client.synchronous.run_end.START_SECONDS", 0)
    monkeypatch.setattr("littlehorse.client.synchronous.run_end.CALL_SECONDS", 3600)
    with Client() as client:
        client.start("holiday")
        process.process.send_signal(signal.SIGSTOP)
        with pytest.raises(TimedOut, match="did not answer"):
            client.workflow("holiday").prepare().result(timeout=0.1)
    assert calls[-1] == "RunAndAwaitWfRequest"


def test_callers_that_give_up_do_not_break_the_calls_of_others(process: ServerProcess) -> None:
    """The server finds all their streams reset at once."""

    async def patient_result() -> Any:
        async with AsyncClient() as client:
            for _ in range(2):  # the second call connects through the extension
                await client.start("holiday")
            process.process.send_signal(signal.SIGSTOP)
            others = [asyncio.create_task(client.start("holiday")) for _ in range(100)]
            patient = asyncio.create_task(client.start("holiday", key="patient"))
            await asyncio.sleep(0.2)
            for other in others:
                other.cancel()
            await asyncio.sleep(0.2)
            process.process.send_signal(signal.SIGCONT)
            return (await patient).id

    assert asyncio.run(patient_result()) == "patient"


def test_a_start_that_reaches_no_server_is_not_looked_for(process: ServerProcess, calls: list[str]) -> None:
    process.kill()
    with Client() as client, pytest.raises(Unreachable):
        client.workflow("holiday").prepare().result()
    assert calls == ["RunAndAwaitWfRequest"]


def test_an_earlier_release_gets_two_calls(calls: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FakeServer, "GetWfRun", lambda *_: WfRun(status=COMPLETED), raising=False)
    older = FakeServer()
    use(older.address, monkeypatch)
    try:
        with Client() as client:
            assert [client.workflow("any", key=key).prepare().result() for key in "ab"] == [None, None]
    finally:
        older.server.stop(None).wait()
    assert older.started == ["a", "b"]
    assert calls.count("RunAndAwaitWfRequest") == 1
