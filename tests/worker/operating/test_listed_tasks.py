"""The options of a task apply under each of its names, and `lh work` notices and leaves what is stuck."""

from __future__ import annotations

import signal
import subprocess
from pathlib import Path

import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.exceptions import RetryAfter
from littlehorse.model import GetLatestWfSpecRequest
from littlehorse.worker.calling.retry_advice import advice_for
from tests.support.driver import LH, eventually
from tests.worker.operating.test_work_command import Work, lh_work, result, write
from tests.worker.runs import SECONDS

RENAMED = """
from littlehorse.durable import Limit, task
from littlehorse.workflow import Workflow

@task(retries=2, timeout=600)
async def refund_in_currency() -> None: ...

@task(retries=3)
async def ship_parcel() -> None: ...

TASKS = {"refund-2": refund_in_currency}

def steps(thread):
    thread.execute("refund-2")
    thread.execute("ship-parcel")

by_name = Workflow("by-name", steps)
"""


def deploy(folder: Path, text: str) -> str:
    write(folder, {"jobs.py": text})
    done = subprocess.run([LH, "deploy", "jobs.py"], cwd=folder, capture_output=True, text=True, timeout=SECONDS)
    return done.stderr if done.returncode else ""


def retries_in(workflow: str) -> list[int]:
    spec = LHConfig().stub().GetLatestWfSpec(GetLatestWfSpecRequest(name=workflow))
    nodes = [node for thread in spec.thread_specs.values() for node in thread.nodes.values()]
    return sorted(node.task.retries for node in nodes if node.HasField("task"))


@pytest.mark.usefixtures("lh_server")
def test_options_apply_under_a_key_and_to_calls_by_name(tmp_path: Path) -> None:
    """09/E-1611."""
    assert deploy(tmp_path, RENAMED) == ""
    assert retries_in("by-name") == [2, 3]
    with Client() as client:
        client.run_task("refund-2")
    assert max(retries_in("task-refund-2")) == 2


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
def test_a_limit_is_not_lost_and_tasks_may_be_a_list(tmp_path: Path) -> None:
    """09/E-1611."""
    limited = RENAMED.replace("timeout=600", "limits=Limit('one', running=1)")
    assert 'write @task(name="refund-2")' in deploy(tmp_path, limited)
    assert deploy(tmp_path, RENAMED.partition("TASKS")[0] + "TASKS = [ship_parcel]") == ""


def test_a_delay_in_a_group_counts() -> None:
    """04/E-1631: the longest one."""
    assert advice_for(ExceptionGroup("", [RetryAfter(1), RetryAfter(2), OSError()])) == advice_for(RetryAfter(2))


STUCK = """
import asyncio, contextlib, time
from concurrent.futures import ThreadPoolExecutor
import littlehorse.worker
from littlehorse.durable import CONTEXT, task
from littlehorse.worker import WorkerContext

littlehorse.worker.STUCK_FUNCTION_SECONDS = 0.5

@task(timeout=1)
async def hangs() -> None:
    await asyncio.to_thread(time.sleep, 300)

@task(timeout=1)
def own_pool() -> None:
    ThreadPoolExecutor(1).submit(time.sleep, 300).result()

@task(timeout=1)
async def polls() -> None:
    for _ in range(300):
        with contextlib.suppress(BaseException):
            await asyncio.sleep(1)

@task
async def problems(context: WorkerContext = CONTEXT) -> list[str]:
    return list(context.resources.problems())

TASK_LIFESPAN = contextlib.nullcontext
"""


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
def test_stuck_code_is_a_problem_and_does_not_block_the_exit(tmp_path: Path) -> None:
    """09/E-1603."""
    write(tmp_path, {"jobs.py": STUCK})
    with lh_work(tmp_path, "jobs.py", "--drain=0") as work, Client() as client:
        for name in ("hangs", "own-pool", "polls"):
            client.run_task(name)
        eventually(lambda: "hangs" in str(result("problems")), "the thread is noticed", SECONDS)
        work.process.send_signal(signal.SIGTERM)
        assert work.process.wait(SECONDS) == 0


WAITING = """
import asyncio, contextlib

def nothing() -> None: ...

TASKS = [nothing]

@contextlib.asynccontextmanager
async def TASK_LIFESPAN(workers):
    with contextlib.suppress(RuntimeError):
        await workers.ready()
    print("waiting", flush=True)
    yield await asyncio.sleep(300)
"""


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
def test_a_signal_cancels_a_lifespan_that_starts(tmp_path: Path) -> None:
    """09/E-1606: and `ready` does not wait for itself there."""
    write(tmp_path, {"jobs.py": WAITING})
    with (tmp_path / "output").open("w") as log:
        process = subprocess.Popen([LH, "work", "jobs.py"], cwd=tmp_path, stdout=log, stderr=log)
    try:
        Work(process, tmp_path / "output").wait_for("waiting")
        process.terminate()
        assert process.wait(SECONDS) == 0
    finally:
        process.kill()
        process.wait()
