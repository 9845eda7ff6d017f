"""Measures how soon the page of a run with 100,000 steps opens: `python -m tests.web.dashboard.long_run FOLDER`.

The first call executes the run, which takes a minute or more. Later calls find it in the data directory in FOLDER.
"""

from __future__ import annotations

import argparse
import statistics
import time
from pathlib import Path
from typing import Any

import grpc

from bench.process import cpu_seconds
from littlehorse import create_task_def, create_workflow_spec
from littlehorse._web.in_process import serve
from littlehorse.model import COMPLETED, WfRunId
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import client_of
from tests.web.dashboard.gallery import count

# A round of the loop and a thread have three steps each: the task, and the nodes before and after it.
STEPS_PER_TASK = 3
ROUNDS = 5
TIMEOUT_MS = 300_000


def one_loop(thread: WorkflowThread) -> None:
    """Has all steps in one thread."""
    tasks, number = thread.declare_int("tasks"), thread.declare_int("number", 0)
    thread.do_while(number.is_less_than(tasks), lambda body: number.assign(body.execute("count", number)))


def many_threads(thread: WorkflowThread) -> None:
    """Has a thread for each task."""
    items = thread.declare_json_arr("items")
    threads = thread.spawn_thread_for_each(items, lambda each: each.execute("count", 1) and None, "item")
    thread.wait_for_threads(threads)


SHAPES = {"loop": one_loop, "threads": many_threads}


def execute(client: Client, shape: str, steps: int) -> str:
    """Executes the run unless it exists; returns its id."""
    id, tasks = f"{shape}-{steps}", -(-steps // STEPS_PER_TASK)
    create_task_def(count, "count", client.config)
    create_workflow_spec(Workflow(shape, SHAPES[shape]), client.config)
    client.serve("count", count)
    try:
        client.start(shape, id=id, **({"tasks": tasks} if shape == "loop" else {"items": [0] * tasks}))
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.ALREADY_EXISTS:
            raise
    while not (run := client.stub.GetWfRun(WfRunId(id=id))).HasField("end_time"):
        time.sleep(2)
    assert run.status == COMPLETED, run.thread_runs[0].error_message
    return id


def measure(browser: Any, server: ServerProcess, id: str, picture: Path) -> dict[str, tuple[float, float]]:
    """Opens the page with empty caches. Returns the elapsed time and the processor time of dashboard and server."""
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None, "no port for the dashboard"
    page = browser.new_page(viewport={"width": 1280, "height": 800})
    page.set_default_timeout(TIMEOUT_MS)
    page.goto(f"{dashboard.url}#/runs")
    page.get_by_role("table").wait_for()

    def clocks() -> tuple[float, float]:
        return time.perf_counter(), time.process_time() + (cpu_seconds(server.process.pid) or 0.0)

    def since(start: tuple[float, float]) -> tuple[float, float]:
        now = clocks()
        return now[0] - start[0], now[1] - start[1]

    start = clocks()
    page.goto(f"{dashboard.url}#/run?id={id}")
    page.get_by_role("treeitem").first.wait_for()
    times = {"the tree opens": since(start)}
    page.locator(".calls-note", has_text="slowest").wait_for()
    times["it has all steps"] = since(start)
    page.screenshot(path=picture)
    start = clocks()
    page.locator(".call.gap").first.click()
    page.get_by_role("treeitem").nth(100).wait_for()
    times["100 more rows"] = since(start)
    page.close()
    dashboard.close()
    return times


def main() -> None:
    """Prints the medians of several rounds, and leaves a picture of the page in the folder."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, metavar="FOLDER")
    parser.add_argument("--steps", type=int, default=100_000)
    parser.add_argument("--shape", choices=SHAPES, default="loop")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    arguments = parser.parse_args()
    arguments.folder.mkdir(parents=True, exist_ok=True)
    server, loop_thread = ServerProcess(arguments.folder / "data", "--shards", "1"), EventLoopThread()
    server.start()
    try:
        with client_of(server.address, loop_thread) as client:
            id = execute(client, arguments.shape, arguments.steps)
        with chromium() as browser:
            rounds = [measure(browser, server, id, arguments.folder / f"{id}.png") for _ in range(arguments.rounds)]
    finally:
        server.terminate()
        loop_thread.close()
    for name in rounds[0]:
        elapsed, processor = (statistics.median(times[name][index] for times in rounds) for index in (0, 1))
        print(f"{name:<20}{elapsed:6.2f} s, with {processor:.2f} s of processor time in dashboard and server")


if __name__ == "__main__":
    main()
