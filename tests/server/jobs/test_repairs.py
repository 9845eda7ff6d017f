"""Tests repairs of many runs step by step, with fakes of engine and stores."""

from __future__ import annotations

from typing import Any

import pytest
from google.protobuf.message_factory import GetMessageClass

from littlehorse._connection.admin.client import SERVICE
from littlehorse._server.cluster.placement.slot_plan import SLOTS
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.command_pb2 import Command
from littlehorse._server.internal.record_pb2 import NodeRecord, RunRecord
from littlehorse._server.jobs.repairs import RepairRunner
from littlehorse._server.rpc import repair as rpc
from littlehorse._server.rpc.identity import store_first_objects
from littlehorse._server.rpc.table import ADMIN_TABLE
from littlehorse.model import ERROR, RUNNING, STARTING, Failure, LHStatus, NodeRun, NodeRunId, WfRun, WfRunId
from littlehorse.shard.scan import FORMAT
from tests.server.fakes import NOW_MS, TENANT, FakeServer
from tests.support.admin_json import as_json, request_of


class RepairFixture:
    """Failed runs of one workflow, and repairs of them."""

    def __init__(self, server: FakeServer, runs: int, error: str = "the bank is down") -> None:
        self.server = server
        store_first_objects(server.services)
        self.repairs = RepairRunner(server.services)
        self.done: list[str] = []
        for number in range(runs):
            self.put(f"run-{number}", NOW_MS - 1000 + number, error)
        server.engine.apply = self.apply

    def put(self, name: str, start_ms: int, error: str, status: LHStatus = ERROR) -> None:
        """Stores a run, by default a failed one, in its shard."""
        id = WfRunId(id=name)
        self.server.add_wf_run(id, "pay", status, start_ms)
        node = NodeRun(id=NodeRunId(wf_run_id=id), node_name="charge", status=ERROR)
        node.failures.append(Failure(failure_name="TASK_FAILURE", message=error))
        record = RunRecord(wf_run=WfRun(id=id, status=status), nodes=[NodeRecord(node_run=node)])
        record.wf_run.start_time.FromMilliseconds(start_ms)
        store = self.server.stores[self.server.shard_of(id)]
        store.entries[self.server.keys.run_key(TENANT, id.SerializeToString())] = FORMAT + record.SerializeToString()

    def apply(self, command: Command) -> str | None:
        """Records the run to which a command applies."""
        self.done.append(command.conditional_command.wf_run_id.id)
        return None

    def call(self, handler: Any, **fields: Any) -> dict[str, Any]:
        """Calls an RPC such as CreateRepair."""
        name = next(name for name, entry in ADMIN_TABLE.items() if entry.handler is handler)
        response = GetMessageClass(SERVICE.methods_by_name[name].output_type)
        return as_json(self.server.call(name, request_of(name, fields), response))

    def now(self, repair: dict[str, Any]) -> dict[str, Any]:
        """Returns the present state of the repair."""
        return self.call(rpc.get, id=repair["id"])


def test_commands_for_an_unavailable_shard_are_retried(server: FakeServer) -> None:
    """No run is skipped or repaired twice, and other repairs continue."""
    fixture = RepairFixture(server, 4)
    repair = fixture.call(rpc.create, wf_spec="pay", does="delete", search={"status": "ERROR"})
    other = fixture.call(rpc.create, wf_spec="nothing")
    fixture.call(rpc.change, id=repair["id"], state="works")
    is_unavailable = True

    def apply(command: Command) -> str | None:
        if is_unavailable and len(fixture.done) == 2:
            raise RpcError(Code.UNAVAILABLE, "nobody leads the shard")
        return fixture.apply(command)

    server.engine.apply = apply
    fixture.repairs.step()
    assert server.engine.flushed == list(range(len(server.stores))), "once for both"
    assert fixture.done == ["run-0", "run-1"]
    assert len(fixture.now(repair)["watched"]) == 2
    assert fixture.now(other)["state"] == "done"
    is_unavailable = False
    # The failed repair is delayed in the first runner; this one stands for another server.
    RepairRunner(server.services).step()
    assert fixture.done == ["run-0", "run-1", "run-2", "run-3"]


