"""A limit counts the work that began before it."""

from __future__ import annotations

from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.client import AdminClient
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.command_pb2 import Command
from littlehorse._server.jobs.limit_counter import PAUSE_SECONDS, RUNS_PER_STEP, LimitCounter
from littlehorse.client import Client, Limit
from littlehorse.model import LHStatus
from littlehorse.workflow import WorkflowThread
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster
from tests.server.fakes import TENANT, FakeServer
from tests.server.limits.test_runs import ANN, BOB, report
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually
from tests.support.driver import Client as WireClient


def uses(address: str, limit: str) -> dict[str, tuple[int, int]]:
    """Returns how much of each value runs and waits."""
    with grpc.insecure_channel(address) as channel:
        found = AdminClient(channel).call("ListLimitUse", admin.ListLimitUseRequest(limit=limit), DEADLINE_SECONDS)
    return {use.value: (use.running, use.waiting) for use in found.uses}


def test_running_tasks_count_for_a_new_and_for_a_changed_limit(wire: WireClient) -> None:
    """04/L-10: they count when PutLimit returns."""
    with Client() as client:
        for inputs in (ANN, ANN, BOB):
            client.start("order", inputs=inputs)
        tasks = [wire.take("charge") for _ in range(3)]
        client.put_limit(Limit("bank", task="charge", running=3))
        assert uses(wire.address, "bank") == {"": (3, 0)}
        client.put_limit(Limit("bank", task="charge", by="customer", running=2))
        client.start("order", key="later", inputs=ANN)
        eventually(lambda: uses(wire.address, "bank") == {"ann": (2, 1), "bob": (1, 0)}, "the later task waits")
        for task in tasks:
            report(wire, task)
        assert wire.take("charge").task_run_id.wf_run_id.id == "later"


def test_a_limit_with_another_subject_forgets_the_former_one(wire: WireClient) -> None:
    """04/L-10: the run counts once, not also by its task."""
    with Client() as client:
        client.put_limit(Limit("bank", task="charge", running=2))
        client.start("order", inputs=ANN)
        wire.take("charge")
        client.put_limit(Limit("bank", workflow="order", running=2))
        assert uses(wire.address, "bank") == {"": (1, 0)}


@pytest.mark.slow
def test_stored_runs_are_counted_during_a_split_and_a_restart(tmp_path: Path) -> None:
    """04/L-10: the count has several steps."""

    def sleeper(thread: WorkflowThread) -> None:
        thread.declare_int("group")
        thread.sleep(3600)

    each, loop_thread = RUNS_PER_STEP + 10, EventLoopThread()
    with cluster(tmp_path, size=1, shards=2) as servers:
        servers.start_first()
        server = servers.servers[0]
        with WireClient(server.address, loop_thread, "counting") as wire:
            name = wire.deploy("sleeper", sleeper)
            for number in range(2 * each):
                wire.start(name, group=number % 2)
            servers.call_admin(server, "SplitShard", shard="0")
            with grpc.insecure_channel(server.address) as channel:
                limit = admin.Limit(name="groups", workflow=name, by="group", running=each)
                AdminClient(channel).call("PutLimit", limit, DEADLINE_SECONDS)
            later = wire.start(name, group=0)
            server.kill()
            server.start()
            eventually(wire.is_reached, "the server is back")
            eventually(lambda: servers.shards().get("2", {}).get("slots") == 256, "the split has ended", JOIN_SECONDS)
            with grpc.insecure_channel(server.address) as channel:
                client, request = AdminClient(channel), admin.GetLimitRequest(name="groups")
                eventually(lambda: client.call("GetLimit", request, DEADLINE_SECONDS) == limit, "the count has ended")
            eventually(lambda: uses(server.address, "groups") == {"0": (each, 1), "1": (each, 0)}, "all runs count")
            assert wire.stub.GetWfRun(later.id).status == LHStatus.STARTING
    loop_thread.close()


@pytest.mark.parametrize("is_counting", [False, True])
def test_the_job_counts_once_all_servers_can(is_counting: bool) -> None:
    """04/L-10: for a limit of an older release, and for an interrupted count. A failure releases no limit."""
    server = FakeServer()
    key = server.services.definitions.key(Kind.LIMIT, TENANT, "bank")
    before = admin.Limit(name="bank", task="charge", running=1, is_counting=is_counting, has_hashed_keys=is_counting)
    server.engine.put(key, before.SerializeToString())

    def stored() -> admin.Limit:
        return admin.Limit.FromString(server.engine.meta[key][1])

    def fail(_command: Command) -> None:
        raise RpcError(Code.UNAVAILABLE, "The shard has no leader.")

    for apply in (lambda _command: "The command is empty.", fail):
        server.engine.apply = apply
        assert (LimitCounter(server.services).step(), stored()) == (PAUSE_SECONDS, before)
    server.engine.apply = lambda _command: None
    counter, states = LimitCounter(server.services), [is_counting]
    while counter.step() is not None:
        states.append(stored().is_counting)
    assert states[-2:] == [True, False]
    assert stored() == admin.Limit(name="bank", task="charge", running=1, has_hashed_keys=True)
