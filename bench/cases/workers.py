"""Runs the cases of one Python process: a worker with a full queue, or a client that submits jobs.

`worker_cpu_us_per_task` and `client_cpu_us_per_job` are the processor time of that process.
"""

import json
import subprocess
import sys
from pathlib import Path

from bench.contract import Contract, task
from bench.driver import ROOT, drive
from bench.process import wait_until_idle
from bench.server import BenchError, running_server
from bench.setting import LENGTH, Setting
from bench.summary import Summary, single_server

TASK_DEF = "bench-worker"
WORKER = ROOT / "bench" / "python_worker.py"
CLIENT = ROOT / "bench" / "python_client.py"
TIMEOUT_S = 120.0


def published(setting: Setting) -> Summary:
    """Measures the published client, from a virtual environment of its own."""
    if not setting.wire_python.exists():
        raise BenchError(f"{setting.wire_python} is missing: run `make .venv-wire/stamp` first")
    return _measure(setting.wire_python, setting)


def own(setting: Setting) -> Summary:
    """Measures the SDK of this revision, or that of the other build if `lh` is given."""
    return _measure(_own_python(setting), setting)


def client(mode: str, setting: Setting) -> Summary:
    """Measures a mode of `python_client.py` on an empty server, with the same SDK as `own`."""
    data, log = setting.out / "client-data", setting.out / "client-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server:
        figures = _figures_of([str(_own_python(setting)), str(CLIENT), mode, f"--server={server.address}"], setting)
    return figures | single_server(setting.shards).as_keys() | {"errors": 0, "problems": []}


def _own_python(setting: Setting) -> Path:
    return setting.lh.with_name("python") if setting.lh else Path(sys.executable)


def _figures_of(command: list[str], setting: Setting) -> Summary:
    """Runs a program for warm-up and window; returns the JSON object in its last line."""
    command = [*command, f"--seconds={setting.effort.window_s}", f"--warmup={setting.effort.warmup_s}"]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_S, check=False)
    if done.returncode != 0:
        raise BenchError(f"{' '.join(command)} ended with {done.returncode}")
    return dict(json.loads(done.stdout.splitlines()[-1]))


def _measure(python: Path, setting: Setting) -> Summary:
    """Starts runs of 10 tasks, whose first tasks fill the queue, then runs one worker process."""
    data, log = setting.out / "worker-data", setting.out / "worker-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server, Contract(server.address) as contract:
        contract.put_task_def(TASK_DEF)
        contract.put_wf_spec(TASK_DEF, [task(TASK_DEF) for _ in range(LENGTH)])
        options: dict[str, object] = {"server": server.address, "wf-spec": TASK_DEF, "variable": "input"}
        started = drive("start", options | {"count": setting.sizes.worker_runs}, setting.driver)
        wait_until_idle(server.process_id)
        command = [str(python), str(WORKER), f"--server={server.address}", f"--task-def={TASK_DEF}"]
        worker = _figures_of([*command, f"--server-pid={server.process_id}"], setting)
    problems = [] if started["sound"] else [f"only {started['started']} runs could be started"]
    if worker["tasks"] == 0:
        problems.append("the worker got no task")
    whole = worker["tasks_per_s"] * (setting.effort.window_s + setting.effort.warmup_s)
    if whole >= 0.95 * setting.sizes.worker_runs * LENGTH and worker["tasks"]:
        problems.append("the queue may have run dry: take more with --worker-runs")
    return (
        worker
        | single_server(setting.shards).as_keys()
        | {
            "length": LENGTH,
            "worker_runs": setting.sizes.worker_runs,
            "errors": sum(started["errors"].values()),
            "problems": problems,
        }
    )