def test_a_reused_id(server: FakeServer) -> None:
    """A deleted run counts as deleted even if another one has its id already."""
    fixture = RepairFixture(server, 1)
    repair = fixture.call(rpc.create, wf_spec="pay", does="delete", search={"status": "ERROR"})
    fixture.repairs.step()
    assert (fixture.done, fixture.now(repair)["good"]) == (["run-0"], 0)
    fixture.put("run-0", NOW_MS + 1, "another run")
    fixture.repairs.step()
    assert fixture.now(repair)["good"] == 1


def test_listed_runs(server: FakeServer) -> None:
    """07/E-1455. Listed runs need no trial; a deleted one is reported. Another trial skips the repaired runs."""
    fixture = RepairFixture(server, 5)
    repair = fixture.call(rpc.create, does="delete", runs=["run-3", "gone", "run-1"])
    fixture.repairs.step()
    assert fixture.done == ["run-3", "run-1"]
    assert fixture.now(repair)["told"] == [
        {"run": "gone", "result": "refused", "text": "nothing was done to it: it is not there any more"}
    ]
    rescue = fixture.call(rpc.create, runs=["run-0", "run-2"], rate=1)
    fixture.repairs.step()
    fixture.repairs.step()
    assert fixture.now(rescue)["state"] == "stopped", "the first one has failed again"
    fixture.call(rpc.change, id=rescue["id"], state="tries")
    fixture.repairs.step()
    assert fixture.done[2:] == ["run-0", "run-2"]
    for fields in ({"runs": ["a__b"]}, {"runs": ["a"], "node": "charge"}, {"runs": [str(n) for n in range(101)]}):
        with pytest.raises(RpcError, match="runs "):
            fixture.call(rpc.create, **fields)


def test_a_repeated_rerun_starts_no_second_run(server: FakeServer) -> None:
    """The reply to a command was lost after the new run had started. Its repetition names the same run."""
    fixture = RepairFixture(server, 1)
    started: list[str] = []

    def apply(command: Command) -> str | None:
        rerun = command.conditional_command.command.rerun_wf_run
        assert (rerun.wf_run_id.id, rerun.node_name) == ("run-0", "charge")
        started.append(rerun.id)
        if len(started) == 1:
            raise RpcError(Code.UNAVAILABLE, "nobody leads the shard")
        return f"WfRun with id {rerun.id} already exists!"

    server.engine.apply = apply
    repair = fixture.call(rpc.create, wf_spec="pay", does="rerun", step="charge", search={"status": "ERROR"})
    fixture.repairs.step()
    RepairRunner(server.services).step()
    assert started[0] == started[1]
    # Runs of a hash slot are always in the same shard.
    assert len({server.keys.shard_of(TENANT, run, SLOTS) for run in (started[0], "run-0")}) == 1
    now = fixture.now(repair)
    assert (now["refused"], [watched["run"] for watched in now["watched"]]) == (0, ["run-0"])


def test_a_run_that_starts_meanwhile_is_stopped(server: FakeServer) -> None:
    """It has got its permit between its selection and the command."""
    fixture = RepairFixture(server, 0)
    fixture.put("late", NOW_MS - 1, "", STARTING)
    server.engine.apply = lambda it: None if it.conditional_command.status == RUNNING else "WfRun late is RUNNING now."
    repair = fixture.call(rpc.create, wf_spec="pay", does="stop")
    fixture.repairs.step()
    assert [watched["run"] for watched in fixture.now(repair)["watched"]] == ["late"]


