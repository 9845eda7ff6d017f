"""Runs the cases `split` and `six_servers`: what it costs to add shards, and to add servers."""

import contextlib
import os
import threading
import time
from collections.abc import Iterator, Sequence
from functools import partial

import grpc

from bench.cases.cluster import wait_until
from bench.cases.throughput import alternate, drive_case, progress
from bench.contract import INPUT, TIMEOUT_S, Contract, sleep
from bench.driver import Drive, drive
from bench.process import cpu_seconds, disk_bytes, wait_until_idle
from bench.server import BenchError, Server, running_server
from bench.setting import Setting
from bench.summary import Durability, Summary, cpu_ratio, ratio, single_server, summarize
from littlehorse.admin.admin_pb2 import ClusterStatusRequest, ClusterStatusResponse, SplitShardRequest
from littlehorse.admin.client import AdminClient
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
def _filled_server(name: str, shards: int, setting: Setting) -> Iterator[Server]:
    """Starts a server with sleeping runs, some of which have large random values."""
    data, log = setting.out / f"{name}-data", setting.out / f"{name}.log"
    with running_server(data, shards, log, setting.lh) as server, Contract(server.address) as contract:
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
