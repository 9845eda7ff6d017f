"""Runs the case `web_process`: searches over gRPC while the web process is saturated, or killed again and again.

The other side of each ratio is the same load on the web process of a second server, which takes as much of the machine.

`worst_ratio` is the largest `p50_ratio` or `p99_ratio` of `saturated_` and `killed_`. Each is the search time with the
load on its own server ÷ on the other.
"""

import contextlib
import os
import re
import signal
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from bench.cases.dashboard import dashboard_url
from bench.contract import INPUT, Contract
from bench.driver import ROOT
from bench.percentile import percentile
from bench.server import BenchError, running_server
from bench.setting import Setting
from bench.summary import Summary, single_server
from littlehorse.model import RunWfRequest, SearchWfRunRequest, VariableValue

WF_SPEC = "bench-web"
RUNS = 100
PATHS = (f"api/download/runs?workflow={WF_SPEC}", "api/view/runs?look={}", "api/view/now?look={}", "")
"""Requests of the load. The number makes each view a new one, which no cache has."""
PAUSE_S = 0.01
KILL_INTERVAL_S = 2.0


def web_process(setting: Setting) -> Summary:
    """Measures the searches of one server while the load is on its own web process and on the other, alternately."""
    logs = [setting.out / f"web-{name}-server.log" for name in ("own", "other")]
    figures: Summary = {}
    with contextlib.ExitStack() as stack:
        own, _ = [stack.enter_context(_filled_server(setting, log)) for log in logs]
        for name, kills in (("saturated", False), ("killed", True)):
            times: dict[Path, list[float]] = {log: [] for log in logs}
            for number in range(setting.effort.rounds):
                for log in logs if number % 2 else reversed(logs):
                    with _load(log, kills=kills):
                        times[log] += _search_times_ms(own, setting.effort.window_s)
            medians = [statistics.median(times[log]) for log in logs]
            tails = [percentile(times[log], 99) or 0.0 for log in logs]
            figures |= {
                f"{name}_p50_ms": round(medians[0], 2),
                f"{name}_p99_ms": round(tails[0], 2),
                f"{name}_p50_ratio": round(medians[0] / medians[1], 2),
                f"{name}_p99_ratio": round(tails[0] / tails[1], 2),
            }
    worst = max(value for key, value in figures.items() if key.endswith("_ratio"))
    return figures | single_server(setting.shards).as_keys() | {"worst_ratio": worst, "errors": 0, "problems": []}


@contextlib.contextmanager
def _filled_server(setting: Setting, log: Path) -> Iterator[Contract]:
    data = log.with_name(f"{log.stem}-data")
    with running_server(data, setting.shards, log, setting.lh) as server, Contract(server.address) as contract:
        contract.put_wf_spec(WF_SPEC, [])
        for number in range(RUNS):
            contract.call(
                "RunWf", RunWfRequest(wf_spec_name=WF_SPEC, variables={INPUT: VariableValue(str=f"{number}")})
            )
        yield contract


def _search_times_ms(contract: Contract, seconds: float) -> list[float]:
    times: list[float] = []
    end = time.monotonic() + seconds
    while not times or time.monotonic() < end:
        start = time.perf_counter()
        found = contract.search(SearchWfRunRequest(wf_spec_name=WF_SPEC, limit=RUNS))
        times.append((time.perf_counter() - start) * 1000)
        if len(found.results) != RUNS:
            raise BenchError(f"a search found {len(found.results)} of {RUNS} runs")
        time.sleep(PAUSE_S)
    return times


@contextlib.contextmanager
def _load(log: Path, *, kills: bool) -> Iterator[None]:
    """Saturates the web process of a server while the block runs. With `kills`, it is killed at once and regularly."""
    command = [sys.executable, "-m", "bench.web.load", *(dashboard_url(log) + path for path in PATHS)]
    finished = threading.Event()

    def kill_regularly() -> None:
        while True:
            # Only a child whose end the server has not logged is still there.
            last = re.findall(r"The web process (\d+) (is starting|has ended)", log.read_text(encoding="utf-8"))[-1]
            if last[1] == "is starting":
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(last[0]), signal.SIGKILL)
            if finished.wait(KILL_INTERVAL_S):
                return

    killer = threading.Thread(target=kill_regularly)
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            if (line := process.stdout.readline().strip()) != "ready":
                raise BenchError(f"the load on the web process has not begun: {line}")
            if kills:
                killer.start()
            yield
        finally:
            finished.set()
            process.kill()
            if killer.is_alive():
                killer.join()