def test_stored_errors_are_truncated(server: FakeServer) -> None:
    """A repair is written to every shard with each step."""
    fixture = RepairFixture(server, 120, "x" * 8000)
    repair = fixture.call(rpc.create, wf_spec="pay", rate=100)
    for _ in range(4):
        fixture.call(rpc.change, id=repair["id"], state="works")
        fixture.repairs.step()
    assert fixture.now(repair)["same"] > 100
    (stored,) = server.services.definitions.all(Kind.REPAIR, TENANT)
    assert len(stored.value) < 60_000


def test_all_results_are_retained(server: FakeServer) -> None:
    """The repair itself has the latest ones; earlier ones are deleted with it."""
    fixture = RepairFixture(server, 260)
    repair = fixture.call(rpc.create, wf_spec="pay", does="delete", search={"status": "ERROR"})
    fixture.call(rpc.change, id=repair["id"], state="works", rate=100)
    for number in range(260):
        fixture.put(f"run-{number}", NOW_MS - 1000 + number, "the bank is down")
    while fixture.now(repair)["state"] != "done":
        fixture.repairs.step()
        for name in fixture.done:
            id = WfRunId(id=name)
            store = server.stores[server.shard_of(id)]
            store.entries.pop(server.keys.run_key(TENANT, id.SerializeToString()), None)
    assert len(fixture.now(repair)["told"]) <= 100
    results = fixture.call(rpc.get, id=repair["id"], all_results=True)["told"]
    assert {result["run"] for result in results} == {f"run-{number}" for number in range(260)}
    assert len(results) == fixture.now(repair)["good"] == 260


def test_the_progress_of_another_server_is_kept(server: FakeServer) -> None:
    """A server that has lost the leadership does not overwrite the progress of its successor."""
    fixture = RepairFixture(server, 3)
    repair = fixture.call(rpc.create, wf_spec="pay")
    successor = RepairRunner(server.services)

    def apply(command: Command) -> str | None:
        server.engine.apply = fixture.apply
        successor.step()
        successor.step()
        return None

    server.engine.apply = apply
    fixture.repairs.step()
    assert (fixture.now(repair)["state"], fixture.now(repair)["same"]) == ("stopped", 1)


def test_old_repairs_are_deleted(server: FakeServer) -> None:
    """The oldest finished repairs are deleted; one that waits for a decision stays."""
    fixture = RepairFixture(server, 1)
    undecided = fixture.call(rpc.create, wf_spec="pay")
    fixture.repairs.step()
    fixture.repairs.step()
    finished = []
    for _ in range(105):
        server.now_ms += 1
        finished.append(fixture.call(rpc.create, wf_spec="nothing"))
        fixture.repairs.step()
    last = fixture.call(rpc.create, wf_spec="nothing")
    listed = {it["id"]: it for it in fixture.call(rpc.list_all, brief=True)["repairs"]}
    assert listed.keys() == {undecided["id"], last["id"], *(repair["id"] for repair in finished[5:])}
    assert (listed[undecided["id"]]["state"], listed[undecided["id"]]["same"], listed[undecided["id"]]["told"]) == (
        "stopped",
        1,
        [],
    )


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"failure": "x" * 20_000}, "too long"),
    ],
)
def test_invalid_filters_are_rejected(server: FakeServer, fields: dict[str, Any], message: str) -> None:
    """An ignored filter would apply the action to all runs."""
    fixture = RepairFixture(server, 0)
    with pytest.raises(RpcError, match=message) as error:
        fixture.call(rpc.create, wf_spec="pay", does="stop", **fields)
    assert error.value.code == Code.INVALID_ARGUMENT


def test_open_repairs_are_bounded(server: FakeServer) -> None:
    """07/E-1461. The server reads every active repair once a second."""
    fixture = RepairFixture(server, 0)
    repairs = [fixture.call(rpc.create, wf_spec="pay") for _ in range(100)]
    with pytest.raises(RpcError, match="lh repairs end"):
        fixture.call(rpc.create, wf_spec="pay")
    fixture.call(rpc.change, id=repairs[0]["id"], state="done")
    fixture.call(rpc.create, wf_spec="pay")
