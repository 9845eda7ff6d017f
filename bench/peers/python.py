"""Runs the cases with one Python client process and one worker process, here and on other systems.

Each has the medians of the figures that `programs/load.py` prints. A side that it is compared with adds the same under
its name, such as `restate_runs_per_s`, and for rates, latencies and processor times the median of ours ÷ theirs
within each round, such as `runs_ratio_to_restate` and `p99_ratio_to_dbos`. `restate_partitions` and `dbos_connections`
are the settings that `tuning.py` has chosen.
"""

import contextlib
import json
import re
import statistics
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from bench.cases.throughput import alternate
from bench.peers.programs import variant
from bench.peers.servers import await_line, peers_python, run, running, running_postgres, running_redis, running_restate
from bench.peers.tuning import DBOS_CONNECTIONS, RESTATE_PARTITIONS, best_value
from bench.process import wait_until_idle
from bench.server import Server, running_server
from bench.setting import Setting
from bench.summary import Summary, single_server

WORKFLOW_WORKER = ("checkout-python-step",)
TASK_SERVICES = (("reserve", "release"), ("charge", "book"), ("ship",), ("send-mail",))


@dataclass(frozen=True)
class Application:
    """A program of `programs/`, with the addresses that its client and its worker, if it has one, connect to."""

    program: str
    python: Path
    server: str
    worker_server: str | None
    server_process_ids: tuple[int, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    workers: Sequence[Sequence[str]] = ((),)
    """The tasks of each worker process. A process without any names executes all tasks."""
    tuning: Mapping[str, int] = field(default_factory=dict)
    """The settings that were chosen for it, which are reported with its figures."""
    metrics_urls: tuple[str, ...] = ()

    def measure(self, load: str, setting: Setting, *, with_single_runs: bool = False) -> dict[str, float]:
        """Runs a load beside new workers, and returns its figures once the server is idle. The load checks results."""
        program = [str(self.python), "-m", f"bench.peers.programs.{self.program}_app"]
        options = [f"--server={self.server}", f"--warmup={setting.effort.warmup_s}"]
        options += [f"--seconds={setting.effort.window_s}", *(["--single-runs"] if with_single_runs else [])]
        options += [f"--metrics={url}" for url in self.metrics_urls]
        processes = {"server": self.server_process_ids}
        with contextlib.ExitStack() as stack:
            for number, tasks in enumerate(self.workers if self.worker_server else ()):
                command = [*program, "work", f"--server={self.worker_server}", *(f"--only={it}" for it in tasks)]
                log = setting.out / f"{self.program}-worker-{number}.log"
                worker = stack.enter_context(running(command, log, self.environment))
                await_line(worker, log, "^ready$|^Working on ")
                processes["worker"] = (*processes.get("worker", ()), worker.pid)
            output = run([*program, load, *options, f"--processes={json.dumps(processes)}"], self.environment)
        for process_id in self.server_process_ids:
            wait_until_idle(process_id)
        return {**json.loads(output), **self.tuning}


def workflow(load: str, setting: Setting) -> Summary:
    """Compares a realistic workflow with Restate and with DBOS."""
    with (
        _tuned_dbos(load, setting) if setting.includes_dbos else contextlib.nullcontext() as dbos,
        tuned_restate(load, setting) as restate,
        own_application(setting) as own,
    ):
        sides = {"restate": restate, "own": own}
        if dbos:
            sides["dbos"] = dbos
        return compare(load, sides, setting, with_single_runs=True)


def order_variant(name: str, setting: Setting) -> Summary:
    """Compares a variant of the order (`programs/variant.py`) with Restate."""
    environment = {variant.VARIABLE: name}
    with tuned_restate("order", setting, environment) as restate, own_application(setting) as own:
        return compare("order", {"own": replace(own, environment=environment), "restate": restate}, setting)


def against_restate(load: str, setting: Setting) -> Summary:
    """Compares a load with Restate alone."""
    with tuned_restate(load, setting) as restate, own_application(setting) as own:
        return compare(load, {"own": own, "restate": restate}, setting)


def three_workers(setting: Setting) -> Summary:
    """Compares the order on three worker processes with the order on one."""
    with own_application(setting) as own:
        return compare("order", {"own": replace(own, workers=[()] * 3), "one": own}, setting)


def prefetching(setting: Setting) -> Summary:
    """Compares the order with the same order on a worker that does not prefetch."""
    with own_application(setting) as own:
        without = replace(own, environment={variant.VARIABLE: "unprefetched"})
        return compare("order", {"own": own, "unprefetched": without}, setting)


def services(setting: Setting) -> Summary:
    """Compares the order on two workflow workers and four task services with the order on one process."""
    workers = [WORKFLOW_WORKER, WORKFLOW_WORKER, *TASK_SERVICES]
    with own_application(setting) as own:
        return compare("order", {"own": replace(own, workers=workers), "one": own}, setting)


def alone(load: str, setting: Setting) -> Summary:
    """Measures a load on this server only."""
    with own_application(setting) as own:
        return compare(load, {"own": own}, setting)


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
    process_ids = tuple(server.process_id for server in servers)
    urls = tuple(server.metrics_url for server in servers if server.metrics_url)
    return Application("own", python, address, address, process_ids, environment, metrics_urls=urls)


def tuned_restate(
    load: str, setting: Setting, environment: Mapping[str, str] = {}, nodes: int = 1
) -> contextlib.AbstractContextManager[Application]:
    """Starts Restate with the number of partitions that serves a load fastest."""
    python = peers_python(setting.out)

    @contextlib.contextmanager
    def start(partitions: int) -> Iterator[Application]:
        with running_restate(setting.out, partitions, nodes) as restate:
            addresses = restate.ingress, restate.admin
            tuning = {"partitions": partitions}
            yield Application("restate", python, *addresses, restate.process_ids, environment, tuning=tuning)

    values = sorted({nodes, *RESTATE_PARTITIONS})
    return start(best_value("partitions of Restate", values, start, partial(_rate, load, setting), setting.effort))


def _tuned_dbos(load: str, setting: Setting) -> contextlib.AbstractContextManager[Application]:
    python = peers_python(setting.out)

    @contextlib.contextmanager
    def start(connections: int) -> Iterator[Application]:
        with running_postgres(setting.out) as (postgres, process_id):
            environment = {variant.CONNECTIONS_VARIABLE: str(connections)}
            tuning = {"connections": connections}
            yield Application("dbos", python, postgres, None, (process_id,), environment, tuning=tuning)

    rate_of = partial(_rate, load, setting)
    return start(best_value("connections of DBOS", DBOS_CONNECTIONS, start, rate_of, setting.effort))


def _rate(load: str, setting: Setting, application: Application) -> float:
    return application.measure(load, setting)[f"{_unit_of(load)}_per_s"]


def _unit_of(load: str) -> str:
    return {"steps": "steps", "jobs": "done"}.get(load, "runs")


def compare(
    load: str, sides: Mapping[str, Application], setting: Setting, *, with_single_runs: bool = False
) -> Summary:
    """Measures the sides alternately, and compares `own` with the others. Of three, it should be the second."""
    drives = {name: partial(it.measure, load, setting, with_single_runs=with_single_runs) for name, it in sides.items()}
    rounds = alternate(drives, setting, _unit_of(load))
    summary: Summary = {}
    for name in sorted(rounds, key=lambda it: it != "own"):
        for key in rounds[name][0]:
            median = round(statistics.median(it[key] for it in rounds[name]), 2)
            summary[key if name == "own" else f"{name}_{key}"] = median
            compared = re.fullmatch(r"(\w+)_per_s|(p\d+|worker_cpu|server_cpu)_ms", key)
            if name != "own" and compared and key in rounds["own"][0]:
                ratios = [ours[key] / theirs[key] for ours, theirs in zip(rounds["own"], rounds[name], strict=True)]
                summary[f"{compared[1] or compared[2]}_ratio_to_{name}"] = round(statistics.median(ratios), 2)
    return summary | single_server(setting.shards).as_keys() | {"errors": 0, "problems": []}
