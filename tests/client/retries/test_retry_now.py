"""Tasks that keep failing are noticed, and an operator ends their backoff."""

import asyncio
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from datetime import datetime
from pathlib import Path

import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.task_queue_pb2 import RetryTaskNowRequest, RetryWfRunNowRequest
from littlehorse.client import Client, InvalidRequest, NotFound
from littlehorse.durable import Backoff, deploy, workflow
from littlehorse.testing import Server, until
from littlehorse.testing.workers import ReadyWorkers
from littlehorse.worker.workers import functions_of
from tests.client.retries.bank import CARD, SECONDS, bank, charge, failing_tasks, payment, pending_charges, subscription
from tests.server.cluster.live.servers import Cluster, fetch_probe
from tests.support.driver import ServerProcess
from tests.support.ports import free_port


@workflow
async def batch(first: int, size: int) -> None:
    await asyncio.gather(*(payment(first + number) for number in range(size)))


@workflow
async def billing(size: int) -> None:
    await asyncio.gather(batch(0, size), batch(size, size), charge(-1, CARD))


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    bank.reset()
    with Client() as connected:
        yield connected


def test_the_old_timer_starts_no_attempt(lh_server: Server, client: Client) -> None:
    """04/E-4810, E-4811: it fires during the next backoff. The run whose id begins alike is not affected."""
    bank.refused |= {1, 2}
    with lh_server.workers(subscription):
        run = client.start(subscription, 1, key="a")
        client.start(subscription, 2, key="ab")
        lh_server.skip(minutes=30)
        assert run.retry_now() == 1
        lh_server.skip()
        assert bank.attempts == {1: 2, 2: 1}
        lh_server.skip(minutes=45)
        assert bank.attempts == {1: 2, 2: 2}
        bank.refused.clear()
        assert main(["runs", "retry-now", run.id]) == 0
        assert (run.wait(SECONDS), run.retry_now()) == ("COMPLETED", 0)
        lh_server.skip(days=1)
    assert (bank.paid, bank.attempts) == ([1, 2], {1: 3, 2: 3})


def test_limits_pauses_and_stops_still_apply(lh_server: Server, client: Client) -> None:
    """04/E-4810: simultaneous requests queue each attempt once."""
    bank.refused |= set(range(6))
    queue = client.queue(charge)
    with lh_server.workers(charge), ThreadPoolExecutor() as pool:
        stopped, cancelled, *_ = (client.run_task(charge, order, CARD) for order in range(6))
        lh_server.skip(minutes=5)
        bank.refused.clear()
        stopped.stop()
        cancelled.cancel()
        assert failing_tasks(client) == [], "withdrawn calls do not count, and four failures are too few"
        queue.pause()
        assert main(["limits", "put", "bank", "--task", "charge", "--starts", "3/10m"]) == 0
        assert sum(pool.map(lambda _: queue.retry_now(), range(4))) == 4
        lh_server.skip(hours=2)
        assert bank.paid == []
        queue.resume()
        lh_server.skip(seconds=1)
        assert len(bank.paid) == 3
        lh_server.skip(days=1)
    assert sorted(bank.paid) == [2, 3, 4, 5]


@pytest.mark.parametrize(
    ("pattern", "is_failing"),
    [
        ("x" * 4, False),
        ("x" * 5, True),
        ("x.." * 10, False),
        ("." * 20 + "x" * 5, True),
        ("x" + "." * 20 + "x" * 15, True),
        ("x" * 15 + "." * 20, True),
    ],
)
def test_occasional_retries_are_no_problem(lh_server: Server, client: Client, pattern: str, is_failing: bool) -> None:
    """04/E-4800: each `x` is a job that fails."""
    bank.refused |= {order for order, mark in enumerate(pattern) if mark == "x"}
    with lh_server.workers(charge):
        for order in range(len(pattern)):
            client.run_task(charge, order, CARD, key=f"order-{order:02}")
        lh_server.skip(seconds=45)
    assert [task.calls for task in failing_tasks(client)] == [len(bank.refused)] * is_failing


def test_one_call_that_never_succeeds_is_a_problem(lh_server: Server, client: Client) -> None:
    """04/E-4800, E-4801: with the default backoff, and between calls that succeed."""
    bank.refused.add(1)
    with lh_server.workers(charge):
        began_ms = lh_server.now().timestamp() * 1000
        jobs = [client.run_task(charge.with_options(backoff=Backoff()), order, CARD) for order in range(3)]
        lh_server.skip(minutes=2)
        assert failing_tasks(client) == []
        lh_server.skip(minutes=8)
    [found] = failing_tasks(client)
    assert (found.failed_attempts, found.runs, found.workflows) == (10, [jobs[1].id], ["task-charge"])
    assert abs(found.first_ms - began_ms) < 120_000
    assert "ConnectionError" in found.error
    assert CARD not in str(found)


def test_queued_retries_count_too(lh_server: Server, client: Client) -> None:
    """04/E-4800: during an outage, most retries wait for workers whose attempts hang."""
    bank.refused |= set(range(5))
    with lh_server.workers(charge):
        client.start_many(client.task(charge).prepare(order, CARD) for order in range(5))
        lh_server.skip(minutes=1)
    client.queue(charge).pause()
    assert client.queue(charge).retry_now() == 5
    assert (pending_charges(client), [task.calls for task in failing_tasks(client)]) == (0, [5])


