"""Defines the settings of one invocation of the bench: programs, durations and amounts of data."""

import os
from dataclasses import dataclass, field, replace
from pathlib import Path

from bench.driver import ROOT, driver_path

OUT = ROOT / "bench" / "out"
LENGTH = 10
"""Tasks per run in the throughput cases."""


@dataclass(frozen=True)
class Effort:
    """Durations of the cases. Rounds alternate between cases, so that a slow minute of the machine affects all."""

    rounds: int
    window_s: float
    warmup_s: float
    latency_window_s: float


FULL = Effort(rounds=3, window_s=5.0, warmup_s=2.0, latency_window_s=20.0)
QUICK = Effort(rounds=1, window_s=1.0, warmup_s=0.5, latency_window_s=2.0)


@dataclass(frozen=True)
class Sizes:
    """Amounts of data of the cases. The published figures use the defaults."""

    dormant_runs: int = 100_000
    finished_runs: int = 100_000
    search_runs: int = 100_000
    listed_runs: int = 500_000
    searches: int = 500
    growth_steps: tuple[int, ...] = (10, 1_000, 100_000)
    stored_runs: tuple[int, ...] = (1_000, 100_000)
    recovery_tasks: int = 100_000
    apply_runs: int = 10_000
    worker_runs: int = 20_000
    tree_children: int = 10_000
    lives: int = 2_000
    waiting_callers: int = 10_000
    dashboard_runs: int = 200_000
    dashboard_workflows: int = 500
    value_bytes: int = 2_000_000
    reports: int = 200
    followers: int = 1_000
    ballast_mb: int = 0
    unit_size: int = 1_000
    cluster_servers: int = 16
    open_runs: int = 1_000_000
    stored_orders: int = 5_000


SMALL = Sizes(
    dormant_runs=200,
    finished_runs=200,
    search_runs=200,
    listed_runs=5000,
    searches=20,
    growth_steps=(10, 50),
    stored_runs=(50, 100),
    recovery_tasks=300,
    apply_runs=200,
    worker_runs=5_000,
    tree_children=50,
    lives=20,
    waiting_callers=50,
    dashboard_runs=400,
    dashboard_workflows=5,
    value_bytes=100_000,
    reports=5,
    followers=20,
    unit_size=100,
    cluster_servers=4,
    open_runs=50,
    stored_orders=50,
)
"""Amounts that only show that every case runs."""


@dataclass(frozen=True)
class Setting:
    """All settings of a case."""

    effort: Effort
    out: Path
    """Folder for data directories and logs of servers."""
    lh: Path | None = None
    """`lh` of another build; `None` = the one next to this Python."""
    driver: Path = field(default_factory=driver_path)
    machine: Path = field(default_factory=lambda: driver_path().parent / "examples" / "apply_cost")
    wire_python: Path = ROOT / ".venv-wire" / "bin" / "python"
    shards: int = field(default_factory=lambda: default_shards())
    sizes: Sizes = field(default_factory=Sizes)
    attacks: tuple[str, ...] = ()
    """Kinds of attacks that `abuse` runs; empty = all."""
    includes_dbos: bool = True
    """Whether workflows are compared with DBOS as well as with Restate."""

    def with_rounds(self, rounds: int) -> "Setting":
        """Returns this setting with another number of rounds."""
        return replace(self, effort=replace(self.effort, rounds=rounds))


def default_shards() -> int:
    """Returns half of the cores, as the server's default does. It is passed explicitly for the result file."""
    return max(1, (os.cpu_count() or 1) // 2)
