"""Counts the instructions of a real server's engine thread under the load of `chain10`."""

from collections.abc import Mapping

from bench.cost import callgrind
from bench.cost.builds import SERVER_FLAGS, Build
from bench.driver import drive
from bench.peers.servers import run
from bench.server import BenchError, running_server
from bench.summary import problems

WARMUP_TASKS = 1_000
COUNTED_TASKS = 5_000
TIMEOUT_SECONDS = 1_800
"""The limit for the start, the load and each task. A server under callgrind is some 50 times slower than usual."""


def instructions_per_task(name: str, driver_options: Mapping[str, object], build: Build) -> float:
    """Returns the count, and leaves the profile of the engine thread under this name."""
    profile = build.folder / f"{name}.callgrind"
    pipes = f"--vgdb-prefix={build.folder / 'vgdb'}"
    launcher = callgrind.launcher(profile, pipes, "--separate-threads=yes", "--fair-sched=yes")
    with running_server(
        build.folder / f"{name}.data",
        1,
        build.folder / "server.log",
        build.lh,
        launcher=[*launcher, str(build.lh.with_name("python"))],
        flags=SERVER_FLAGS,
        environment={"LD_PRELOAD": str(callgrind.compile_library("engine_clock", build.folder))},
        ready_timeout_s=TIMEOUT_SECONDS,
        ends_by_kill=True,
    ) as server:
        control = ["vgdb", pipes, f"--pid={server.process_id}", "--max-invoke-ms=0"]
        options = {"server": server.address, **driver_options}
        _execute_tasks(WARMUP_TASKS, options, build)
        run([*control, "instrumentation", "on"])
        tasks = _execute_tasks(COUNTED_TASKS, options, build)
        run([*control, "dump"])
    # Callgrind does not record the names of threads, but the engine's thread is by far the busiest.
    busiest = max(build.folder.glob(f"{profile.name}.1-*"), key=callgrind.instructions_in)
    busiest.replace(profile)
    return callgrind.instructions_in(profile) / tasks


def _execute_tasks(count: int, options: Mapping[str, object], build: Build) -> int:
    """Returns the number of executed tasks, which exceeds `count` because the runs in flight finish."""
    timeouts = dict.fromkeys(("seconds", "drain", "task-timeout"), TIMEOUT_SECONDS)
    result = drive("chain", {"tasks": count, "warmup": 0, "verify": 0, **timeouts, **options}, build.driver)
    if found := problems(result):
        raise BenchError("; ".join(found))
    if result["refused"]:
        raise BenchError(f"the server has refused calls, which distorts the count: {result['refused']}")
    return int(result["total"]["tasks_reported"])
