"""Pausing and purging the queue of a task."""

import json
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.task_queue_pb2 import PurgeTaskRequest
from littlehorse._server.rpc.runs.purge import JOBS_PER_CALL
from littlehorse.client import Client, InvalidRequest, NotFound
from littlehorse.durable import Backoff, Limit, deploy, task, workflow
from littlehorse.model import SearchTaskRunRequest
from littlehorse.testing import Server, until
from littlehorse.testing.workers import ReadyWorkers
from littlehorse.worker.workers import functions_of
from tests.server.cluster.live.servers import Cluster
from tests.support.driver import LH, ServerProcess

SECONDS = 120
begun: list[str] = []
may_end = threading.Event()


@task(retries=1, backoff=Backoff(3600), limits=Limit("printer", running=2))
def render(name: str) -> None:
    begun.append(name)
    assert name != "failing"
    if name == "running":
        may_end.wait(SECONDS)


@workflow
async def publish() -> None:
    await render("of a workflow")


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    begun.clear()
    with Client() as connected:
        yield connected


def test_a_paused_task_waits_beyond_its_timeout(lh_server: Server, client: Client) -> None:
    """04/E-3200, E-3201: also if it was queued before, and across a deployment."""
    deploy(publish)
    queue = client.queue(render)
    runs = [client.run_task(render, "early")]
    queue.pause()
    queue.pause()
    with lh_server.workers(publish):
        runs += [client.run_task(render, "late"), client.start(publish)]
        lh_server.skip(days=2)
        assert (begun, queue.is_paused()) == ([], True)
        assert all("render is paused" in run.explain() for run in runs)
        assert [limit.name for limit in client.limits()] == ["printer"]
        queue.resume()
        queue.resume()
        assert [run.wait(SECONDS) for run in runs] == ["COMPLETED"] * 3
    assert (sorted(begun), queue.is_paused()) == (["early", "late", "of a workflow"], False)


def test_a_purge_cancels_only_waiting_jobs(lh_server: Server, client: Client) -> None:
    """04/E-3202."""
    queue = client.queue("render")
    with lh_server.workers(publish):
        failing = client.run_task(render, "failing")
        lh_server.skip()
        running = client.run_task(render, "running")
        until(lambda: "running" in begun, seconds=SECONDS)
        queue.pause()
        queued = client.run_task(render, "queued")
        delayed = client.run_task(render, "delayed", delay=3600)
        calling = client.start(publish)
        counts = [queue.purge(), queue.purge(), queue.purge(delayed=True)]
        may_end.set()
        queue.resume()
        lh_server.skip(days=1)
    assert counts == [2, 0, 1]
    assert begun == ["failing", "running", "of a workflow"]
    assert [run.status() for run in (running, calling)] == ["COMPLETED"] * 2
    assert all("its queue was purged" in run.explain() for run in (failing, queued, delayed))


@pytest.mark.parametrize("count", [JOBS_PER_CALL + 1, pytest.param(20_000, marks=pytest.mark.slow)])
def test_a_purge_takes_as_many_calls_as_it_needs(client: Client, count: int) -> None:
    """04/E-3202."""
    client.start_many(client.task(render).prepare("page") for _ in range(count))
    assert client.queue(render).purge() == count
    assert list(client.runs("task-render", status="RUNNING")) == []


