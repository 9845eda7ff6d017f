"""Measures memory, restart and failover with many stored runs, first with a tenth of them. All are in one shard."""

import time
from dataclasses import dataclass, replace

import grpc

from bench.cases.cluster import wait_until
from bench.cases.throughput import progress
from bench.clusters.local import START_TIMEOUT_S, WHILE_ELECTING, Layout, LocalCluster, local_cluster
from bench.contract import TIMEOUT_S, Contract, sleep, task
from bench.driver import drive
from bench.goals.figures import AT_MOST_TWICE, Figure, Goal
from bench.goals.target import Options
from bench.process import resident_peak_bytes, wait_until_idle
from bench.server import BenchError
from littlehorse._connection.reads import ignoring
from littlehorse.model import RunWfRequest

RUNS = {"retained": 10_000_000, "sleeping": 2_000_000, "queued": 2_000_000}
"""The cases, each with the number of runs that must fit into the default memory limit."""
QUARTER_S = 90 * 86400
PROBE = "probe"
STARTS_IN_FLIGHT = 512


@dataclass(frozen=True)
class Outage:
    """What a killed leader has cost."""

    seconds: dict[str, float]
    """Duration of the `restart` and, in a cluster, of the `failover`."""
    peak_bytes: int
    """The most memory that a server has had, before or after the kill."""


def measure(case: str, layout: Layout, options: Options) -> list[Figure]:
    """Fills new servers with runs of one kind, and kills their leader twice."""
    runs = options.runs or RUNS[case]
    layout = replace(layout, shards=1, flags=("--memory-limit", f"{options.memory_mib}MiB"))
    with local_cluster(layout, options.folder / f"goals-{case}", options.lh, options.driver) as cluster:
        _register(cluster.addresses[0])
        _fill(cluster, case, runs // 10, options)
        tenth = _outage(cluster)
        _fill(cluster, case, runs - runs // 10, options)
        whole = _outage(cluster)
    peak_mib = max(tenth.peak_bytes, whole.peak_bytes) >> 20
    figures = [
        Figure(case, f"peak MiB, {runs // 10:,} runs", tenth.peak_bytes >> 20),
        Figure(case, f"peak MiB, {runs:,} runs", peak_mib, Goal(options.memory_mib)),
    ]
    goal = AT_MOST_TWICE if case == "retained" else None
    for event, seconds in whole.seconds.items():
        figures.append(Figure(case, f"{event} in s", seconds))
        figures.append(Figure(case, f"{event} ÷ that with a tenth", seconds / tenth.seconds[event], goal))
    return figures


def _register(address: str) -> None:
    with Contract(address) as contract:
        contract.put_task_def("unserved")
        contract.put_wf_spec("retained", [], is_searchable=False, retention_s=QUARTER_S)
        contract.put_wf_spec("sleeping", [sleep(QUARTER_S)], is_searchable=False)
        contract.put_wf_spec("queued", [task("unserved")], is_searchable=False)
        contract.put_wf_spec(PROBE, [])


def _fill(cluster: LocalCluster, wf_spec: str, count: int, options: Options) -> None:
    progress(f"starting {count:,} {wf_spec} runs")
    load = {"server": ",".join(cluster.addresses), "wf-spec": wf_spec, "count": count, "in-flight": STARTS_IN_FLIGHT}
    result = drive("start", load, options.driver)
    if not result["sound"]:
        raise BenchError(f"only {result['started']:,} of {count:,} {wf_spec} runs started: {result['errors']}")


def _outage(cluster: LocalCluster) -> Outage:
    """Kills the leader of the run shard, and starts it again once another server has taken over."""
    peak_before = _peak_bytes(cluster)
    leader = cluster.view().leaders["0"]
    seconds = {}
    killed = time.monotonic()
    cluster.kill(leader)
    if cluster.servers:
        _await_start(cluster.addresses[0])
        seconds["failover"] = time.monotonic() - killed
    restarted = time.monotonic()
    cluster.start(leader)
    _await_start(cluster.servers[leader].address)
    # A follower forwards starts even before it has applied its log.
    wait_until(lambda: _has_caught_up(cluster, leader), "the server has applied its log", START_TIMEOUT_S)
    seconds["restart"] = time.monotonic() - restarted
    return Outage(seconds, max(peak_before, _peak_bytes(cluster)))


def _has_caught_up(cluster: LocalCluster, server: int) -> bool:
    view = cluster.view()
    return server not in view.servers_without_details and view.lag(server) == 0


def _peak_bytes(cluster: LocalCluster) -> int:
    """Returns the highest peak of the servers, once they have finished their background work."""
    for server in cluster.servers.values():
        wait_until_idle(server.process_id)
    return max(resident_peak_bytes(server.process_id) for server in cluster.servers.values())


def _await_start(address: str) -> None:
    def starts_run() -> bool:
        with Contract(address) as contract, ignoring(*WHILE_ELECTING, grpc.StatusCode.DEADLINE_EXCEEDED):
            contract.stub.RunWf(RunWfRequest(wf_spec_name=PROBE), timeout=TIMEOUT_S)
            return True
        return False

    wait_until(starts_run, f"the server at {address} starts a run", START_TIMEOUT_S)