def test_mistakes(client: Client) -> None:
    """04/E-4811."""
    job = client.run_task(charge, 1, CARD)
    for name in ("unknown", "", "a/b\0"):
        with pytest.raises(NotFound, match="Couldn't find the task"):
            client.queue(name).retry_now()
        with pytest.raises(NotFound, match="Couldn't find WfRun"):
            client._connection.call_admin("RetryWfRunNow", RetryWfRunNowRequest(wf_run_id={"id": name}))
    with pytest.raises(InvalidRequest, match="bookmark"):
        client._connection.call_admin("RetryTaskNow", RetryTaskNowRequest(task="charge", bookmark=b"x"))
    with pytest.raises(InvalidRequest, match="bookmark"):
        client._connection.call_admin("RetryWfRunNow", RetryWfRunNowRequest(wf_run_id=job.wf_run_id, bookmark=b"x"))


def connect(address: str, monkeypatch: pytest.MonkeyPatch) -> Client:
    host, _, port = address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    return Client()


SMALL_BOUNDS = """
import sys
from littlehorse._cli.main import main
from littlehorse._server.rpc.runs import retries
from littlehorse._server.search import failing_tasks

retries.EXAMINED_PER_CALL = 3
failing_tasks.COUNTED_CALLS_MAX = 6
failing_tasks.PERSISTENCE_MS = 0
sys.exit(main(sys.argv[1:]))
"""


class SmallServer(ServerProcess):
    """Reaches its bounds with a few runs."""

    def command(self) -> list[str]:
        return [sys.executable, "-c", SMALL_BOUNDS, *super().command()[1:]]


def test_a_long_pass_reaches_each_call_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/E-4801, E-4811: also if the calls fail again while it continues."""
    server, orders = SmallServer(tmp_path / "data", "--shards", "2"), range(-1, 10)
    bank.reset()
    bank.refused |= set(orders)
    with ExitStack() as stack:
        stack.callback(server.kill)
        client = stack.enter_context(connect(server.start(), monkeypatch))

        def wait_for_failures(each: int) -> None:
            until(lambda: bank.attempts == dict.fromkeys(orders, each), seconds=SECONDS)
            until(lambda: pending_charges(client) == len(orders), seconds=SECONDS)

        deploy(billing)
        stack.enter_context(ReadyWorkers(functions_of([billing]), datetime.now))
        run = client.start(billing, 5)
        wait_for_failures(1)
        assert [(task.calls, task.has_more) for task in failing_tasks(client)] == [(6, True)]
        assert run.retry_now() == len(orders)
        wait_for_failures(2)
        assert client.queue(charge).retry_now() == len(orders)
        wait_for_failures(3)


def begin_outage(client: Client, orders: range) -> None:
    """Starts payments, and waits until all are in their backoff."""
    bank.reset()
    bank.refused |= set(orders)
    deploy(payment)
    with ReadyWorkers(functions_of([payment]), datetime.now):
        client.start_many(client.workflow(payment).prepare(order) for order in orders)
        until(lambda: pending_charges(client) == len(orders), seconds=SECONDS)


@pytest.mark.slow
def test_the_metric_survives_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/E-4802, E-4812: no attempt fails after the restart."""
    health, audit = f"127.0.0.1:{free_port()}", tmp_path / "audit"
    server = ServerProcess(tmp_path / "data", "--shards", "2", "--health", health, "--audit-log", str(audit))

    def has_calls(number: int) -> bool:
        lines = fetch_probe(health, "metrics")[1].splitlines()
        return any(it.startswith("lh_task_failing_calls") and '"charge"' in it and f" {number}.0" in it for it in lines)

    with ExitStack() as stack:
        stack.callback(server.kill)
        begin_outage(stack.enter_context(connect(server.start(), monkeypatch)), range(8))
        server.kill()
        client = stack.enter_context(connect(server.start(), monkeypatch))
        until(lambda: has_calls(8), seconds=SECONDS)
        bank.refused.clear()
        assert client.queue(charge).retry_now() == 8
        stack.enter_context(ReadyWorkers(functions_of([payment]), datetime.now))
        until(lambda: has_calls(0) and len(bank.paid) == 8, seconds=SECONDS)
        until(lambda: "RetryTaskNow" in audit.read_text(), seconds=SECONDS)


@pytest.mark.slow
def test_a_cluster_loses_a_server_during_the_outage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/E-4800, E-4811."""
    with closing(Cluster(tmp_path, shards=3)) as cluster, ExitStack() as stack:
        cluster.start_first()
        cluster.grow()
        _, second, third = (stack.enter_context(connect(server.address, monkeypatch)) for server in cluster.servers)
        begin_outage(third, range(30))
        cluster.servers[0].kill()
        for shard in cluster.shards():
            cluster.leader(shard)
        until(lambda: [task.calls for task in failing_tasks(second)] == [30], seconds=SECONDS)
        bank.refused.clear()
        runs = list(second.runs("payment"))
        assert [second.run_by_id(run.id).retry_now() for run in runs[:5]] == [1] * 5
        assert third.queue(charge).retry_now() == 25
        stack.enter_context(ReadyWorkers(functions_of([payment]), datetime.now))
        assert {second.run_by_id(run.id).wait(SECONDS) for run in runs} == {"COMPLETED"}
    assert sorted(bank.paid) == list(range(30))
