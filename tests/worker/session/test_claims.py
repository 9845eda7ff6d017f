"""A task that never reaches a living worker is delivered again, without a retry (04/E-2300, E-2301)."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.client import AdminClient
from littlehorse._connection.admin.task_claims_pb2 import ClaimSettlement, SettleClaimsRequest, TaskClaim
from littlehorse.client import AsyncClient
from littlehorse.model import TaskStatus
from littlehorse.worker import Workers
from tests.support.driver import ServerProcess, eventually
from tests.support.relay import Relay
from tests.worker.runs import SECONDS, attempts, start, until
from tests.worker.session.by_hand import HandSession, session, success
from tests.worker.session.test_protocol import Jobs
from tests.worker.session.test_protocol import hand as hand
from tests.worker.session.test_protocol import jobs as jobs
from tests.worker.session.test_protocol import server as server


def settle(server: ServerProcess, worker: int, *settlements: ClaimSettlement) -> list[TaskClaim]:
    """Applies reconciliations, and returns the claims of a worker."""
    request = SettleClaimsRequest(worker=worker, settlements=settlements)
    with grpc.insecure_channel(server.address) as channel:
        response = AdminClient(channel).call("SettleClaims", request, SECONDS)
    assert not response.is_partial
    return list(response.claims)


def missing(claim: TaskClaim) -> ClaimSettlement:
    return ClaimSettlement(claim=claim, outcome=ClaimSettlement.MISSING)


@pytest.fixture
def worker() -> int:
    """The number of a worker."""
    return secrets.randbits(63) + 1


def test_a_worker_sees_only_its_own_running_attempts(
    server: ServerProcess, jobs: Jobs, hand: HandSession, worker: int
) -> None:
    """04/E-2300: from both shards."""
    for _ in range(9):
        jobs.start()
    stream = hand.poll(jobs.name, credits=8, worker=worker)
    hand.read_until(lambda: len(hand.tasks) == 8)
    hand.poll(jobs.name, worker=worker + 1)
    hand.read_until(lambda: len(hand.tasks) == 9)
    assert hand.codes("report", success(hand.tasks[0])) == ["OK"]
    claims = settle(server, worker)
    assert {claim.task_run_id.task_guid for claim in claims} == {task.task_run_id.task_guid for task in hand.tasks[1:8]}
    assert {(claim.origin.stream, claim.task_def_name) for claim in claims} == {(stream, jobs.name)}


def test_a_missing_attempt_is_offered_first_and_only_once(
    server: ServerProcess, jobs: Jobs, hand: HandSession, worker: int
) -> None:
    """04/E-2301: the repeated reconciliation must not take the attempt from the stream that has it by then."""
    run = jobs.start()
    hand.poll(jobs.name, worker=worker)
    hand.read_until(lambda: hand.tasks)
    [lost] = settle(server, worker)
    assert settle(server, worker, missing(lost)) == []
    assert jobs.statuses(run) == ["TASK_SCHEDULED"]
    hand.poll(jobs.name, worker=worker)
    hand.read_until(lambda: len(hand.tasks) == 2)
    assert (hand.tasks[1].task_run_id, hand.tasks[1].attempt_number) == (lost.task_run_id, 0)
    [second] = settle(server, worker, missing(lost))
    assert second.origin.stream != lost.origin.stream
    assert hand.codes("report", success(hand.tasks[1])) == ["OK"]
    settle(server, worker, missing(second))
    assert jobs.statuses(run) == ["TASK_SUCCESS"]


def test_the_claims_of_a_broken_session_are_marked_until_the_worker_holds_them(
    server: ServerProcess, jobs: Jobs, worker: int
) -> None:
    """04/E-2310."""
    jobs.start()
    with session(server.address) as broken:
        broken.poll(jobs.name, worker=worker)
        broken.read_until(lambda: broken.tasks)
    [claim] = eventually(lambda: [claim for claim in settle(server, worker) if claim.is_disconnected], "it is marked")
    [held] = settle(server, worker, ClaimSettlement(claim=claim, outcome=ClaimSettlement.HELD))
    assert not held.is_disconnected


@pytest.mark.parametrize("count", [1, 1001])
def test_bad_reconciliations_are_refused(server: ServerProcess, count: int) -> None:
    """04/E-2301: a claim without a run, and too many."""
    with pytest.raises(grpc.RpcError, match="wf_run_id" if count == 1 else "1000 claims at most") as refusal:
        settle(server, 0, *[ClaimSettlement()] * count)
    assert refusal.value.code() is grpc.StatusCode.INVALID_ARGUMENT


@pytest.fixture
def relayed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[ServerProcess, Relay]]:
    """A server whose workers connect through a relay. The environment names the server itself."""
    with contextlib.closing(Relay()) as relay:
        process = ServerProcess(tmp_path / "data", "--shards", "1", "--advertise", relay.address)
        relay.target = process.start()
        host, _, port = relay.target.rpartition(":")
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)
        yield process, relay
        process.kill()


@pytest.mark.usefixtures("transport")
@pytest.mark.parametrize("fault", ["reset", pytest.param("crash", marks=pytest.mark.slow), "stop of the worker"])
def test_a_lost_delivery_is_repeated_and_a_running_task_is_not(
    relayed: tuple[ServerProcess, Relay], fault: str
) -> None:
    """04/E-2300, E-2301: neither has retries, and their timeout is an hour."""
    process, relay = relayed
    begun: list[str] = []
    may_end = asyncio.Event()

    async def job(value: str) -> str:
        begun.append(value)
        await may_end.wait()
        return value

    async def scenario() -> None:
        async with AsyncClient() as client:
            async with Workers({"job": job}, heartbeat_timeout=0) as workers:
                await workers.ready()
                running = await start(client, "running")
                await until(lambda: begun, "the first task has begun")
                relay.loses = b"undelivered"
                lost = await start(client, "undelivered")
                await until(relay.has_lost.is_set, "the second task is lost")
                relay.loses = None
                if fault == "crash":
                    process.kill()
                    await asyncio.to_thread(process.start)
                relay.reset()
                if fault != "stop of the worker":
                    await until(lambda: len(begun) == 2, "it is delivered again")
                may_end.set()
            async with Workers({"job": job}):
                for run in (running, lost):
                    await run.result(timeout=SECONDS)
                    assert [attempt.status for attempt in attempts(run)] == [TaskStatus.TASK_SUCCESS]
        assert begun == ["running", "undelivered"]

    asyncio.run(scenario())