def test_mistakes(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("unknown", "", "a/b\0"):
        queue = client.queue(name)
        for action in (queue.pause, queue.resume, queue.purge):
            with pytest.raises(NotFound, match="Couldn't find the task"):
                action()
    job = client.run_task(render, "page")
    for bookmark in (b"x", b"\xff" * 30):
        with pytest.raises(InvalidRequest, match="bookmark"):
            client._connection.call_admin("PurgeTask", PurgeTaskRequest(task="render", bookmark=bookmark))
    assert main(["tasks", "purge", "render"]) == 2
    assert "--yes" in capsys.readouterr().err
    assert job.status() == "RUNNING"


@pytest.mark.slow
def test_each_server_of_a_cluster_controls_the_whole_queue(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/E-3200, E-3202, E-3230: the worker has fewer turns than there are servers."""
    begun.clear()
    with closing(Cluster(tmp_path, shards=3)) as cluster, ExitStack() as stack:
        cluster.start_first()
        cluster.grow()
        clients = []
        for server in cluster.servers:
            host, _, port = server.address.rpartition(":")
            monkeypatch.setenv("LHC_API_HOST", host)
            monkeypatch.setenv("LHC_API_PORT", port)
            clients.append(stack.enter_context(Client()))
        first, second, third = clients
        deploy(render)
        stack.enter_context(ReadyWorkers(functions_of([render]), datetime.now, total_concurrency=1))
        second.queue(render).pause()
        first.start_many(first.task(render).prepare("purged") for _ in range(30))
        assert third.queue(render).purge() == 30
        jobs = first.start_many(first.task(render).prepare("kept") for _ in range(30))
        first.queue(render).resume()
        assert {job.wait(SECONDS) for job in jobs} == {"COMPLETED"}
    assert begun == ["kept"] * 30


BANK = """
import os
import time

from littlehorse.durable import task, workflow


@task
def charge(number: int) -> None:
    time.sleep(0.05)
    if os.path.exists("bank-is-down"):
        raise ConnectionError
    with open("ledger", "a") as ledger:
        ledger.write(f"{number}\\n")


@workflow
async def checkout(number: int) -> None:
    await charge(number)
"""


def test_an_outage_of_a_bank(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/E-3200, E-3203: the task has no retries, and a server and a worker are killed during its pause."""
    monkeypatch.chdir(tmp_path)
    Path("bank.py").write_text(BANK)
    ledger = Path("ledger")
    ledger.touch()
    server = ServerProcess(tmp_path / "data", "--shards", "3", "--audit-log", str(tmp_path / "audit"))
    with ExitStack() as stack:
        host, _, port = server.start().rpartition(":")
        stack.callback(server.kill)
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)
        subprocess.run([LH, "deploy", "bank.py"], check=True)
        client = stack.enter_context(Client())

        def start_worker() -> subprocess.Popen[bytes]:
            worker = stack.enter_context(subprocess.Popen([LH, "work", "bank.py"]))
            stack.callback(worker.kill)
            return worker

        def pay(numbers: range) -> list[Any]:
            starters = client.workflow("checkout"), client.task("charge")
            return client.start_many(starters[number % 2].prepare(number=number) for number in numbers)

        def is_charging() -> bool:
            request = SearchTaskRunRequest(task_def_name="charge", status="TASK_RUNNING")
            return bool(client._connection.config.stub().SearchTaskRun(request, timeout=SECONDS).results)

        runs = pay(range(200))
        worker = start_worker()
        until(ledger.read_text, seconds=SECONDS)
        assert main(["tasks", "pause", "charge"]) == 0
        runs += pay(range(200, 250))
        until(lambda: not is_charging(), seconds=SECONDS)
        Path("bank-is-down").touch()
        server.kill()
        worker.kill()
        server.start()
        start_worker()
        client = stack.enter_context(Client())
        runs += pay(range(250, 300))
        until(lambda: all("is paused" in run.explain() for run in runs[-2:]), seconds=SECONDS)
        assert len(ledger.read_text().split()) <= 200
        Path("bank-is-down").unlink()
        assert main(["tasks", "resume", "charge"]) == 0
        assert {run.wait(SECONDS) for run in runs} == {"COMPLETED"}
        assert sorted(map(int, ledger.read_text().split())) == list(range(300))
        assert main(["tasks", "purge", "charge", "--yes"]) == 0
        until(lambda: "PurgeTask" in Path("audit").read_text(), seconds=SECONDS)
    records = map(json.loads, Path("audit").read_text().splitlines())
    audited = [record["rpc"] for record in records if record.get("request") == {"task": "charge"}]
    assert audited == ["PauseTask", "ResumeTask", "PurgeTask"]
