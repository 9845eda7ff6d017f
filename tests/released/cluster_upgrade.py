"""Upgrades clusters of a real older build, server by server.

python -m tests.released.cluster_upgrade ../older/.venv/bin/lh [--copies 3]

* `load`: under the load of the growth soak, with backups and an archive of the older release, which are restored.
* `joins`: while servers of both releases join and lag behind.
* `stopped`: all servers are killed, and start with this release. Only this scene supports every older release.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import logging
import secrets
import shutil
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

from littlehorse._server.backup.archive_directory import parts_of
from littlehorse._server.backup.archive_moments import last_moment_ms
from littlehorse._server.errors import CopyError
from littlehorse.model import (
    ExternalEventDefId,
    LHStatus,
    PutExternalEventDefRequest,
    PutExternalEventRequest,
    RunWfRequest,
    WfRunId,
)
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.backups import run_lh
from tests.faults.soak import specs
from tests.server.cluster.live.growth.calls import Caller
from tests.server.cluster.live.growth.checks import check_end, restored
from tests.server.cluster.live.growth.history import Span, now_ms
from tests.server.cluster.live.growth.load import WORKER_SETTINGS, Load
from tests.server.cluster.live.growth.servers import BUG_IN_LOG
from tests.server.cluster.live.probe import Probe
from tests.server.cluster.live.servers import JOIN_SECONDS, Cluster, cluster
from tests.server.cluster.live.test_repair import LONG_TEXT_BYTES, LONG_TEXTS, write
from tests.server.cluster.live.test_upgrade import Notes, lead
from tests.server.cluster.live.worker import Named
from tests.support.driver import DEADLINE_SECONDS, LH, EventLoopThread, ServerProcess, eventually

FETCHED = "shard 0: this server has a replica now"
SHARDS = 4
RATE = 50
"""Tasks per second."""
OPERATIONS_PER_STAGE = 300
TASK_SECONDS = 60
WAITING_RUNS = 30


def upgrade(servers: Cluster, server: ServerProcess) -> None:
    """Restarts a server with this release."""
    assert server.terminate() == 0, server.log()[-2000:]
    server.program = LH
    server.start()
    servers.wait_for_voters()


def fall_behind(servers: Cluster, server: ServerProcess, name: str, *caught_up: str) -> None:
    """Keeps a server down until it lacks entries of the run shard. A new copy makes it log one of `caught_up`."""

    def copies() -> int:
        return sum(map(server.log().count, caught_up))

    before = copies()
    server.kill()
    write(servers.servers[0].address, name, LONG_TEXTS, secrets.token_hex(LONG_TEXT_BYTES // 2))
    server.start()
    eventually(lambda: copies() > before, "it has a new copy", JOIN_SECONDS)
    servers.wait_for_voters()


def upgrade_during_joins(servers: Cluster, older: str) -> None:
    """Lets servers of each release copy from those of the other one. `older` is the `lh` of the older release."""
    first, second, third = servers.servers
    for server in servers.servers:
        server.program = older
    servers.start_first()
    servers.join(second)
    assert first.terminate() == 0
    first.program = LH
    first.start()
    servers.join(third)
    servers.wait_for_voters()
    print("an older server has joined through an upgraded one", flush=True)
    with grpc.insecure_channel(first.address) as channel:
        LittleHorseStub(channel).PutWfSpec(specs.wf_spec("keeps", lambda thread: thread.declare_str("text")))
        LittleHorseStub(channel).PutWfSpec(specs.wf_spec("nothing", lambda thread: None))
    with Notes(servers) as notes, Probe(first.address, "nothing"):
        # A release that copies all shards at once restarts to do so.
        fall_behind(servers, third, "for-older", FETCHED, "; restarting")
        notes.work("one-is-new")
        print("an older server has caught up from an upgraded leader", flush=True)
        upgrade(servers, second)
        lead(servers, 2)
        fall_behind(servers, second, "for-newer", FETCHED)
        print("an upgraded server has caught up from an older leader", flush=True)
        fourth = servers.add(through=third)
        servers.wait_for_voters()
        notes.work("one-is-old")
        print("a new server has joined through an older one", flush=True)
        upgrade(servers, third)
        servers.remove(fourth)
        del servers.servers[fourth]
        new = servers.servers[servers.add()]
        servers.remove(1)
        del servers.servers[1]
        servers.wait_for_voters()
        assert FETCHED in new.log()
        notes.work("all-are-new")
        notes.check()
        print("after the upgrade, a server has joined with the metadata only; no run is lost or doubled")


def upgrade_stopped(servers: Cluster, older: str) -> None:
    """Kills all older servers while runs wait for an event, and finishes these runs with this release."""
    for server in servers.servers:
        server.program = older
    servers.start_first()
    for server in servers.servers[1:]:
        servers.join(server)

    def has_all_voters() -> bool:
        """Asks the older `lh`, because the administrative RPCs of its release may be gone."""
        status = json.loads(
            run_lh("cluster", "status", "-o", "json", address=servers.servers[0].address, program=older)
        )
        return all(len(shard["voters"]) == len(servers.servers) for shard in status["shards"])

    eventually(has_all_voters, "all servers vote", JOIN_SECONDS)
    waiting = [f"waiting-{number}" for number in range(WAITING_RUNS)]
    with grpc.insecure_channel(servers.servers[0].address) as channel:
        stub = LittleHorseStub(channel)
        stub.PutExternalEventDef(PutExternalEventDefRequest(name="go"))
        stub.PutWfSpec(specs.wf_spec("waits", lambda thread: thread.wait_for_event("go")))
        for run in waiting:
            stub.RunWf(RunWfRequest(wf_spec_name="waits", id=run))
    servers.close()
    for server in servers.servers:
        server.program = LH
    servers.start_all()
    servers.wait_for_voters()
    with Notes(servers) as notes:
        notes.work("all-are-new")
        notes.check()
        for at, stub in enumerate(notes.stubs()):
            for run in waiting[at :: len(servers.servers)]:
                finish(stub, WfRunId(id=run))
    print(f"the stopped cluster accepts definitions, and its {WAITING_RUNS} open runs have finished")


def finish(stub: LittleHorseStub, run: WfRunId) -> None:
    """Sends the event that a run waits for, and waits for the run's end."""
    assert stub.GetWfRun(run).status == LHStatus.RUNNING
    stub.PutExternalEvent(PutExternalEventRequest(wf_run_id=run, external_event_def_id=ExternalEventDefId(name="go")))
    eventually(lambda: stub.GetWfRun(run).status == LHStatus.COMPLETED, f"{run.id} has completed")


