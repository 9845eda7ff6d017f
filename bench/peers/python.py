"""Runs the cases with one Python client process and one worker process, here and on other systems.

Each has the medians of the figures that `programs/load.py` prints. A side that it is compared with adds the same under
its name, such as `restate_runs_per_s`, and for rates, latencies and the workers' time the median of ours ÷ theirs
within each round, such as `runs_ratio_to_restate` and `p99_ratio_to_dbos`.
"""

import contextlib
import json
import re
import statistics
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from bench.cases.throughput import alternate
from bench.peers.programs import variant
from bench.peers.servers import await_line, peers_python, run, running, running_postgres, running_redis, running_restate
from bench.process import wait_until_idle
from bench.server import Server, running_server
from bench.setting import Setting
from bench.summary import Summary, single_server


@dataclass(frozen=True)
class Application:
    """A program of `programs/`, with the addresses that its client and its worker, if it has one, connect to."""

    program: str
    python: Path
    server: str
    worker_server: str | None
    server_process_ids: tuple[int, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    worker_processes: int = 1

    def measure(self, load: str, setting: Setting, *, with_single_runs: bool = False) -> dict[str, float]:
        """Runs a load beside new workers, and returns its figures once the server is idle. The load checks results."""
        program = [str(self.python), "-m", f"bench.peers.programs.{self.program}_app"]
        options = [f"--server={self.server}", f"--warmup={setting.effort.warmup_s}"]
        options += [f"--seconds={setting.effort.window_s}", *(["--single-runs"] if with_single_runs else [])]
        processes = {"server": self.server_process_ids}
        with contextlib.ExitStack() as stack:
            for number in range(self.worker_processes if self.worker_server else 0):
                command = [*program, "work", f"--server={self.worker_server}"]
                log = setting.out / f"{self.program}-worker-{number}.log"
                worker = stack.enter_context(running(command, log, self.environment))
                await_line(worker, log, "^ready$|^Working on ")
                processes["worker"] = (*processes.get("worker", ()), worker.pid)
            output = run([*program, load, *options, f"--processes={json.dumps(processes)}"], self.environment)
        for process_id in self.server_process_ids:
            wait_until_idle(process_id)
        return dict(json.loads(output))


def workflow(load: str, setting: Setting) -> Summary:
    """Compares a realistic workflow with Restate and with DBOS."""
    python = peers_python(setting.out)
    with (
        _restate_application(python, setting) as restate,
        own_application(setting) as own,
        running_postgres(setting.out) as (postgres, process_id),
    ):
        dbos = Application("dbos", python, postgres, None, (process_id,))
        return compare(load, {"restate": restate, "own": own, "dbos": dbos}, setting, with_single_runs=True)


def order_variant(name: str, setting: Setting) -> Summary:
    """Compares a variant of the order (`programs/variant.py`) with Restate."""
    with _restate_application(peers_python(setting.out), setting) as restate, own_application(setting) as own:
        sides = {"own": own, "restate": restate}
        environment = {variant.VARIABLE: name}
        return compare("order", {side: replace(it, environment=environment) for side, it in sides.items()}, setting)


def three_workers(setting: Setting) -> Summary:
    """Compares the order on three worker processes with the order on one."""
    with own_application(setting) as own:
        return compare("order", {"own": replace(own, worker_processes=3), "one": own}, setting)


def alone(load: str, setting: Setting) -> Summary:
    """Measures a load on this server only."""
    with own_application(setting) as own:
        return compare(load, {"own": own}, setting)


def steps(setting: Setting) -> Summary:
    """Compares chains of ten steps with Restate."""
    with _restate_application(peers_python(setting.out), setting) as restate, own_application(setting) as own:
        return compare("steps", {"own": own, "restate": restate}, setting)


def jobs(setting: Setting) -> Summary:
    """Compares jobs from a plain loop with Celery."""
    python = peers_python(setting.out)
    with running_redis(setting.out) as redis, own_application(setting) as own:
        return compare("jobs", {"own": own, "celery": Application("celery", python, redis, redis)}, setting)


def checks(setting: Setting) -> Summary:
    """Compares those chains with the same ones without schemas, on a second server."""
    with own_application(setting) as own, own_application(setting, "unchecked") as second:
        return compare("steps", {"own": own, "unchecked": replace(second, program="unchecked")}, setting)


@contextlib.contextmanager
def own_application(setting: Setting, name: str = "peers") -> Iterator[Application]:
    """Starts this server with its default settings."""
    data, log = setting.out / f"{name}-data", setting.out / f"{name}.log"
    with running_server(data, setting.shards, log, setting.lh) as server:
        yield application_on([server], setting)


def application_on(servers: list[Server], setting: Setting, environment: Mapping[str, str] = {}) -> Application:
    """Returns our application, which connects to the first server. The SDK is that of the servers' build."""
    python = setting.lh.with_name("python") if setting.lh else Path(sys.executable)
    address = servers[0].address
    return Application("own", python, address, address, tuple(it.process_id for it in servers), environment)


@contextlib.contextmanager
def _restate_application(python: Path, setting: Setting) -> Iterator[Application]:
    with running_restate(setting.out) as restate:
        yield Application("restate", python, restate.ingress, restate.admin, (restate.process_id,))


def compare(
    load: str, sides: Mapping[str, Application], setting: Setting, *, with_single_runs: bool = False
) -> Summary:
    """Measures the sides alternately, and compares `own` with the others. Of three, it should be the second."""
    drives = {name: partial(it.measure, load, setting, with_single_runs=with_single_runs) for name, it in sides.items()}
    rounds = alternate(drives, setting, {"steps": "steps", "jobs": "done"}.get(load, "runs"))
    summary: Summary = {}
    for name in sorted(rounds, key=lambda it: it != "own"):
        for key in rounds[name][0]:
            median = round(statistics.median(it[key] for it in rounds[name]), 2)
            summary[key if name == "own" else f"{name}_{key}"] = median
            compared = re.fullmatch(r"(\w+)_per_s|(p\d+|worker_cpu)_ms", key)
            if name != "own" and compared and key in rounds["own"][0]:
                ratios = [ours[key] / theirs[key] for ours, theirs in zip(rounds["own"], rounds[name], strict=True)]
                summary[f"{compared[1] or compared[2]}_ratio_to_{name}"] = round(statistics.median(ratios), 2)
    return summary | single_server(setting.shards).as_keys() | {"errors": 0, "problems": []}
