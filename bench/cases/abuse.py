"""Runs the case `abuse`: a well-behaved client next to one attack after the other.

Real attackers have machines of their own. Here they get only the processor time that no other process uses (Linux
only), but they still share the disk and the caches. So each attack runs twice: against the client's server, and against
another server on the same machine, which shows how much of the slowdown comes from the machine.

Each attack has these keys. `worst_p99_ratio` and `worst_p99_ratio_to_elsewhere` are over all attacks.

* `calm_p99_ms`, `p99_ms`, `p99_ratio`: the client's ReportTask without and with the attack, and their ratio.
* `elsewhere_p99_ms`: the same while the attack targets another server; `p99_ratio_to_elsewhere`: `p99_ms` ÷ that.
* `calm_memory_bytes`, `peak_memory_bytes`: resident memory before the attack, and at its peak.
* `refused`: the client's temporarily refused calls; `attacker`: the outcome of the attacker's calls.
"""

import contextlib
import json
import os
import statistics
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from bench.cases.throughput import progress
from bench.driver import Drive, drive
from bench.process import resident_bytes, resident_peak_bytes, wait_until_idle
from bench.server import BenchError, Server, running_server
from bench.setting import LENGTH, Setting
from bench.summary import Summary, problems, single_server

RATE_PER_S = 100.0
"""Runs per second of the well-behaved client: a few per cent of the server's capacity, so that delays show."""
POLLS = 64
RAMP_S = 1.0
"""Time in which the attack reaches its full strength. It also continues this much longer than the client."""
TIMEOUT_S = 60.0


@dataclass(frozen=True)
class Attack:
    """An attack of `lh_load attack`, which describes each kind."""

    kind: str
    count: int


ATTACKS = (
    Attack("connections", 10_000),
    Attack("streams", 10),
    Attack("resets", 4),
    Attack("slow-readers", 8),
    Attack("reconnects", 1_000),
    Attack("poison", 4),
    Attack("values", 4),
)


def chosen(kinds: Sequence[str]) -> list[Attack]:
    """Returns the attacks of these kinds, or all if none is given. Raises BenchError for an unknown kind."""
    known = {attack.kind: attack for attack in ATTACKS}
    unknown = [kind for kind in kinds if kind not in known]
    if unknown:
        raise BenchError(f"no attack {', '.join(unknown)}; the attacks are {', '.join(known)}")
    return [known[kind] for kind in kinds or known]


def abuse(setting: Setting) -> Summary:
    """Runs each attack on a server of its own, which has its own memory peak. Calm and attacked rounds alternate."""
    results: Summary = {}
    problems_found: list[str] = []
    for attack in chosen(setting.attacks):
        data, log = setting.out / "abuse-data", setting.out / "abuse-server.log"
        other_data, other_log = setting.out / "abuse-other-data", setting.out / "abuse-other-server.log"
        try:
            with (
                running_server(data, setting.shards, log, setting.lh) as server,
                running_server(other_data, setting.shards, other_log, setting.lh) as other,
            ):
                results[attack.kind], messages = _measure(server, other, attack, setting)
        except BenchError as error:
            messages = [str(error)]
        problems_found += [f"{attack.kind}: {problem}" for problem in messages]
        if attack.kind in results:
            result = results[attack.kind]
            progress(
                f"{attack.kind:<12} p99 {result['p99_ms']:.1f} ms, {result['p99_ratio']} times that without, "
                f"{result['p99_ratio_to_elsewhere']} times that with the attack on another server"
            )
    return (
        single_server(setting.shards).as_keys()
        | results
        | {
            "worst_p99_ratio": max((one["p99_ratio"] for one in results.values()), default=None),
            "worst_p99_ratio_to_elsewhere": max(
                (one["p99_ratio_to_elsewhere"] for one in results.values()), default=None
            ),
            "peak_memory_bytes": max((one["peak_memory_bytes"] for one in results.values()), default=None),
            "errors": 0,
            "problems": problems_found,
        }
    )


def _measure(server: Server, other: Server, attack: Attack, setting: Setting) -> tuple[Summary, list[str]]:
    undisturbed: list[Drive] = []
    attacked_other: list[Drive] = []
    attacked: list[Drive] = []
    outcomes: list[Any] = []
    before = 0
    for _ in range(setting.effort.rounds):
        wait_until_idle(server.process_id)
        undisturbed.append(_client(server, setting))
        before = before or resident_bytes(server.process_id)
        with _attacker(other, attack, setting, outcomes):
            attacked_other.append(_client(server, setting))
        wait_until_idle(other.process_id)
        wait_until_idle(server.process_id)
        with _attacker(server, attack, setting, outcomes):
            attacked.append(_client(server, setting))
    attacked_p99, undisturbed_p99, other_p99 = (
        [_p99(one) for one in drives] for drives in (attacked, undisturbed, attacked_other)
    )
    result = {
        "calm_p99_ms": statistics.median(undisturbed_p99),
        "elsewhere_p99_ms": statistics.median(other_p99),
        "p99_ms": statistics.median(attacked_p99),
        "p99_ratio": _paired(attacked_p99, undisturbed_p99),
        "p99_ratio_to_elsewhere": _paired(attacked_p99, other_p99),
        "calm_memory_bytes": before,
        "peak_memory_bytes": resident_peak_bytes(server.process_id),
        "refused": sum(sum(one["refused"].values()) for one in attacked),
        "attacker": outcomes[-1],
    }
    return result, [problem for one in undisturbed + attacked_other + attacked for problem in problems(one)]


def _paired(over: list[float], under: list[float]) -> float:
    """Returns the median of the ratios of each round."""
    return round(statistics.median(one / other for one, other in zip(over, under, strict=True)), 2)


def _p99(one: Drive) -> float:
    p99: float | None = one["report_ms"]["p99"]
    if not p99:
        raise BenchError("no task was reported")
    return p99


def _client(server: Server, setting: Setting) -> Drive:
    options: dict[str, object] = {
        "server": server.address,
        "rate": RATE_PER_S,
        "length": LENGTH,
        "polls": POLLS,
        "seconds": setting.effort.window_s,
        "warmup": setting.effort.warmup_s,
    }
    return drive("latency", options, setting.driver)


@contextlib.contextmanager
def _attacker(server: Server, attack: Attack, setting: Setting, outcomes: list[Any]) -> Iterator[None]:
    """Runs an attack in a process of its own. It starts before the block and continues until the block has ended."""
    length = setting.effort.warmup_s + setting.effort.window_s + 2 * RAMP_S
    argv = ["--server", server.address, "--kind", attack.kind, "--count", str(attack.count), "--seconds", str(length)]
    process = subprocess.Popen([str(setting.driver), "attack", *argv], stdout=subprocess.PIPE, text=True)
    if sys.platform == "linux":
        os.sched_setscheduler(process.pid, os.SCHED_IDLE, os.sched_param(0))
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(RAMP_S)
            raise BenchError(f"the attack ended at once with {process.returncode}")
        yield
        output, _ = process.communicate(timeout=TIMEOUT_S)
        outcomes.append(json.loads(output)["outcomes"])
    finally:
        process.kill()
        process.communicate()
