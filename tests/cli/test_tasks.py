"""`lh work` and `lh tasks start`: workers and single tasks, with a real server."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from textwrap import dedent

import pytest

from littlehorse import create_task_def
from littlehorse.config import LHConfig
from tests.cli.conftest import CannedServer, Result

pytest.importorskip("littlehorse._core", reason="the extension is not built")

Lh = Callable[[str], Result]

PROGRAM = """
    from littlehorse.workflow import Workflow


    async def charge_card(amount: float, note: str = "none") -> str:
        return f"{amount} {note}"


    def ship(item: str) -> None:
        if item == "anvil":
            raise ValueError("too heavy")


    TASKS = {"charge-card": charge_card}
    deliver = Workflow("deliver", lambda thread: thread.execute("ship", thread.declare_str("item").required()) and None)
"""


@pytest.fixture
def program(tmp_path: Path) -> Path:
    """A file with a task in TASKS, and another that a workflow uses."""
    path = tmp_path / "shop_of_tasks.py"
    path.write_text(dedent(PROGRAM))
    return path


def test_workers_of_a_file_execute_single_tasks(real_lh: Lh, program: Path) -> None:
    """One command works on all tasks of a file until SIGTERM, another starts them with typed inputs."""
    command = [sys.executable, "-m", "littlehorse._cli.main", "work", str(program), "--concurrency", "ship=1"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=os.environ) as workers:
        assert workers.stdout is not None
        assert "Working on charge-card, ship for the server" in workers.stdout.readline()
        paid = real_lh("tasks start charge-card --var amount=9.9 --var note=gift --id paid --wait")
        assert (paid.exit_code, "9.9 gift" in real_lh("runs describe paid").out) == (0, True), paid.err
        plain = real_lh(
            "tasks start charge-card --var amount=1.5 --id plain --retries 2 --timeout 10m --expires 1h --wait"
        )
        assert (plain.exit_code, "1.5 none" in real_lh("runs describe plain").out) == (0, True), plain.err
        (task,) = json.loads(real_lh("list task-runs plain -o json").out)["results"]
        assert (task["totalAttempts"], task["timeoutSeconds"]) == (3, 600)
        sent = real_lh("tasks start ship --var item=anvil --retries 1 --delay 1s --wait")
        assert (sent.exit_code, "too heavy" in sent.out) == (1, True)
        assert "paid" in real_lh("search wf-run task-charge-card --var amount=9.9").out
        workers.send_signal(signal.SIGTERM)
        assert "The workers have ended." in workers.stdout.read()
    assert workers.returncode == 0


def test_mistakes_name_the_cause(real_lh: Lh, program: Path, tmp_path: Path) -> None:
    """Before any worker or run starts."""
    assert "has no task pay; it has charge-card, ship" in real_lh(f"work {program} --only pay").err
    assert "'many' is not a number from 1" in real_lh(f"work {program} --concurrency many").err
    (tmp_path / "no_tasks.py").write_text("")
    assert "has no tasks: decorate the functions" in real_lh(f"work {tmp_path / 'no_tasks.py'}").err
    assert "There is no task" in real_lh("tasks start no-such-task").err
    assert "give more than 0" in real_lh("tasks start charge-card --timeout 0s").err
    assert "expires is 0 s" in real_lh("tasks start charge-card --expires 0s").err


def test_a_task_def_that_work_needs_is_not_deleted(real_lh: Lh) -> None:
    """A queued job, a delayed one and a schedule each prevent it, unless it is forced."""

    def refusal() -> str:
        result = real_lh("delete task-def needed")
        assert (result.exit_code, "--force" in result.err) == (1, True)
        return result.err

    async def needed() -> None: ...

    with LHConfig() as config:
        create_task_def(needed, "needed", config)
        real_lh("tasks start needed --id queued-job")
        assert "open tasks, in the runs: queued-job" in refusal()
        real_lh("delete wf-run queued-job")
        real_lh("tasks start needed --id delayed-job --delay 1h --retries 1")
        assert "open runs of task-needed: delayed-job" in refusal()
        real_lh("delete wf-run delayed-job")
        real_lh("schedule task-needed '0 0 1 1 *' --id yearly-job")
        assert "(schedules of task-needed: yearly-job)" in refusal()
        assert real_lh("delete task-def needed --force").exit_code == 0
        create_task_def(needed, "needed", config)
        real_lh("delete schedule yearly-job")
        assert real_lh("delete task-def needed").exit_code == 0


@pytest.mark.parametrize("delay", ["10", "5M", "-3s", "soon", "1h 5"])
def test_a_delay_needs_a_unit(canned: CannedServer, lh: Lh, delay: str) -> None:
    """A number alone could be seconds or minutes."""
    assert "is not a duration: write a unit" in lh(f"tasks start charge-card --delay='{delay}'").err
    assert canned.calls == []
