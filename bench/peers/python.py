"""Runs the cases `python_steps` and `python_jobs`: one client process and one worker process, here and on a peer."""

import contextlib
import json
import statistics
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.cases.throughput import progress
from bench.peers.servers import await_line, peers_python, run, running, running_redis, running_restate
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary, single_server


@dataclass(frozen=True)
class Application:
    """A program of `programs/`, with the addresses that its client and its worker connect to."""

    name: str
    python: Path
    server: str
    worker_server: str
    server_process_ids: tuple[int, ...] = ()

    def measure(self, load: str, setting: Setting) -> dict[str, float]:
        """Runs a load beside a new worker, and returns its figures. The load checks the results."""
        program = [str(self.python), "-m", f"bench.peers.programs.{self.name}_app"]
        seconds = [f"--warmup={setting.effort.warmup_s}", f"--seconds={setting.effort.window_s}"]
        log = setting.out / f"{self.name}-worker.log"
        with running([*program, "work", f"--server={self.worker_server}"], log) as worker:
            await_line(worker, log, "^ready$")
            processes = json.dumps({"worker": [worker.pid], "server": self.server_process_ids})
            client = [*program, load, f"--server={self.server}", f"--processes={processes}", *seconds]
            return dict(json.loads(run(client)))


def steps(setting: Setting) -> Summary:
    """Compares chains of ten steps with Restate."""
    python = peers_python(setting.out)
    with running_restate(setting.out) as restate:
        return _compare("steps", Application("restate", python, restate.ingress, restate.admin), setting)


def jobs(setting: Setting) -> Summary:
    """Compares jobs from a plain loop with Celery."""
    python = peers_python(setting.out)
    with running_redis(setting.out) as redis:
        return _compare("jobs", Application("celery", python, redis, redis), setting)


def checks(setting: Setting) -> Summary:
    """Compares those chains with the same ones without schemas, on a second server."""
    data, log = setting.out / "unchecked-data", setting.out / "unchecked.log"
    with running_server(data, setting.shards, log, setting.lh) as server:
        return _compare(
            "steps", Application("unchecked", _own_python(setting), server.address, server.address), setting
        )


def alone(load: str, setting: Setting) -> Summary:
    """Measures a load on this server only."""
    with own_application(setting) as own:
        rounds = [own.measure(load, setting) for _ in range(setting.effort.rounds)]
    summary: Summary = {key: round(statistics.median(it[key] for it in rounds), 2) for key in rounds[0]}
    return summary | single_server(setting.shards).as_keys() | {"errors": 0, "problems": []}


def _own_python(setting: Setting) -> Path:
    return setting.lh.with_name("python") if setting.lh else Path(sys.executable)


@contextlib.contextmanager
def own_application(setting: Setting) -> Iterator[Application]:
    """Starts this server. The SDK is that of the same build."""
    with running_server(setting.out / "peers-data", setting.shards, setting.out / "peers.log", setting.lh) as server:
        yield Application("own", _own_python(setting), server.address, server.address, (server.process_id,))


def _compare(load: str, peer: Application, setting: Setting) -> Summary:
    """Measures both alternately; each begins every other round. Ratios are medians of pairs."""
    pairs = []
    with own_application(setting) as own:
        for number in range(setting.effort.rounds):
            found = {it: it.measure(load, setting) for it in ((peer, own) if number % 2 else (own, peer))}
            pairs.append((found[own], found[peer]))
            rates = [f"{it.name} {rate:,.0f}" for it in (own, peer) for rate in found[it].values()]
            progress(f"round {number + 1}/{setting.effort.rounds}  {load} per second: {', '.join(rates)}")
    summary: Summary = {}
    for key in (it for it in pairs[0][0] if it.endswith("per_s")):
        summary[key] = round(statistics.median(ours[key] for ours, _ in pairs))
        summary[f"{peer.name}_{key}"] = round(statistics.median(theirs[key] for _, theirs in pairs))
        ratio = statistics.median(ours[key] / theirs[key] for ours, theirs in pairs)
        summary[key.replace("per_s", "ratio")] = round(ratio, 2)
    return summary | single_server(setting.shards).as_keys() | {"errors": 0, "problems": []}
