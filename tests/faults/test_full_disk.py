"""A full disk: writes are rejected in time, reads continue, and writes continue when there is space again."""

import errno
import os
import random
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import grpc
import pytest

from littlehorse.model import (
    ACLAction,
    ACLResource,
    DeleteTaskDefRequest,
    DeleteWfRunRequest,
    PutPrincipalRequest,
    RunWfRequest,
    ServerACL,
    ServerACLs,
    TaskDefId,
    VariableValue,
    WfRunId,
)
from littlehorse.shard.store import Store, StoreMemory
from tests.faults.data_dirs import doctor
from tests.faults.disks import MIB, fill, free_bytes, mount, unmount
from tests.faults.script import Script, success_report
from tests.server.cluster.live.servers import cluster
from tests.support.driver import ServerProcess, eventually

DISK_BYTES = 192 * MIB
# Free bytes below which new runs are rejected, and below which all writes are (limits.rs: RESERVE_BYTES, FULL_BYTES).
RESERVE_BYTES = 64 * MIB
FULL_BYTES = 32 * MIB
REFUSALS = 20
RUN_BYTES = 1_000_000
# Each change of such a run is written with its variable. Larger values are stored once.
SMALL_RUNS = 700
SMALL_RUN_BYTES = 30_000
SAMPLE = 5
# RocksDB checks every few seconds whether a full disk has space again.
ROOM_SECONDS = 60.0


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """An empty disk of DISK_BYTES."""
    folder = tmp_path / "disk"
    folder.mkdir()
    if os.geteuid() != 0:
        pytest.skip("only root can mount the small disk that this test fills")
    mounted = mount(folder, f"size={DISK_BYTES}")
    if mounted.returncode != 0:
        pytest.skip(f"a small disk cannot be mounted here: {mounted.stderr.strip()}")
    yield folder
    unmount(folder)


@pytest.fixture
def server(disk: Path) -> Iterator[ServerProcess]:
    """A started server on the small disk. Its log file is outside the data directory, which may have 0 bytes left."""
    process = ServerProcess(disk / "data", "--shards", "1", "--memory-limit", "64MiB")
    process.start()
    yield process
    process.kill()


@pytest.fixture
def script(server: ServerProcess) -> Iterator[Script]:
    """A client with the definitions of the script."""
    script = Script()
    script.connect(server.address)
    script.define()
    yield script
    script.close()


def is_refused(call: Callable[[], object], has_retry_info: bool = False) -> bool:
    """Returns whether the call is rejected because the disk is full; raises other errors.

    Only errors for workers have RetryInfo (08/Q-8): other clients would wait silently instead of reporting the problem.

    A call that is rejected because the server is busy is repeated: writes that wait for the store have their own limit.
    """

    def outcome() -> str | None:
        try:
            call()
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.RESOURCE_EXHAUSTED:
                raise
            if "disk" not in error.details():
                return None
            details = dict(error.trailing_metadata()).get("grpc-status-details-bin", b"")
            assert (b"type.googleapis.com/google.rpc.RetryInfo" in details) == has_retry_info
            return "no room"
        return "done"

    return eventually(outcome, "the server is not busy any more") == "no room"


def start_padded(script: Script, padding: str) -> None:
    """Starts a run with a large variable; it counts as started only if this was acknowledged."""
    wf_run_id = f"count-{script.next_number}"
    script.next_number += 1
    variables = {"padding": VariableValue(str=padding)}
    script.stub.RunWf(RunWfRequest(wf_spec_name="count", id=wf_run_id, variables=variables))
    script.started[wf_run_id] = "count"


def delete(script: Script, wf_run_id: str) -> None:
    """Deletes a run, and removes it from the runs that the script checks."""
    script.stub.DeleteWfRun(DeleteWfRunRequest(id=WfRunId(id=wf_run_id)))
    del script.started[wf_run_id]


def delete_task_def(script: Script, name: str) -> None:
    """Deletes an unused definition."""
    script.stub.DeleteTaskDef(DeleteTaskDefRequest(id=TaskDefId(name=name)))


def serves(server: ServerProcess, service: str) -> bool:
    """Returns the status of the standard health service (08/H-2)."""
    with grpc.insecure_channel(server.address) as channel:
        check = channel.unary_unary("/grpc.health.v1.Health/Check")
        response = check(b"" if not service else b"\x0a" + bytes([len(service)]) + service.encode(), timeout=10)
    return bytes(response) == b"\x08\x01"


