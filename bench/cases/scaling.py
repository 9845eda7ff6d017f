"""Runs the cases `split`, `move` and `six_servers`: what it costs to add shards, and to add servers.

* `ratio_to_created`: tasks per second after a split ÷ those of a directory that started with two shards.
* `split_s`, `move_s`: the split; from starting the fifth server until the old replica is deleted.
* `longest_call_ms`, `join_longest_call_ms`, `usual_longest_call_ms`: the longest RunWf during the split or move, while
  the fourth server joins, and before.
* `moved_bytes`: the size of the new replica; `data_shares`: each of six servers' share of the data.
* `cpu_ratio_to_three`: processor time per task of six servers ÷ that of three.
"""

import contextlib
import filecmp
import os
import threading
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

import grpc

from bench.cases.cluster import wait_until
from bench.cases.throughput import alternate, drive_case, progress
from bench.contract import INPUT, TIMEOUT_S, Contract, sleep
from bench.driver import Drive, drive
from bench.process import cpu_seconds, disk_bytes, wait_until_idle
from bench.server import BenchError, Server, running_server
from bench.setting import Setting
from bench.summary import Durability, Summary, cpu_ratio, ratio, single_server, summarize
from littlehorse._connection.admin.admin_pb2 import (
    ClusterStatusRequest,
    ClusterStatusResponse,
    ShardStatus,
    SplitShardRequest,
    TransferShardRequest,
)
from littlehorse._connection.admin.client import AdminClient
from littlehorse.model import RunWfRequest, VariableValue

WAITING = "bench-waiting"
LARGE = "bench-large"
MONTH_S = 30 * 86400
BALLAST_BYTES = 1_000_000
PROBE_INTERVAL_S = 0.005
OVERLOAD_PAUSE_S = 0.05
CHANGE_TIMEOUT_S = 3600.0
COPIES = 3
CLUSTER_SHARDS = 6
METADATA = "metadata"
MOVE_FLAGS = ("--copies", str(COPIES), "--split", "off")


def split(setting: Setting) -> Summary:
    """Splits a shard with waiting runs while a client calls; then compares it with two shards from the start."""
    with _filled_server("split", 1, setting) as divided:
        with _timed_calls(divided.address) as usual:
            time.sleep(setting.effort.window_s)
        began = time.monotonic()
        with _timed_calls(divided.address) as meanwhile, grpc.insecure_channel(divided.address) as channel:
            AdminClient(channel).call("SplitShard", SplitShardRequest(shard="0"), TIMEOUT_S)
            wait_until(lambda: _is_split(_status(divided)), "both shards have their runs", CHANGE_TIMEOUT_S)
        split_s = time.monotonic() - began
        progress(f"split after {split_s:.0f} s; longest call {max(meanwhile):.0f} ms, before {max(usual):.0f} ms")
        with _filled_server("created", 2, setting) as created:
            servers = {"created": created, "split": divided}
            sides = {side: partial(drive_case, "chain10", setting, it) for side, it in servers.items()}
            drives = alternate(sides, setting)
    summary = summarize(drives["split"], single_server(2))
    summary["problems"] += summarize(drives["created"], single_server(2))["problems"]
    return summary | {
        "ratio_to_created": ratio(drives["split"], drives["created"]),
        "split_s": round(split_s, 1),
        "longest_call_ms": round(max(meanwhile), 1),
        "usual_longest_call_ms": round(max(usual), 1),
    }


@contextlib.contextmanager
def _filled_server(name: str, shards: int, setting: Setting, flags: Sequence[str] = ()) -> Iterator[Server]:
    """Starts a server with sleeping runs, some of which have large random values."""
    data, log = setting.out / f"{name}-data", setting.out / f"{name}.log"
    with running_server(data, shards, log, setting.lh, flags=flags) as server, Contract(server.address) as contract:
        contract.put_wf_spec(WAITING, [sleep(MONTH_S)])
        contract.put_wf_spec(LARGE, [sleep(MONTH_S)], is_searchable=False)
        options = {"server": server.address, "wf-spec": WAITING, "count": setting.sizes.dormant_runs}
        if not drive("start", options, setting.driver)["sound"]:
            raise BenchError("the waiting runs could not be started")
        for _ in range(setting.sizes.ballast_mb):
            _start_large_run(contract)
        wait_until_idle(server.process_id)
        yield server


