"""Runs the cases of `lh_load`, the native load driver."""

import ssl
from collections.abc import Iterator

from bench.cases.throughput import IN_SESSION
from bench.driver import Drive, drive
from bench.goals.figures import TASKS_PER_SECOND, Figure, gap_figures
from bench.goals.target import Options, Target
from bench.process import wait_until_idle
from bench.server import BenchError
from bench.setting import LENGTH
from bench.summary import problems

IN_FLIGHT_ALONE = 64
"""Runs in flight on one server, as in `chain10`."""
IN_FLIGHT_CLUSTER = 768
"""A cluster needs more, because each batch also waits for the network."""
GAP_RUNS_PER_SECOND = 10
GAP_POLLS_PER_SERVER = 8
"""The default of the published Python worker."""


def throughput(target: Target, options: Options) -> Iterator[Figure]:
    """Keeps runs of ten tasks in flight: without an engine, with the contract's polls, and over worker sessions."""
    is_alone = len(target.addresses) == 1
    in_flight = options.in_flight or (IN_FLIGHT_ALONE if is_alone else IN_FLIGHT_CLUSTER)
    # The runs are never spread evenly, so each server of a cluster needs spare polls.
    polls = in_flight if is_alone else 2 * in_flight
    load: dict[str, object] = {"in-flight": in_flight, "polls": polls}
    # The bare transport runs on this machine, so it says nothing about the hosts of an existing cluster.
    bare_rate = _drive("transport", load, options)["tasks_per_s"] if target.process_ids else None
    if bare_rate:
        yield Figure("transport", "tasks/s without an engine", bare_rate)
    yield from _saturate("throughput", load, bare_rate, target, options)
    in_sessions = load | IN_SESSION | {"connections": len(target.addresses)}
    yield from _saturate("session", in_sessions, bare_rate, target, options)


def _saturate(
    case: str, load: dict[str, object], bare_rate: float | None, target: Target, options: Options
) -> Iterator[Figure]:
    for process_id in target.process_ids:
        wait_until_idle(process_id)
    seconds_before = sum(target.processor_seconds())
    result = _drive("chain", _access_options(target) | load, options)
    seconds = sum(target.processor_seconds()) - seconds_before
    yield Figure(case, f"tasks/s, {load['in-flight']} runs in flight", result["tasks_per_s"], TASKS_PER_SECOND)
    if bare_rate:
        yield Figure(case, "÷ transport", result["tasks_per_s"] / bare_rate)
    if seconds:
        yield Figure(case, "µs of all servers per task", seconds / result["total"]["tasks_reported"] * 1e6)
    yield Figure(case, "ms between tasks at that load, p50", result["gap_ms"]["p50"])
    yield Figure(case, "ms between tasks at that load, p99", result["gap_ms"]["p99"])
    yield Figure(case, "calls refused and repeated", sum(result["refused"].values()))


def poll_gap(target: Target, options: Options) -> list[Figure]:
    """Starts runs of ten tasks at a low rate."""
    load = {"rate": GAP_RUNS_PER_SECOND, "polls": GAP_POLLS_PER_SERVER * len(target.addresses)}
    gaps = _drive("latency", _access_options(target) | load, options)["gap_ms"]
    return gap_figures("poll_gap", gaps["p50"], gaps["p99"], gaps["count"])


def _access_options(target: Target) -> dict[str, object]:
    """Returns the options with which the driver reaches the servers. Raises BenchError if it cannot."""
    config = target.config_for(target.addresses[0])
    if config.has_authentication() or config.tenant_id not in (None, "", "default"):
        raise BenchError("lh_load sends neither a token nor a tenant: add `--only gap,slot_gap`")
    access: dict[str, object] = {"server": ",".join(target.addresses)}
    if config.is_secure():
        system = ssl.get_default_verify_paths()
        access["ca"] = config.get("LHC_CA_CERT") or system.cafile or system.openssl_cafile
        access["cert"] = config.get("LHC_CLIENT_CERT")
        access["key"] = config.get("LHC_CLIENT_KEY")
    return access


def _drive(subcommand: str, load: dict[str, object], options: Options) -> Drive:
    window = {"length": LENGTH, "seconds": options.seconds, "warmup": options.warmup}
    result = drive(subcommand, window | load, options.driver)
    if found := problems(result):
        raise BenchError("; ".join(found))
    if not result["gap_ms"]["count"]:
        raise BenchError("no task followed another within the window: raise --seconds")
    return result
