"""Runs the case `growth`: the cost of a step in long runs, and the cost of a task with many stored runs.

`by_steps` and `by_stored_runs` have the figures by size. `step_cost_ratio` and `stored_cost_ratio` are the processor
time at the last size ÷ at the first.
"""

import contextlib
from dataclasses import dataclass

from bench.cases.throughput import progress
from bench.contract import INPUT, Contract
from bench.driver import Drive, drive
from bench.process import cpu_seconds, wait_until_idle
from bench.server import Server, running_server
from bench.setting import LENGTH, Setting
from bench.summary import Summary, problems, single_server

STORED = "bench-stored"
STEPS_IN_WINDOW = 10_000
DURATION_MAX_S = 1_800
ROUNDS = 4
"""Number of rounds for each server with stored runs."""
REPORTED_KEYS = ("tasks_per_s", "server_cpu_us_per_task", "p50_ms", "p99_ms")


def growth(setting: Setting) -> Summary:
    """Measures both costs. Each has its figures by size, and the ratio of the last size's CPU time to the first."""
    problems_found: list[str] = []
    steps = _by_steps(setting, problems_found)
    stored = _by_stored_runs(setting, problems_found)
    return single_server(setting.shards).as_keys() | {
        "by_steps": steps,
        "by_stored_runs": stored,
        "step_cost_ratio": _ratio(steps),
        "stored_cost_ratio": _ratio(stored),
        "errors": len(problems_found),
        "problems": problems_found,
    }


def _by_steps(setting: Setting, problems_found: list[str]) -> dict[str, Summary]:
    steps: dict[str, Summary] = {}
    data, log = setting.out / "growth-data", setting.out / "growth-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server:
        for size in setting.sizes.growth_steps:
            done = _long_run(size, server, setting)
            progress(f"growth: {done['server_cpu_us_per_task']} µs per step behind {size:,} of a run")
            problems_found += [f"at {size} steps: {problem}" for problem in problems(done)]
            steps[str(size)] = {key: done[key] for key in REPORTED_KEYS}
    return steps


def _long_run(size: int, server: Server, setting: Setting) -> Drive:
    """Measures the steps of one run after it has made `size` steps. Short runs follow one another."""
    wait_until_idle(server.process_id)
    options: dict[str, object] = {
        "server": server.address, "server-pid": server.process_id, "loop": "true", "in-flight": 1, "verify": 1,
    }  # fmt: skip
    if size <= STEPS_IN_WINDOW:
        options |= {"length": size, "seconds": setting.effort.window_s, "warmup": setting.effort.warmup_s}
    else:
        options |= {"length": size + STEPS_IN_WINDOW + LENGTH, "warmup-tasks": size, "warmup": DURATION_MAX_S}
        options |= {"tasks": STEPS_IN_WINDOW, "seconds": DURATION_MAX_S}
    return drive("chain", options, setting.driver)


@dataclass
class StoredRunsServer:
    """A server with many stored runs, and the CPU time that it has used for tasks."""

    runs: int
    server: Server
    cpu_s: float = 0.0
    tasks: int = 0

    def drive_round(self, setting: Setting) -> list[str]:
        """Drives the server until it is idle again, so that later compactions count as well. Returns problems."""
        before = cpu_seconds(self.server.process_id) or 0.0
        options: dict[str, object] = {
            "server": self.server.address, "length": LENGTH, "in-flight": 64,
            "seconds": setting.effort.window_s, "warmup": setting.effort.warmup_s,
        }  # fmt: skip
        done = drive("chain", options, setting.driver)
        wait_until_idle(self.server.process_id)
        self.cpu_s += (cpu_seconds(self.server.process_id) or 0.0) - before
        self.tasks += done["total"]["tasks_reported"]
        return [f"with {self.runs} runs stored: {problem}" for problem in problems(done)]

    def summary(self) -> Summary:
        """Returns the figures."""
        cost = round(self.cpu_s * 1e6 / self.tasks, 2) if self.cpu_s and self.tasks else None
        progress(f"growth: {cost} µs per task with {self.runs:,} runs stored")
        return {"server_cpu_us_per_task": cost, "tasks": self.tasks}


def _by_stored_runs(setting: Setting, problems_found: list[str]) -> dict[str, Summary]:
    """Measures one server for each size, alternately, so that a slow minute of the machine affects all of them."""
    with contextlib.ExitStack() as running:
        servers = []
        for size in setting.sizes.stored_runs:
            data, log = setting.out / f"growth-{size}-data", setting.out / f"growth-{size}-server.log"
            server = running.enter_context(running_server(data, setting.shards, log, setting.lh))
            problems_found += _fill(server, size, setting)
            # The first round pays for newly allocated memory, so its figures are dropped.
            problems_found += StoredRunsServer(size, server).drive_round(setting)
            servers.append(StoredRunsServer(size, server))
        for round_number in range(ROUNDS):
            for stored in servers if round_number % 2 else reversed(servers):
                problems_found += stored.drive_round(setting)
        return {str(stored.runs): stored.summary() for stored in servers}


def _fill(server: Server, size: int, setting: Setting) -> list[str]:
    with Contract(server.address) as contract:
        contract.put_wf_spec(STORED, [])
    options: dict[str, object] = {"server": server.address, "wf-spec": STORED, "variable": INPUT}
    filled = drive("start", options | {"count": size, "in-flight": 256}, setting.driver)
    wait_until_idle(server.process_id)
    return [] if filled["sound"] else [f"only {filled['started']} runs could be stored"]


def _ratio(figures: dict[str, Summary]) -> float | None:
    costs = [figure["server_cpu_us_per_task"] for figure in figures.values()]
    return round(costs[-1] / costs[0], 3) if costs and costs[0] and costs[-1] else None
