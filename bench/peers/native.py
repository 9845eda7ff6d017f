"""Runs the case `peers`: a chain of ten durable steps and ten starts per second, on this server and on Restate.

`restate` has these keys:

* `partitions`: the number with which Restate was fastest, and which the other keys refer to.
* `steps_ratio`: steps per second here ÷ there; `contract_steps_ratio`: the same with the RPCs of the contract.
* `cpu_ratio`, `p50_ratio`: processor time per step, and time from a start to its first step, there ÷ here.
"""

import json
import statistics
import subprocess
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.cases.throughput import IN_FLIGHT, LATENCY_RATE_PER_S, drive_case, progress
from bench.driver import ROOT, Drive, drive
from bench.peers.servers import RESTATE_VERSION, RestateServer, run, running_restate
from bench.peers.tuning import RESTATE_PARTITIONS, best_value
from bench.process import cpu_seconds, wait_until_idle
from bench.server import BenchError, Server, running_server
from bench.setting import LENGTH, Setting
from bench.summary import Summary, problems, single_server, summarize

CRATE = ROOT / "rust" / "restate_load"


@dataclass(frozen=True)
class RoundResult:
    """The result of one server in one round."""

    steps_per_s: float
    cpu_us_per_step: float
    start_p50_ms: float
    """Time from a client's start of a run to its first step, at ten starts per second."""


def peers(setting: Setting) -> Summary:
    """Drives both servers alternately; each starts every other round. The idle one uses hardly any processor time."""
    driver = _driver()
    partitions = best_value(
        "partitions of Restate",
        RESTATE_PARTITIONS,
        partial(running_restate, setting.out),
        lambda restate: _drive_restate(driver, restate, setting).steps_per_s,
        setting.effort,
    )
    chains: list[Drive] = []
    contract_rates: list[float] = []
    with (
        running_server(setting.out / "peers-data", setting.shards, setting.out / "peers.log", setting.lh) as server,
        running_restate(setting.out, partitions) as restate,
    ):
        results: dict[str, list[RoundResult]] = {"own": [], "Restate": []}
        sides: list[tuple[str, Callable[[], RoundResult]]] = [
            ("own", lambda: _drive_own(server, setting, chains, contract_rates)),
            ("Restate", lambda: _drive_restate(driver, restate, setting)),
        ]
        for number in range(1, setting.effort.rounds + 1):
            for name, drive_round in sides:
                results[name].append(drive_round())
                speed = results[name][-1].steps_per_s
                progress(f"round {number}/{setting.effort.rounds}  peers: {name:<8} {speed:>10,.0f} steps/s")
            sides.reverse()
    pairs = list(zip(results["own"], results["Restate"], strict=True))
    return summarize(chains, single_server(setting.shards)) | {
        "restate": {
            "version": RESTATE_VERSION,
            "partitions": partitions,
            "steps_ratio": _median(own.steps_per_s / theirs.steps_per_s for own, theirs in pairs),
            "contract_steps_ratio": _median(
                own / theirs.steps_per_s for own, theirs in zip(contract_rates, results["Restate"], strict=True)
            ),
            "cpu_ratio": _median(theirs.cpu_us_per_step / own.cpu_us_per_step for own, theirs in pairs),
            "p50_ratio": _median(theirs.start_p50_ms / own.start_p50_ms for own, theirs in pairs),
        }
    }


def _median(ratios: Iterable[float]) -> float:
    return round(statistics.median(ratios), 2)


def _drive_own(server: Server, setting: Setting, chains: list[Drive], contract_rates: list[float]) -> RoundResult:
    """Measures a worker session. Adds the steps per second through the contract's RPCs to `contract_rates`."""
    options = {"server": server.address, "server-pid": server.process_id}
    seconds = {"seconds": setting.effort.window_s, "warmup": setting.effort.warmup_s}
    contract = drive_case("chain10", setting, server)
    if found := problems(contract):
        raise BenchError(f"chain10: {'; '.join(found)}")
    contract_rates.append(contract["tasks_per_s"])
    wait_until_idle(server.process_id)
    chains.append(drive_case("chain10_session", setting, server))
    wait_until_idle(server.process_id)
    latency = drive("latency", options | seconds | {"length": 1, "rate": LATENCY_RATE_PER_S}, setting.driver)
    if found := problems(latency):
        raise BenchError(f"starts at {LATENCY_RATE_PER_S} per second: {'; '.join(found)}")
    return RoundResult(chains[-1]["tasks_per_s"], chains[-1]["server_cpu_us_per_task"], latency["p50_ms"])


def _drive_restate(driver: Path, restate: RestateServer, setting: Setting) -> RoundResult:
    seconds = {"warmup": setting.effort.warmup_s, "seconds": setting.effort.window_s}
    load = {"length": LENGTH, "in-flight": IN_FLIGHT["chain10"]}
    chain = _load_restate(driver, restate, load | seconds)
    start = _load_restate(driver, restate, {"length": 1, "rate": LATENCY_RATE_PER_S} | seconds)
    return RoundResult(chain["steps"] / chain["window_s"], chain["cpu_s"] / chain["steps"] * 1e6, start["p50_ms"])


def _load_restate(driver: Path, restate: RestateServer, options: dict[str, float]) -> Drive:
    """Runs one load. The driver prints a line when its window starts and when it ends."""
    (process_id,) = restate.process_ids
    wait_until_idle(process_id)
    argv = [f"--ingress={restate.ingress}", f"--admin={restate.admin}", *(f"--{k}={v}" for k, v in options.items())]
    with subprocess.Popen([str(driver), *argv], stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        cpu_times = []
        for word in ("begin", "end"):
            if process.stdout.readline().strip() != word:
                raise BenchError("restate_load ended before it had measured anything")
            cpu_times.append(cpu_seconds(process_id) or 0.0)
        result: Drive = json.loads(process.stdout.readline())
    if result["errors"] or not result["steps"]:
        raise BenchError(f"Restate refused {result['errors']} runs and took {result['steps']} steps")
    return result | {"cpu_s": cpu_times[1] - cpu_times[0]}


def _driver() -> Path:
    target = ROOT / "target" / "restate_load"
    manifest = ["--manifest-path", str(CRATE / "Cargo.toml"), "--target-dir", str(target)]
    run(["cargo", "build", "--release", "--locked", "--quiet", *manifest])
    return target / "release" / "restate_load"
