"""Runs the case `dashboard`: response times of its pages with many runs, and the cost of twenty open tabs.

* `now_ms`, `runs_ms` and others: the median of 9 responses that are not shared with other tabs.
* `ratio_to_none`: tasks per second with the tabs ÷ `none_tasks_per_s`, without them.
"""

import json
import re
import statistics
import threading
import time
import urllib.error
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType

from bench.cases.throughput import drive_case, progress
from bench.contract import INPUT, Contract, sleep
from bench.driver import Drive, drive
from bench.process import wait_until_idle
from bench.server import BenchError, Server, running_server
from bench.setting import Setting
from bench.summary import Summary, ratio, single_server, summarize
from littlehorse.workflow import Workflow, WorkflowThread

COMPLETED, FAILED, WAITING = "bench-completed", "bench-failed", "bench-waiting"
SHARES = {COMPLETED: 0.80, FAILED: 0.05, WAITING: 0.05}
OTHERS_SHARE = 0.10
"""Share of the runs that is spread over the other workflows, of which every tenth fails."""
REASON = "out-of-stock"
WAIT_S = 1_000_000
ITEM, SAME = "item", "tea"
"""Value that all failed runs share. The bench's own input differs from run to run."""
TABS = 20
REQUESTS = 9
"""Requests per page, of which the median counts. Each has a URL of its own, so that no cached response is used."""
PAGES = {
    "now": "now?",
    "runs": "runs?folded=1&",
    "runs_of_range": f"runs?folded=1&since=1&until={1 << 42}&",
    "runs_of_status": "runs?status=EXCEPTION&",
    "runs_of_workflow": f"runs?workflow={WAITING}&status=RUNNING&",
    "runs_of_value": f"runs?workflow={COMPLETED}&var.{INPUT}=none&",
    "runs_of_many": f"runs?workflow={FAILED}&var.{ITEM}={SAME}&",
    "runs_at_step": f"runs?workflow={FAILED}&status=EXCEPTION&step={REASON}&",
    "runs_at_no_step": f"runs?workflow={FAILED}&status=EXCEPTION&step=none&",
    "runs_of_error": "runs?status=EXCEPTION&error=is+left&",
    "runs_of_no_error": "runs?status=EXCEPTION&error=none&",
    "repair_plan": f"repair-plan?workflow={FAILED}&status=EXCEPTION&",
    "steps": f"steps?name={COMPLETED}&version=0.0&",
    "workflows": "workflows?",
    "definitions": "definitions?",
    "history": "history?",
    "suggestions": "suggestions?text=bench&",
    "numbers": "numbers?",
    "tasks": "tasks?",
    "events": "events?",
    "inbox": "inbox?user=ada&",
}
OPEN = [("now", 10.0), ("runs?folded=1", 10.0), ("runs?status=EXCEPTION", 10.0), ("tasks", 5.0)]
"""Pages in the open tabs, with their refresh intervals in seconds."""
TIMEOUT_S = 60.0


def dashboard(setting: Setting) -> Summary:
    """Measures the pages of a server with many stored runs; then `chain10` with and without tabs, alternately."""
    runs, out = setting.sizes.dashboard_runs, setting.out
    log = out / "dashboard-server.log"
    flags = ["--dashboard", "127.0.0.1:0"]
    with running_server(out / "dashboard-data", setting.shards, log, setting.lh, flags=flags) as server:
        problems = _fill(server, runs, setting)
        url = dashboard_url(log)
        times = {name: _page_ms(url, address) for name, address in PAGES.items()}
        progress(f"dashboard: {runs:,} runs: " + ", ".join(f"{name} {ms:.0f} ms" for name, ms in times.items()))
        drives: dict[bool, list[Drive]] = {False: [], True: []}
        for number in range(1, setting.effort.rounds + 1):
            # Each side starts every other round.
            for has_tabs in (False, True) if number % 2 else (True, False):
                with Tabs(url, TABS if has_tabs else 0) as tabs:
                    drives[has_tabs].append(drive_case("chain10", setting, server))
                problems += tabs.problems
                speed = drives[has_tabs][-1]["tasks_per_s"]
                progress(f"round {number}/{setting.effort.rounds}  {len(tabs.threads):>2} tabs {speed:>10,.0f} tasks/s")
    summary = summarize(drives[True], single_server(setting.shards))
    summary["problems"] += summarize(drives[False], single_server(setting.shards))["problems"] + problems
    return summary | {
        "runs": runs,
        "workflows": setting.sizes.dashboard_workflows,
        "tabs": TABS,
        "ratio_to_none": ratio(drives[True], drives[False]),
        "none_tasks_per_s": statistics.median(one["tasks_per_s"] for one in drives[False]),
        **{f"{name}_ms": round(ms, 1) for name, ms in times.items()},
    }


