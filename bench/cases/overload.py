"""Runs the case `overload`: offers runs at twice the rate that the server can finish, beside its best rate.

* `kept`: tasks per second at twice the load ÷ the mean of the best rates before and after; `rounds_kept`: each round.
* `best_tasks_per_s`, `offered_runs_per_s`: the best rate and the offered rate.
* `refused_share`: the share of RunWf calls that got RESOURCE_EXHAUSTED with a RetryInfo. Without one, it is an error.
* `p50_ms`, `p99_ms`: from RunWf sent to task received, for accepted runs; `report_p99_ms`: the ReportTask round trip.
"""

import statistics

from bench.cases.throughput import progress
from bench.driver import Drive, drive
from bench.process import resident_peak_bytes, wait_until_idle
from bench.server import Server, running_server
from bench.setting import LENGTH, Setting
from bench.summary import Summary, problems, single_server

OVERLOAD_FACTOR = 2.0
"""Ratio of the offered rate to the best rate measured just before."""
IN_FLIGHT = 512
"""Runs in flight at the best rate, and waiting polls in both kinds of drives."""


def overload(setting: Setting) -> Summary:
    """Alternates between a closed loop with enough runs for the best rate and an open loop at twice that rate.

    The best rate is measured before and after each overload, so that a change of the machine or a growing store is not
    taken for an effect of the overload.
    """
    offered: list[Drive] = []
    data, log = setting.out / "overload-data", setting.out / "overload-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server:
        best = [_drive(server, setting, "chain", {"in-flight": IN_FLIGHT})]
        for number in range(1, setting.effort.rounds + 1):
            rate = max(best[-1]["wf_per_s"] * OVERLOAD_FACTOR, 1.0)
            offered.append(_drive(server, setting, "latency", {"rate": rate}))
            best.append(_drive(server, setting, "chain", {"in-flight": IN_FLIGHT}))
            progress(
                f"round {number}/{setting.effort.rounds}  {best[-2]['tasks_per_s']:,.0f} tasks/s at best, "
                f"{offered[-1]['tasks_per_s']:,.0f} with {rate:,.0f} runs/s offered, "
                f"{best[-1]['tasks_per_s']:,.0f} at best again"
            )
        peak = resident_peak_bytes(server.process_id)
    calls = [refused_and_all(one) for one in offered]
    ratios = [
        round(over["tasks_per_s"] / max(statistics.mean((before["tasks_per_s"], after["tasks_per_s"])), 1.0), 4)
        for before, over, after in zip(best, offered, best[1:], strict=False)
    ]
    return single_server(setting.shards).as_keys() | {
        "kept": statistics.median(ratios),
        "rounds_kept": ratios,
        "best_tasks_per_s": statistics.median(one["tasks_per_s"] for one in best),
        "tasks_per_s": statistics.median(one["tasks_per_s"] for one in offered),
        "offered_runs_per_s": statistics.median(one["rate_per_s"] for one in offered),
        "refused_share": round(sum(refused for refused, _ in calls) / max(sum(total for _, total in calls), 1), 4),
        "p50_ms": statistics.median(one["schedule_ms"]["p50"] or 0 for one in offered),
        "p99_ms": statistics.median(one["schedule_ms"]["p99"] or 0 for one in offered),
        "report_p99_ms": statistics.median(one["report_ms"]["p99"] or 0 for one in offered),
        "best_server_cpu_us_per_task": statistics.median(one["server_cpu_us_per_task"] or 0 for one in best),
        "server_cpu_us_per_task": statistics.median(one["server_cpu_us_per_task"] or 0 for one in offered),
        "peak_memory_bytes": peak,
        "errors": sum(sum(one["errors"].values()) for one in best + offered),
        "problems": [problem for one in best + offered for problem in problems(one)],
    }


def _drive(server: Server, setting: Setting, subcommand: str, options: dict[str, object]) -> Drive:
    wait_until_idle(server.process_id)
    shared: dict[str, object] = {
        "server": server.address,
        "server-pid": server.process_id,
        "length": LENGTH,
        "polls": IN_FLIGHT,
        "seconds": setting.effort.window_s,
        "warmup": setting.effort.warmup_s,
    }
    return drive(subcommand, shared | options, setting.driver)


def refused_and_all(one: Drive) -> tuple[int, int]:
    """Returns the number of starts that were refused temporarily, and the number of all starts."""
    refused: int = one["refused"].get("RunWf", 0)
    return refused, refused + one["total"]["runs_started"]
