"""Runs the case `many_servers`: what an idle server of a large cluster costs, and how long a search takes.

* `idle_percent`, `idle_max_percent`: processor time of the median and of the busiest idle server.
* `search_ratio`: the worst ratio of search times to those of one server.
"""

import contextlib
import itertools
import random
import shutil
import statistics
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

import grpc

from bench.cases.cluster import wait_until
from bench.cases.throughput import progress
from bench.clusters.restore import restore_members
from bench.contract import INPUT, TIMEOUT_S, Contract
from bench.process import cpu_seconds
from bench.server import BenchError, Server, running_server
from bench.setting import Setting
from bench.summary import Durability, Summary
from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse.model import LHStatus, RunWfRequest, SearchWfRunRequest, VariableMatch, VariableValue

WF_SPEC = "bench-stored"
SHARDS_PER_SERVER = 8
RUNS_PER_SHARD = 50
CALLERS = 16
COPIES = 3
METADATA_VOTERS = 5
PAGE = 100
SEARCHES = 60
SETTLE_TIMEOUT_S = 600.0
STATUS_INTERVAL_S = 2.0
IDLE_WINDOWS = 4
"""The idle time is measured for so many windows of a drive: the system counts processor time in steps of 10 ms."""
FLAGS = ("--threads", "1", "--split", "off")


def many_servers(setting: Setting) -> Summary:
    """Compares a cluster with one server that has the same shards and runs."""
    size = setting.sizes.cluster_servers
    shards = SHARDS_PER_SERVER * size
    runs = RUNS_PER_SHARD * shards
    data, log = setting.out / "many-alone-data", setting.out / "many-alone.log"
    with running_server(data, shards, log, setting.lh, flags=FLAGS) as alone, Contract(alone.address) as at_one:
        at_one.put_wf_spec(WF_SPEC, [])
        starts = (RunWfRequest(wf_spec_name=WF_SPEC, variables={INPUT: _value(run)}) for run in range(runs))
        with ThreadPoolExecutor(CALLERS) as callers:
            list(callers.map(lambda start: at_one.call("RunWf", start), starts))
        with _restored_cluster(alone, size, setting) as servers, Contract(servers[-1].address) as at_cluster:
            idle = _idle_shares(servers, IDLE_WINDOWS * setting.effort.window_s)
            progress(f"idle servers use {' '.join(f'{100 * share:.1f}' for share in idle)} % of a core")
            figures: Summary = {}
            for name, request in _searches(runs).items():
                one_ms, cluster_ms = _median_times_ms(request, [at_one, at_cluster])
                figures |= {f"{name}_one_ms": round(one_ms, 1), f"{name}_ms": round(cluster_ms, 1)}
                figures[f"{name}_ratio"] = round(cluster_ms / one_ms, 2)
            progress(", ".join(f"{key} {value}" for key, value in figures.items()))
    return (
        figures
        | Durability(fsync=True, shards=shards, replication_factor=COPIES).as_keys()
        | {
            "servers": size,
            "idle_percent": round(100 * statistics.median(idle), 2),
            "idle_max_percent": round(100 * max(idle), 2),
            "search_ratio": max(value for key, value in figures.items() if key.endswith("_ratio")),
            "errors": 0,
            "problems": [],
        }
    )


@contextlib.contextmanager
def _restored_cluster(source: Server, size: int, setting: Setting) -> Iterator[list[Server]]:
    """Starts a cluster from a backup of a server. Servers that join would get their shards one by one, in minutes."""
    folder = setting.out / "many-data"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    restore_members(source, size, folder, setting.lh)
    with contextlib.ExitStack() as running:
        servers: list[Server] = []
        for number in range(1, size + 1):
            known = ("--servers", ",".join(it.address for it in servers[:METADATA_VOTERS])) if servers else ()
            data, log = folder / str(number), setting.out / f"many-{number}.log"
            server = running_server(data, source.shards, log, setting.lh, is_fresh=False, flags=(*FLAGS, *known))
            servers.append(running.enter_context(server))
        progress(f"{size} servers run; their leaders become even within a minute")
        wait_until(lambda: _has_even_leaders(servers[0]), "the leaders are even", SETTLE_TIMEOUT_S)
        yield servers
    shutil.rmtree(folder)


def _has_even_leaders(server: Server) -> bool:
    time.sleep(STATUS_INTERVAL_S)
    with grpc.insecure_channel(server.address) as channel:
        status = AdminClient(channel).call("ClusterStatus", ClusterStatusRequest(), TIMEOUT_S)
    shards = [shard for shard in status.shards if shard.shard != "metadata"]
    leads = Counter(shard.leader for shard in shards)
    return all(
        shard.leader and len(shard.voters) == COPIES and sorted(shard.voters) == sorted(shard.planned)
        for shard in shards
    ) and all(leads[shard.leader] - leads[voter] <= 1 for shard in shards for voter in shard.voters)


def _idle_shares(servers: Sequence[Server], seconds: float) -> list[float]:
    """Returns the share of a core that each server uses without calls."""
    before, began = [cpu_seconds(server.process_id) or 0 for server in servers], time.monotonic()
    time.sleep(seconds)
    after, took = [cpu_seconds(server.process_id) or 0 for server in servers], time.monotonic() - began
    return [(end - start) / took for start, end in zip(before, after, strict=True)]


def _value(run: int) -> VariableValue:
    return VariableValue(str=f"{run:016x}")


def _searches(runs: int) -> Mapping[str, Callable[[], SearchWfRunRequest]]:
    """Returns functions that create the requests of each kind of search."""
    numbers = random.Random(0)

    def by_variable() -> SearchWfRunRequest:
        match = VariableMatch(var_name=INPUT, value=_value(numbers.randrange(runs)))
        return SearchWfRunRequest(wf_spec_name=WF_SPEC, variable_filters=[match])

    return {
        "by_variable": by_variable,
        "by_status": lambda: SearchWfRunRequest(wf_spec_name=WF_SPEC, status=LHStatus.COMPLETED, limit=PAGE),
        "by_name": lambda: SearchWfRunRequest(wf_spec_name=WF_SPEC, limit=PAGE),
    }


def _median_times_ms(request: Callable[[], SearchWfRunRequest], sides: Sequence[Contract]) -> list[float]:
    """Sends the same searches to each side in turn. Raises BenchError unless all find the same runs."""
    times: list[list[float]] = [[] for _ in sides]
    for _ in range(SEARCHES):
        search, found = request(), []
        for side, of_side in zip(sides, times, strict=True):
            began = time.perf_counter()
            found.append(side.search(search))
            of_side.append((time.perf_counter() - began) * 1000)
        if not found[0].results or any(one != other for one, other in itertools.pairwise(found)):
            raise BenchError("the cluster and the single server do not find the same runs")
    return [statistics.median(of_side) for of_side in times]
