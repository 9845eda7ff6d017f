"""Lists the meters by name. Each measures one cost on all builds."""

import shutil
import statistics
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from bench.cases.throughput import IN_SESSION
from bench.cost import callgrind, live_server, paired_time
from bench.cost.builds import Build
from bench.cost.probes.process import SWITCH_VARIABLE
from bench.cost.probes.workloads import CLIENT_RUNS, WORKLOADS
from bench.peers.programs.load import LENGTH
from bench.peers.servers import run
from bench.server import BenchError

MACHINE_FUNCTIONS = ("doctor::replay::replay", "::continue_flush")
"""The functions that apply a log's commands, and that encode the changed records for the store."""


@dataclass(frozen=True)
class Reading:
    """The result of a meter."""

    values: Sequence[float]
    """The cost on this build, followed by the cost on the other build if there is one."""
    ratio: float | None
    """This build ÷ the other build."""

    @classmethod
    def from_rounds(cls, ours: Sequence[float], theirs: Sequence[float] = ()) -> "Reading":
        """Returns the median of each build, and the median of the ratios within each round."""
        if min([*ours, *theirs]) <= 0:
            raise BenchError("nothing was counted")
        if not theirs:
            return cls([statistics.median(ours)], None)
        ratio = statistics.median(this / other for this, other in zip(ours, theirs, strict=True))
        return cls([statistics.median(ours), statistics.median(theirs)], ratio)


@dataclass(frozen=True)
class Meter:
    """A way to measure a cost."""

    unit: str
    measure: Callable[[Sequence[Build]], Reading]
    is_limited: bool = True
    """Whether it repeats precisely enough for `--limit`."""
    is_default: bool = True


def _on_each(count: Callable[[Build], float]) -> Callable[[Sequence[Build]], Reading]:
    return lambda builds: Reading.from_rounds(*([count(build)] for build in builds))


def _count(
    name: str, command: Sequence[str], build: Build, variables: Mapping[str, str] = {}, functions: Sequence[str] = ()
) -> int:
    """Returns the instructions in a probe's `counting` block. With `functions`, only their calls are counted."""
    profile = build.folder / f"{name}.callgrind"
    launcher = callgrind.launcher(profile, "--vgdb=no", *(f"--toggle-collect=*{function}" for function in functions))
    switch = callgrind.compile_library("switch", build.folder)
    run([*launcher, *command], {**variables, SWITCH_VARIABLE: str(switch)})
    return callgrind.instructions_in(profile, functions)


def _worker_per_run(workload: str, build: Build) -> float:
    command = build.probe("worker", "count", build.recording(workload))
    with build.serving_definitions(workload) as variables:
        return _count(f"worker_{workload}", command, build, variables) / WORKLOADS[workload].runs


def _worker_per_task(build: Build) -> float:
    return _worker_per_run("steps", build) / LENGTH


def _client_per_run(workload: str, build: Build) -> float:
    command = build.probe("client", build.recording(workload))
    with build.serving_definitions(workload) as variables:
        return _count(f"client_{workload}", command, build, variables) / CLIENT_RUNS


def _server_per_order(build: Build) -> float:
    command = build.probe("log", build.recorded_data("order"))
    orders = 2 * WORKLOADS["order"].runs  # the log includes the warm-up
    return _count("server_order", command, build, functions=MACHINE_FUNCTIONS) / orders


def _compacted_bytes_per_order(build: Build) -> float:
    store = build.folder / "large-store"
    output = run(build.probe("store", build.recorded_data("order"), store))
    shutil.rmtree(store)
    return float(output)


def _worker_microseconds(workload: str, builds: Sequence[Build]) -> Reading:
    total = Reading.from_rounds(*paired_time.seconds_by_round(workload, builds))
    return Reading([seconds * 1e6 / WORKLOADS[workload].runs for seconds in total.values], total.ratio)


PER_TASK = "instructions per task"
PER_RUN = "instructions per run"
TIME = "processor µs per run"

METERS = {
    "worker_task": Meter(PER_TASK, _on_each(_worker_per_task)),
    "worker_order": Meter(PER_RUN, _on_each(partial(_worker_per_run, "order"))),
    "worker_agent": Meter(PER_RUN, _on_each(partial(_worker_per_run, "agent")), is_default=False),
    "worker_batch": Meter(PER_RUN, _on_each(partial(_worker_per_run, "batch")), is_default=False),
    "client_task": Meter(PER_TASK, _on_each(partial(_client_per_run, "job"))),
    "client_order": Meter(PER_RUN, _on_each(partial(_client_per_run, "order"))),
    "server_task": Meter(PER_TASK, _on_each(partial(live_server.instructions_per_task, "server_task", {}))),
    "server_session": Meter(
        PER_TASK, _on_each(partial(live_server.instructions_per_task, "server_session", IN_SESSION)), is_default=False
    ),
    "server_order": Meter(PER_RUN, _on_each(_server_per_order)),
    "store_order": Meter("compacted bytes per run", _on_each(_compacted_bytes_per_order), is_limited=False),
    "time_order": Meter(TIME, partial(_worker_microseconds, "order"), is_limited=False),
    "time_agent": Meter(TIME, partial(_worker_microseconds, "agent"), is_limited=False, is_default=False),
    "time_batch": Meter(TIME, partial(_worker_microseconds, "batch"), is_limited=False, is_default=False),
}