def incompressible(seed: int, length: int) -> str:
    """Returns a random text, which compression does not make smaller."""
    return random.Random(seed).randbytes(length // 2).hex()


def test_new_runs_are_refused_first_then_all_writes(disk: Path, server: ServerProcess, script: Script) -> None:
    """08 section 13: RESOURCE_EXHAUSTED for new runs at the reserve, for reports at the limit; reads work."""
    for _ in range(5):
        script.start("count")
    for name in ("needless", "useless"):
        script.put_task_def(name)
    fill(disk, (RESERVE_BYTES + FULL_BYTES) // 2)
    eventually(lambda: is_refused(lambda: start_padded(script, "")), "new runs are refused")
    script.work()
    tasks = [script.take(), script.take()]
    assert len(list(script.search("count"))) >= 4

    assert not is_refused(lambda: delete_task_def(script, "needless"))
    eventually(lambda: serves(server, "littlehorse.LittleHorse") is False, "the health check of the contract fails")
    assert serves(server, ""), "its callers must reach it to finish what runs"

    fill(disk, FULL_BYTES // 2)
    eventually(
        lambda: is_refused(lambda: script.stub.ReportTask(success_report(tasks[0])), True), "reports are refused"
    )
    assert not is_refused(lambda: delete_task_def(script, "useless"))
    assert not is_refused(lambda: delete(script, next(reversed(script.started))))

    fill(disk, 0)
    assert is_refused(lambda: start_padded(script, ""))
    assert is_refused(lambda: script.put_task_def("another"))
    eventually(lambda: serves(server, "") is False, "all health checks fail")
    for wf_run_id in script.started:
        assert script.wf_run(wf_run_id).id.id == wf_run_id
    assert server.process.poll() is None

    (disk / "filler").unlink()
    eventually(lambda: not is_refused(lambda: start_padded(script, "")), "there is room again", ROOM_SECONDS)
    eventually(lambda: serves(server, "littlehorse.LittleHorse"), "the health check succeeds")
    for task in tasks[1:]:
        script.report(task)
    script.check()
    assert server.terminate() == 0
    check_data_dir(server)


def put_reader(script: Script, name: str, tasks: int) -> None:
    """Stores a principal that may read this many tasks with long names."""
    names = [incompressible(number, 2_000) for number in range(tasks)]
    acls = [ServerACL(resources=[ACLResource.ACL_TASK], allowed_actions=[ACLAction.READ], name=it) for it in names]
    script.stub.PutPrincipal(PutPrincipalRequest(id=name, global_acls=ServerACLs(acls=acls), overwrite=True))


def test_grants_leave_room_for_deletions(disk: Path, server: ServerProcess, script: Script) -> None:
    """08/E-6712."""
    script.start("count")
    filler = fill(disk, FULL_BYTES * 3 // 4)
    eventually(lambda: serves(server, "") is False, "the disk is full")
    refusals = [is_refused(partial(put_reader, script, f"reader-{number}", 20)) for number in range(20)]
    assert refusals == [False] * 6 + [True] * 14
    assert not is_refused(lambda: put_reader(script, "reader-0", 19))
    assert not is_refused(lambda: delete(script, next(iter(script.started))))
    filler.unlink()
    eventually(lambda: not is_refused(lambda: put_reader(script, "late", 20)), "there is room again", ROOM_SECONDS)


def test_a_server_that_fills_its_disk_refuses_in_time(disk: Path, server: ServerProcess, script: Script) -> None:
    """Runs are started until the disk is full. Nothing acknowledged is lost, and a larger disk solves it."""
    padding = 400_000

    def one_more() -> bool:
        return is_refused(lambda: start_padded(script, incompressible(script.next_number, padding)))

    eventually(one_more, "the disk is full", ROOM_SECONDS)
    assert len(script.started) * padding > DISK_BYTES // 8
    assert free_bytes(disk) > 0
    for wf_run_id in script.started:
        assert script.wf_run(wf_run_id).id.id == wf_run_id
    assert mount(disk, "remount", f"size={4 * DISK_BYTES}").returncode == 0
    eventually(lambda: not one_more(), "there is room again", ROOM_SECONDS)
    # Not earlier: searches are rejected while the store has no space for the entries in the log.
    eventually(lambda: not is_refused(lambda: script.search("count")), "the store has caught up", ROOM_SECONDS)
    assert len(list(script.search("count"))) == len(script.started)
    assert server.terminate() == 0
    check_data_dir(server)


def is_large_run_refused(script: Script) -> bool:
    """Starts a large run; returns whether the disk is too full for it."""
    return is_refused(lambda: start_padded(script, incompressible(script.next_number, RUN_BYTES)))


def fill_with_runs(script: Script) -> None:
    """Starts runs until they are refused repeatedly: a compaction takes space for a moment only."""
    for _ in range(REFUSALS):
        eventually(lambda: is_large_run_refused(script), "the disk is full", ROOM_SECONDS)


def free_by_deletions(script: Script) -> None:
    """Deletes all runs, and starts half as many again: a shorter log alone makes space for a few."""
    number = len(script.started)
    for wf_run_id in list(script.started):
        eventually(lambda id=wf_run_id: not is_refused(lambda: delete(script, id)), "it is deleted", ROOM_SECONDS)
    for _ in range(number // 2):
        eventually(lambda: not is_large_run_refused(script), "there is room again", ROOM_SECONDS)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("is_restarted", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_deletions_free_space(server: ServerProcess, script: Script, is_restarted: bool) -> None:
    """Users can delete runs that they do not need, and start new ones, although the store alone has filled the disk."""
    fill_with_runs(script)
    if is_restarted:
        server.kill()
        script.connect(server.start())
    free_by_deletions(script)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_deletions_free_space_in_a_cluster(tmp_path: Path, disk: Path) -> None:
    """Each member has a small disk of its own, which is larger at first because a join needs more free space."""
    with ExitStack() as mounts, cluster(tmp_path) as servers:
        disks = [disk / str(at) for at in range(len(servers.servers))]
        for own, server in zip(disks, servers.servers, strict=True):
            own.mkdir()
            assert mount(own, f"size={4 * DISK_BYTES}").returncode == 0
            mounts.callback(unmount, own)
            server.data_dir = own / "data"
        servers.start_first()
        servers.grow()
        for own in disks:
            assert mount(own, "remount", f"size={DISK_BYTES}").returncode == 0
        script = Script()
        script.connect(servers.servers[0].address)
        script.define()
        fill_with_runs(script)
        free_by_deletions(script)
        script.close()


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_store_without_room_catches_up(disk: Path, server: ServerProcess, script: Script) -> None:
    """Writes that RocksDB could not store are kept in memory and log; a kill in that state loses nothing."""
    for _ in range(SMALL_RUNS):
        assert not is_refused(lambda: start_padded(script, incompressible(script.next_number, SMALL_RUN_BYTES)))
    fill(disk, 0)
    # Workers still get queued tasks, which changes these runs. A search flushes them, finds no space at some point, and
    # returns an error instead of waiting until there is space.
    for _ in range(SMALL_RUNS):
        script.take()
        if is_refused(lambda: script.search("count")):
            break
    else:
        pytest.fail("the store has written its buffer to a disk without room")
    assert server.process.poll() is None
    for wf_run_id in script.started:
        assert script.wf_run(wf_run_id).id.id == wf_run_id
    (disk / "filler").unlink()
    eventually(lambda: not is_refused(lambda: start_padded(script, "")), "there is room again", ROOM_SECONDS)
    eventually(lambda: not is_refused(lambda: script.search("count")), "the store has caught up", ROOM_SECONDS)
    assert len(list(script.search("count"))) == len(script.started)
    fill(disk, 0)
    server.kill()
    (disk / "filler").unlink()
    script.connect(server.start())
    # All runs are there; some of the large ones are completed.
    for wf_run_id in list(script.started)[SAMPLE:]:
        assert script.wf_run(wf_run_id).id.id == wf_run_id
        delete(script, wf_run_id)
    script.check()
    assert server.terminate() == 0
    check_data_dir(server)


def test_a_store_under_constant_load_detects_free_space(disk: Path) -> None:
    """Constant retries of writes must not prevent RocksDB from recovering."""
    store = Store(disk / "store", StoreMemory.share(16 * MIB, 1))
    batch = store.new_batch()
    batch.put(b"key", random.Random(1).randbytes(MIB))
    store.write(batch)
    fill(disk, 0)

    def persisted() -> bool:
        try:
            store.persist()
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            return False
        return True

    assert not persisted()
    (disk / "filler").unlink()
    eventually(persisted, "the store has noticed that there is room", ROOM_SECONDS)
    store.close()


def check_data_dir(server: ServerProcess) -> None:
    """Checks the directory of the stopped server by `lh doctor`."""
    result = doctor(server.data_dir)
    assert result.returncode == 0, result.stdout