def _start_large_run(contract: Contract) -> None:
    """Starts a run with a large value. The server refuses such runs while its store is behind."""
    value = VariableValue(str=os.urandom(BALLAST_BYTES // 2).hex())
    request, until = RunWfRequest(wf_spec_name=LARGE, variables={INPUT: value}), time.monotonic() + TIMEOUT_S
    while True:
        try:
            contract.call("RunWf", request)
            return
        except BenchError as error:
            if grpc.StatusCode.RESOURCE_EXHAUSTED.name not in str(error) or time.monotonic() > until:
                raise
            time.sleep(OVERLOAD_PAUSE_S)


@contextlib.contextmanager
def _timed_calls(address: str) -> Iterator[list[float]]:
    """Starts runs one after the other during the block; yields their durations in ms. Raises BenchError."""
    durations: list[float] = []
    errors: list[BenchError] = []
    is_over = threading.Event()

    def call_repeatedly(contract: Contract) -> None:
        while not is_over.wait(PROBE_INTERVAL_S):
            sent = time.perf_counter()
            try:
                contract.call("RunWf", RunWfRequest(wf_spec_name=WAITING))
            except BenchError as error:
                errors.append(error)
            durations.append((time.perf_counter() - sent) * 1000)

    with Contract(address) as contract:
        caller = threading.Thread(target=call_repeatedly, args=(contract,))
        caller.start()
        try:
            yield durations
        finally:
            is_over.set()
            caller.join()
    if errors:
        raise BenchError(f"{len(errors)} of {len(durations)} calls failed, the first with: {errors[0]}")


def _is_split(status: ClusterStatusResponse) -> bool:
    slots = [shard.slots for shard in status.shards if shard.shard != METADATA]
    return len(slots) == 2 and slots[0] == slots[1] and not status.HasField("run_move")


def move(setting: Setting) -> Summary:
    """Grows a server with waiting runs to a cluster of five, while a client calls at each server.

    The fourth server gets the metadata only, because the shard has its copies. The fifth is in a new zone, so a
    replica moves there. The voter with the highest number leads the shard then, because it usually loses its replica.
    """
    with contextlib.ExitStack() as running:
        servers = [running.enter_context(_filled_server("move-1", 1, setting, [*MOVE_FLAGS, "--zone", "a"]))]

        def add_server(zone: str) -> None:
            name = f"move-{len(servers) + 1}"
            flags = [*MOVE_FLAGS, "--zone", zone, "--join", servers[0].address]
            data, log = setting.out / f"{name}-data", setting.out / f"{name}.log"
            server = running_server(data, 1, log, setting.lh, flags=flags, ready_timeout_s=CHANGE_TIMEOUT_S)
            servers.append(running.enter_context(server))
            progress(f"server {len(servers)} is ready after {servers[-1].ready_s:.0f} s")

        add_server("b")
        wait_until(_store(2, setting).exists, "server 2 has the shard", CHANGE_TIMEOUT_S)
        _share_tables(_store(1, setting), _store(2, setting))
        add_server("b")
        _await_replicas(3, servers, setting)
        with _longest_call(servers) as usual:
            time.sleep(setting.effort.window_s)
        with _longest_call(servers) as joining:
            add_server("b")
            _await_replicas(1, servers, setting)
        _transfer_leadership(max(_run_shard(servers[0]).voters), servers)
        began = time.monotonic()
        with _longest_call(servers) as moving:
            add_server("c")
            with _longest_call(servers[-1:]) as moving_at_target:
                _await_replicas(5, servers, setting)
                move_s = time.monotonic() - began
                time.sleep(setting.effort.window_s)
        moved_bytes = disk_bytes(_store(5, setting))
        afterwards = drive_case("chain10", setting, servers[-1])
    return summarize([afterwards], Durability(fsync=True, shards=1, replication_factor=COPIES)) | {
        "move_s": round(move_s, 1),
        "moved_bytes": moved_bytes,
        "longest_call_ms": max(moving + moving_at_target),
        "join_longest_call_ms": max(joining),
        "usual_longest_call_ms": max(usual),
    }


@contextlib.contextmanager
def _longest_call(servers: Sequence[Server]) -> Iterator[list[float]]:
    """Calls at each server during the block; afterwards the yielded list has the longest duration at each, in ms."""
    longest: list[float] = []
    with contextlib.ExitStack() as callers:
        durations = [callers.enter_context(_timed_calls(server.address)) for server in servers]
        yield longest
    longest += [round(max(of_server), 1) for of_server in durations]
    progress(f"{sum(map(len, durations))} calls; the longest at each server took {longest} ms")


def _store(server: int, setting: Setting) -> Path:
    return setting.out / f"move-{server}-data" / "shards" / "0"


def _share_tables(source: Path, copy: Path) -> None:
    """Replaces the tables of a copied store by hard links to equal ones, which saves the disk space of one replica."""
    link = copy.with_name("link")
    for table in list(copy.glob("*.sst")):
        # A compaction may delete either table at any time.
        with contextlib.suppress(FileNotFoundError):
            if filecmp.cmp(source / table.name, table, shallow=False):
                link.hardlink_to(source / table.name)
                link.replace(table)


def _await_replicas(voter: int, servers: Sequence[Server], setting: Setting) -> None:
    """Waits until `voter` and two other servers vote for the run shard, and the rest have deleted their stores."""

    def is_placed() -> bool:
        shard = _run_shard(servers[0])
        stored = {number for number in range(1, len(servers) + 1) if _store(number, setting).exists()}
        is_settled = not shard.learners and not shard.is_changing
        return is_settled and set(shard.voters) == stored and len(stored) == COPIES and voter in stored

    wait_until(is_placed, f"only server {voter} and two others store the shard", CHANGE_TIMEOUT_S)


def _transfer_leadership(successor: int, servers: Sequence[Server]) -> None:
    """Makes a server the leader of the run shard. The cluster may have chosen any leader while it grew."""
    leader = _run_shard(servers[0]).leader
    if leader != successor:
        with grpc.insecure_channel(servers[leader - 1].address) as channel:
            AdminClient(channel).call("TransferShard", TransferShardRequest(shard="0", to=successor), TIMEOUT_S)
    wait_until(lambda: _run_shard(servers[0]).leader == successor, f"server {successor} leads the shard")


def _run_shard(server: Server) -> ShardStatus:
    return next(shard for shard in _status(server).shards if shard.shard != METADATA)


def six_servers(setting: Setting) -> Summary:
    """Compares six servers, of which three store each shard, with three servers that store everything."""
    with _cluster("three", COPIES, setting) as three, _cluster("six", 2 * COPIES, setting) as six:
        clusters = {"three": three, "six": six}
        drives = alternate({side: partial(_drive_cluster, it, setting) for side, it in clusters.items()}, setting)
        stored = [disk_bytes(setting.out / f"six-{number}-data" / "shards") for number in range(len(six))]
    durability = Durability(fsync=True, shards=CLUSTER_SHARDS, replication_factor=COPIES)
    summary = summarize(drives["six"], durability)
    base = summarize(drives["three"], durability)
    summary["problems"] += base["problems"]
    return summary | {
        "cpu_ratio_to_three": cpu_ratio(drives["six"], drives["three"]),
        "three_cpu_us_per_task": base["server_cpu_us_per_task"],
        "data_shares": [round(COPIES * size / sum(stored), 2) for size in stored],
    }


@contextlib.contextmanager
def _cluster(name: str, size: int, setting: Setting) -> Iterator[list[Server]]:
    """Starts the servers of a cluster, and waits until replicas and leaders are spread evenly over them."""
    with contextlib.ExitStack() as running:
        servers: list[Server] = []
        for number in range(size):
            data, log = setting.out / f"{name}-{number}-data", setting.out / f"{name}-{number}.log"
            flags = ["--copies", str(COPIES), *(("--join", servers[0].address) if servers else ())]
            servers.append(running.enter_context(running_server(data, CLUSTER_SHARDS, log, setting.lh, flags=flags)))
        wait_until(lambda: _is_even([*map(_status, servers)]), f"{size} servers have equal shares", CHANGE_TIMEOUT_S)
        yield servers


def _is_even(reports: Sequence[ClusterStatusResponse]) -> bool:
    size = len(reports)
    led = [shard for it in reports for shard in it.shards if shard.leader == it.server and shard.shard != METADATA]
    voters = [voter for shard in led for voter in shard.voters]
    leaders = [shard.leader for shard in led]
    return not any(shard.is_changing or shard.learners for shard in led) and all(
        voters.count(server) * size == CLUSTER_SHARDS * COPIES and leaders.count(server) * size == CLUSTER_SHARDS
        for server in range(1, size + 1)
    )


def _drive_cluster(servers: Sequence[Server], setting: Setting) -> Drive:
    """Runs `chain10_512` at the first server; its processor time is that of all servers."""
    before = sum(cpu_seconds(server.process_id) or 0 for server in servers)
    result = drive_case("chain10_512", setting, servers[0])
    used = sum(cpu_seconds(server.process_id) or 0 for server in servers) - before
    return result | {"server_cpu_us_per_task": used * 1e6 / max(result["total"]["tasks_reported"], 1)}


def _status(server: Server) -> ClusterStatusResponse:
    with grpc.insecure_channel(server.address) as channel:
        status: ClusterStatusResponse = AdminClient(channel).call("ClusterStatus", ClusterStatusRequest(), TIMEOUT_S)
    return status
