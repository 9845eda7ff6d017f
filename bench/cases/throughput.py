"""Runs the cases of the load driver in alternating rounds: transport, chain10*, schedule_latency*.

* `ratio_to_transport`: the tasks per second of `chain10` or `chain10_session` ÷ those of `transport`.
* `floor_p50_ms`, `floor_p99_ms`: the latency of a server that only syncs, right afterwards. A real one can beat it.
"""

import sys
from collections.abc import Callable, Mapping, Sequence

from bench.driver import Drive, drive
from bench.process import wait_until_idle
from bench.server import Server, running_server
from bench.setting import LENGTH, Setting
from bench.summary import NO_ENGINE, Summary, ratio, single_server, summarize

IN_FLIGHT = {"transport": 64, "chain10": 64, "chain10_1": 1, "chain10_512": 512, "chain10_session": 64}
IN_SESSION = {"session": "true", "connections": 1, "streams": 1}
"""Options of `chain10_session`: like one worker process, the driver has one session."""
LATENCY_RATE_PER_S = 10.0
LATENCY = ("schedule_latency", "schedule_latency_half")
LATENCY_POLLS = 512
NAMES = (*IN_FLIGHT, *LATENCY)


def measure(names: Sequence[str], setting: Setting) -> dict[str, Summary]:
    """Measures these cases, all on one server.

    Args:
        names: names from `NAMES`, in the order of the result.
        setting: its rounds apply to all but the latency cases, which have one drive each.

    Raises:
        BenchError: the driver or the server could not run.
    """
    rounds: dict[str, list[Drive]] = {name: [] for name in names if name in IN_FLIGHT}
    latencies: dict[str, Drive] = {}
    floors: dict[str, Drive] = {}
    data, log = setting.out / "data", setting.out / "server.log"
    with running_server(data, setting.shards, log, setting.lh) as server:
        for number in range(1, setting.effort.rounds + 1):
            for name, drives in rounds.items():
                drives.append(drive_case(name, setting, server))
                speed = drives[-1]["tasks_per_s"]
                progress(f"round {number}/{setting.effort.rounds}  {name:<12} {speed:>10,.0f} tasks/s")
        if LATENCY[0] in names:
            latencies[LATENCY[0]] = _latency(LATENCY_RATE_PER_S, 1, setting, server)
            floors[LATENCY[0]] = _floor(LATENCY_RATE_PER_S, 1, setting, server)
        if LATENCY[1] in names:
            chains = rounds.get("chain10") or [drive_case("chain10", setting, server)]
            best = max(chain["tasks_per_s"] for chain in chains)
            # The runs have the same length as those of the measured rate, so that the load is half of the work.
            rate = max(best / 2 / LENGTH, 1.0)
            latencies[LATENCY[1]] = _latency(rate, LENGTH, setting, server)
            floors[LATENCY[1]] = _floor(rate, LENGTH, setting, server)
    durability = single_server(setting.shards)
    cases = {
        name: summarize(drives, NO_ENGINE if name == "transport" else durability) for name, drives in rounds.items()
    }
    cases |= {name: summarize([one], durability) | floor_of(floors[name]) for name, one in latencies.items()}
    for name in ("chain10", "chain10_session"):
        if name in rounds and "transport" in rounds:
            cases[name]["ratio_to_transport"] = ratio(rounds[name], rounds["transport"])
    return {name: cases[name] for name in names}


def floor_of(drive: Drive) -> Summary:
    """Returns the latency of a simple server that syncs, measured at the same time, as keys of a case."""
    return {"floor_p50_ms": drive["p50_ms"], "floor_p99_ms": drive["p99_ms"]}


def progress(text: str) -> None:
    """Prints a progress message."""
    print(text, file=sys.stderr, flush=True)


def alternate(
    sides: Mapping[str, Callable[[], Drive]], setting: Setting, unit: str = "tasks"
) -> dict[str, list[Drive]]:
    """Drives each side once in each round, and prints its `<unit>_per_s`. The order is reversed from round to round."""
    drives: dict[str, list[Drive]] = {side: [] for side in sides}
    order = list(sides)
    for number in range(1, setting.effort.rounds + 1):
        for side in order:
            drives[side].append(sides[side]())
            speed = drives[side][-1][f"{unit}_per_s"]
            progress(f"round {number}/{setting.effort.rounds}  {side:<12} {speed:>10,.1f} {unit}/s")
        order.reverse()
    return drives


def drive_case(name: str, setting: Setting, server: Server, extra_options: Mapping[str, object] = {}) -> Drive:
    """Runs one round of a throughput case, after the server has become idle.

    `extra_options` are options of the driver that a secured server needs.
    """
    wait_until_idle(server.process_id)
    options: dict[str, object] = {
        "length": LENGTH,
        "in-flight": IN_FLIGHT[name],
        "seconds": setting.effort.window_s,
        "warmup": setting.effort.warmup_s,
    }
    if name == "transport":
        return drive("transport", options, setting.driver)
    options |= {"server": server.address, "server-pid": server.process_id}
    if name == "chain10_session":
        options |= IN_SESSION
    return drive("chain", options | dict(extra_options), setting.driver)


def _latency(rate: float, length: int, setting: Setting, server: Server) -> Drive:
    wait_until_idle(server.process_id)
    progress(f"latency: {setting.effort.latency_window_s:.0f} s at {rate:.0f} runs/s of {length} tasks")
    options = {"server": server.address, "server-pid": server.process_id, **_pace(rate, length, setting)}
    return drive("latency", options, setting.driver)


def _floor(rate: float, length: int, setting: Setting, server: Server) -> Drive:
    """Puts the same load on a server without an engine, which syncs a few bytes before each response."""
    wait_until_idle(server.process_id)
    progress(f"the same with transport and disk alone: {setting.effort.latency_window_s:.0f} s")
    log = setting.out / "floor.bin"
    try:
        return drive("transport", {"log": log, **_pace(rate, length, setting)}, setting.driver)
    finally:
        log.unlink(missing_ok=True)


def _pace(rate: float, length: int, setting: Setting) -> dict[str, object]:
    return {
        "rate": rate,
        "length": length,
        "polls": LATENCY_POLLS if length > 1 else None,
        "seconds": setting.effort.latency_window_s,
        "warmup": setting.effort.warmup_s,
    }