def _fill(server: Server, runs: int, setting: Setting) -> list[str]:
    others = [f"bench-other-{number}" for number in range(setting.sizes.dashboard_workflows - len(SHARES))]
    with Contract(server.address) as contract:
        for number, name in enumerate(others):
            if number % 10:
                contract.put_wf_spec(name, [])
            else:
                contract.put_workflow(Workflow(name, _fail))
        contract.put_wf_spec(COMPLETED, [])
        contract.put_wf_spec(WAITING, [sleep(WAIT_S)])
        contract.put_workflow(Workflow(FAILED, _fail))
    problems = []
    for name, share in (SHARES | {name: OTHERS_SHARE / len(others) for name in others}).items():
        options: dict[str, object] = {"server": server.address, "wf-spec": name, "variable": INPUT, "in-flight": 256}
        started = drive("start", options | {"count": round(runs * share)}, setting.driver)
        problems += [] if started["sound"] else [f"only {started['started']} runs of {name} could be started"]
    wait_until_idle(server.process_id)
    return problems


def _fail(thread: WorkflowThread) -> None:
    thread.declare_str(INPUT).searchable()
    thread.declare_str(ITEM, SAME).searchable()
    thread.fail(REASON, "nothing is left")


def dashboard_url(log: Path) -> str:
    """Returns the dashboard's address from the server's log."""
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        match = re.search(r"The dashboard is at (http://\S+)", log.read_text(encoding="utf-8", errors="replace"))
        if match:
            return match[1]
        time.sleep(0.1)
    raise BenchError(f"{log} does not say where the dashboard is")


def _page_ms(url: str, address: str) -> float:
    times = []
    for number in range(REQUESTS):
        start = time.perf_counter()
        json.loads(_get(f"{url}api/view/{address}look={number}")[0])
        times.append((time.perf_counter() - start) * 1000)
    return statistics.median(times)


def _get(address: str, tag: str = "") -> tuple[bytes, str]:
    """Returns the response and its ETag. The response is empty if the given tag is still valid."""
    request = urllib.request.Request(address, headers={"If-None-Match": tag} if tag else {})
    try:
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as reply:
            return reply.read(), reply.headers["ETag"] or ""
    except urllib.error.HTTPError as error:
        if error.code != 304:
            raise BenchError(f"{address}: {error.code} {error.read()[:200]!r}") from error
        return b"", tag


@dataclass
class _Page:
    address: str
    seconds: float
    tag: str = ""

    @property
    def phase(self) -> float:
        """Offset in seconds that spreads the refreshes of different pages."""
        return 3.701 * len(self.address)


class Tabs:
    """Open tabs, each with a page that refreshes itself as a browser does."""

    def __init__(self, url: str, count: int) -> None:
        self._url = url
        self._closed = threading.Event()
        self._opened = threading.Semaphore(0)
        self.problems: list[str] = []
        pages = [_Page(*OPEN[number % len(OPEN)]) for number in range(count)]
        self.threads = [threading.Thread(target=self._refresh, args=(page,), daemon=True) for page in pages]

    def __enter__(self) -> "Tabs":
        for thread in self.threads:
            thread.start()
        for _ in self.threads:
            self._opened.acquire(timeout=TIMEOUT_S)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._closed.set()
        for thread in self.threads:
            thread.join()

    def _refresh(self, page: _Page) -> None:
        while not self._closed.is_set():
            try:
                _, page.tag = _get(f"{self._url}api/view/{page.address}", page.tag)
            except (BenchError, OSError) as error:
                self.problems.append(str(error))
                return
            finally:
                self._opened.release()
            # Tabs with the same page refresh at the same moment, like those of `web/src/server.ts`.
            self._closed.wait(page.seconds - (time.time() + page.phase) % page.seconds)