@contextlib.contextmanager
def under_load(servers: Cluster) -> Iterator[Load]:
    """Runs clients and a worker during the block, and checks all their runs afterwards."""
    stopping, caller = threading.Event(), Caller(lambda: [server.address for server in servers.servers])
    load = Load(caller, RATE, stopping)
    with (
        contextlib.closing(caller),
        contextlib.closing(EventLoopThread()) as loop,
        Named(servers.addresses, loop, "upgrade", WORKER_SETTINGS) as client,
        ThreadPoolExecutor(len(load.clients)) as threads,
    ):
        load.prepare(client, TASK_SECONDS)
        running = [threads.submit(work) for work in load.clients]
        try:
            yield load
        finally:
            stopping.set()
            for future in running:
                future.result()
        check_end(caller, load)
    assert not load.violations, load.violations[:20]
    longest = max(wait.ended - wait.sent for wait in caller.waits)
    print(f"{load.operations:,} operations, none lost or doubled; the longest call took {longest:.1f} s", flush=True)


def upgrade_under_load(servers: Cluster, older: str) -> None:
    """Makes a backup and notes a moment of the archive before, between and after the restarts, and restores all."""
    folder = servers.servers[0].data_dir.parent
    archive, copies = folder / "archive", list[tuple[Path, Span]]()
    for server in servers.servers:
        server.program = older
    servers.start_first()
    servers.grow()
    run_lh("backups", "create", archive, "--follow", address=servers.servers[0].address, program=older)

    def await_archive() -> None:
        moment_ms = now_ms()

        def has_moment() -> bool:
            with contextlib.suppress(CopyError):  # the first copy is not complete
                return len(parts_of(archive)) >= len(servers.servers) and last_moment_ms(archive) >= moment_ms
            return False

        eventually(has_moment, "the archive has this moment", JOIN_SECONDS)

    def await_work(load: Load) -> None:
        enough = load.operations + OPERATIONS_PER_STAGE
        eventually(lambda: load.operations >= enough, "the load continues", JOIN_SECONDS)

    def copy(load: Load, server: ServerProcess) -> None:
        await_work(load)
        backup, began_ms = folder / f"backup-{len(copies) // 2}", now_ms()
        run_lh("backups", "create", backup, address=server.address, program=server.program)
        copies.extend([(backup, Span(began_ms, now_ms())), (archive, Span(began_ms, began_ms))])

    await_archive()
    with under_load(servers) as load:
        copy(load, servers.servers[-1])
        for at, server in enumerate(servers.servers):
            upgrade(servers, server)
            print(f"server {at + 1} is upgraded", flush=True)
            if at in (0, len(servers.servers) - 1):
                copy(load, server)
            else:
                await_work(load)
    await_archive()
    for source, cut in copies:
        with restored(load, source, cut):
            print(f"{source.name} of {cut.first_ms} is restored as recorded", flush=True)


def main() -> None:
    """Runs each scene once. The data and logs of a failed one are kept."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("older", type=Path, help="the program `lh` of the older release")
    parser.add_argument("--copies", type=int, help="servers that store each run shard; unset = all")
    parser.add_argument("--only", choices=("load", "joins", "stopped"), help="run only this scene")
    arguments = parser.parse_args()
    # The worker warns of every connection that breaks.
    logging.disable(logging.WARNING)
    scenes = {
        "load": (upgrade_under_load, arguments.copies + 1 if arguments.copies else 3, SHARDS),
        "joins": (upgrade_during_joins, 3, 1),
        "stopped": (upgrade_stopped, 3, SHARDS),
    }
    for name in [arguments.only] if arguments.only else scenes:
        run, size, shards = scenes[name]
        folder = Path(tempfile.mkdtemp(prefix="lh-upgrade-"))
        print(f"{name}: data and logs are in {folder}", flush=True)
        with cluster(folder, size, shards, copies=arguments.copies) as servers:
            # No server is paused, so each one answers in the end.
            servers.status_seconds = DEADLINE_SECONDS
            run(servers, str(arguments.older.absolute()))
        bugs = [
            line for log in folder.glob("*.log") for line in log.read_text().splitlines() if BUG_IN_LOG.search(line)
        ]
        assert not bugs, bugs
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
