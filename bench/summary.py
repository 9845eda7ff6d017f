"""Summarizes drives into cases: medians over rounds, and ratios of values that were measured alternately.

Every case has these keys. Unless stated otherwise, a ratio is the median of the ratios within each round or pair.

* `fsync`: true if every response followed the fsync of its data; false for `transport`, which has no disk.
* `shards`, `replication_factor`: the server's settings; 0 for `transport`.
* `errors`: calls that failed, over all rounds, apart from temporary refusals.
* `problems`: sentences that explain why the figures are invalid; empty if they are valid.

Cases of the load driver also have these:

* `tasks_per_s`, `wf_per_s`: reports acknowledged, and runs finished, within the window; `rounds_tasks_per_s`: each
  round.
* `server_cpu_us_per_task`, `driver_cpu_us_per_task`: user and system time in the window per report; null without /proc.
* `p50_ms`, `p95_ms`, `p99_ms`: by nearest rank. With runs in flight, the round trip of ReportTask, including the next
  task; at a fixed rate, from RunWf sent to task received.
* `length`, `in_flight`, `rate_per_s`, `payload_bytes`, `connections`, `polls`: the load; null where it does not apply.
* `refused`: calls refused temporarily (RESOURCE_EXHAUSTED with RetryInfo), over all rounds. The driver retries them.
"""

import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, TypeAlias

from bench.driver import Drive

Summary: TypeAlias = dict[str, Any]

MEDIANS = (
    "tasks_per_s",
    "wf_per_s",
    "server_cpu_us_per_task",
    "driver_cpu_us_per_task",
    "p50_ms",
    "p95_ms",
    "p99_ms",
)
SAME_IN_ALL_ROUNDS = ("length", "in_flight", "rate_per_s", "payload_bytes", "connections", "polls")


@dataclass(frozen=True)
class Durability:
    """The durability behind the responses of a case."""

    fsync: bool
    shards: int
    replication_factor: int

    def as_keys(self) -> Summary:
        """Returns it under the keys that every case has."""
        return {"fsync": self.fsync, "shards": self.shards, "replication_factor": self.replication_factor}


NO_ENGINE = Durability(fsync=False, shards=0, replication_factor=0)
"""The transport case stores nothing."""


def single_server(shards: int) -> Durability:
    """Returns the durability of one server. It acknowledges nothing before its fsync; no setting changes that."""
    return Durability(fsync=True, shards=shards, replication_factor=1)


def summarize(rounds: Sequence[Drive], durability: Durability) -> Summary:
    """Summarizes the rounds of a case.

    Args:
        rounds: at least one drive.
        durability: that of the measured server.

    Returns:
        The keys listed above. A figure that no round has is `None`.
    """
    summary: Summary = {key: _median([round_[key] for round_ in rounds]) for key in MEDIANS}
    summary |= {key: rounds[0][key] for key in SAME_IN_ALL_ROUNDS}
    summary |= durability.as_keys() | {
        "rounds_tasks_per_s": [round_["tasks_per_s"] for round_ in rounds],
        "refused": sum(sum(round_["refused"].values()) for round_ in rounds),
        "errors": sum(sum(round_["errors"].values()) for round_ in rounds),
        "problems": [problem for round_ in rounds for problem in problems(round_)],
    }
    return summary


def ratio(case: Sequence[Drive], base: Sequence[Drive]) -> float | None:
    """Returns the median over rounds of `case` ÷ `base` in tasks per second. Both are measured within the same minute.

    Returns `None` if a round of the base has no tasks.
    """
    pairs = list(zip(case, base, strict=True))
    if any(not under["tasks_per_s"] for _, under in pairs):
        return None
    quotients: list[float] = [over["tasks_per_s"] / under["tasks_per_s"] for over, under in pairs]
    return round(statistics.median(quotients), 4)


def cpu_ratio(case: Sequence[Drive], base: Sequence[Drive]) -> float:
    """Returns the median over rounds of `case` ÷ `base` in the server's processor time per task."""
    key = "server_cpu_us_per_task"
    quotients: list[float] = [over[key] / under[key] for over, under in zip(case, base, strict=True)]
    return round(statistics.median(quotients), 4)


def problems(drive: Drive) -> list[str]:
    """Returns the reasons why a drive's figures are invalid, as messages."""
    total = drive["total"]
    messages = []
    if total["runs_unfinished"]:
        messages.append(f"{total['runs_unfinished']} runs did not finish")
    if total["misdelivered"]:
        messages.append(f"{total['misdelivered']} tasks were delivered twice or out of order")
    if drive["verified"]["wrong"]:
        messages.append(f"wrong when read back: {'; '.join(drive['verified']['wrong'][:3])}")
    if total["runs_finished"] == 0:
        messages.append("no run finished")
    if drive["errors"]:
        messages.append("failed calls: " + ", ".join(f"{count} x {name}" for name, count in drive["errors"].items()))
    if not drive["sound"] and not messages:
        messages.append("the driver reported an error")
    return messages


def _median(values: Sequence[float | None]) -> float | None:
    present = [value for value in values if value is not None]
    return round(statistics.median(present), 3) if present else None
