"""Under its supervisor, a plain `lh work` behaves like a single process, and its memory is bounded."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.client import Client
from tests.support.driver import LH, eventually
from tests.worker.operating.test_work_command import Work, lh_work, result, write
from tests.worker.outages import programs
from tests.worker.outages.sites import outlast
from tests.worker.outages.test_supervision import begun, program
from tests.worker.runs import SECONDS, children_of, has_ended, release

pytestmark = pytest.mark.usefixtures("lh_server")


@contextlib.contextmanager
def started(folder: Path, *command: str | Path, stdin: int | None = None) -> Iterator[Work]:
    """Runs a command without waiting until it is ready."""
    with (folder / "output").open("w") as log:
        process = subprocess.Popen(command, cwd=folder, stdin=stdin, stdout=log, stderr=log)
    try:
        yield Work(process, folder / "output")
    finally:
        process.kill()
        process.wait()


def test_the_first_process_of_a_container_stops_while_it_imports(tmp_path: Path) -> None:
    """09/E-4620: it also collects the programs that have lost their parents."""
    container = ("unshare", "--pid", "--fork", "--kill-child")
    if subprocess.run([*container, "true"], capture_output=True).returncode != 0:
        pytest.skip("only root can create a process namespace, and not in every container")
    write(
        tmp_path,
        {"app.py": "import os, time\nos.system('sleep 0.1 &')\nprint('importing', flush=True)\ntime.sleep(3600)"},
    )
    with started(tmp_path, *container, LH, "work", "app.py") as work:
        work.wait_for("importing")
        [first] = children_of(work.process.pid)
        eventually(lambda: len(children_of(first)) == 1, "only the worker process is left", SECONDS)
        os.kill(first, signal.SIGTERM)
        assert work.process.wait(SECONDS) == 128 + signal.SIGTERM


def test_the_program_keeps_its_signals_its_options_and_its_exit_code(tmp_path: Path) -> None:
    """09/E-4620, 04/E-2822: without heartbeats, only the supervisor can end the attempt."""
    app = """
        import os, signal, sys
        from littlehorse.durable import task

        for number in (signal.SIGHUP, signal.SIGUSR1):
            signal.signal(number, lambda received, _: print("got", signal.Signals(received).name, flush=True))

        @task(timeout=3600)
        def leave() -> None:
            os._exit(int(sys._xoptions["code"]))
    """
    write(tmp_path, {"app.py": app})
    command = sys.executable, "-Xcode=7", LH, "work", "app.py", "--heartbeat-timeout=0"
    inherited = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    with started(tmp_path, *command) as work, Client() as client:
        signal.signal(signal.SIGHUP, inherited)
        work.wait_for("Working on")
        for number in (signal.SIGHUP, signal.SIGUSR1):
            work.process.send_signal(number)
            work.wait_for(f"got {number.name}")
        assert client.run_task("leave").wait(SECONDS) == "ERROR"
        assert work.process.wait(SECONDS) == 7


def test_the_program_keeps_its_signals_with_a_limit_on_memory(tmp_path: Path) -> None:
    """09/E-4620: that option implies `--processes`."""
    handler = "import signal; signal.signal(signal.SIGUSR1, lambda *_: print('reopened the log', flush=True))"
    write(tmp_path, {"app.py": f"{handler}\nfrom {programs.__name__} import process_id"})
    with lh_work(tmp_path, "app.py", "--max-memory=2000") as work:
        work.wait_for("Working on")
        worker = result("process-id")
        work.process.send_signal(signal.SIGUSR1)
        work.wait_for("reopened the log")
        assert result("process-id") == worker


@pytest.mark.slow
def test_a_successor_waits_for_what_its_predecessor_holds(tmp_path: Path) -> None:
    """09/E-4620: its failure at the start does not end the command."""
    source = tmp_path / program(tmp_path, STUCK_FUNCTION_SECONDS=0.5)
    lock = "import fcntl\nfcntl.flock(lock := open('lock', 'w'), fcntl.LOCK_EX | fcntl.LOCK_NB)\n"
    source.write_text(lock + source.read_text())
    with lh_work(tmp_path, source.name, "--concurrency=1") as work, Client() as client:
        client.task(programs.in_loop, timeout=3600)(str(path := tmp_path / "long"))
        client.task(programs.in_thread, timeout=3)(str(tmp_path / "hung"))
        work.wait_for("Another starts")
        release(path)
        assert result("process-id") != begun(path)


def test_nothing_outlives_a_killed_supervisor(tmp_path: Path) -> None:
    """09/E-4621: not even a process in which no thread can run, or the program of a task."""
    with lh_work(tmp_path, program(tmp_path)) as work, Client() as client:
        client.run_task(programs.in_subprocess, str(path := tmp_path / "calls"))
        processes = [*children_of(work.process.pid), begun(path)]
        os.kill(processes[0], signal.SIGSTOP)
    try:
        eventually(lambda: all(map(has_ended, processes)), "they have ended", SECONDS)
    finally:
        for survivor in [process for process in processes if not has_ended(process)]:
            os.kill(survivor, signal.SIGKILL)


@pytest.mark.parametrize(("kind", "seconds"), [("def", 1), pytest.param("async def", 60, marks=pytest.mark.slow)])
@pytest.mark.timeout(300)
def test_a_process_at_a_breakpoint_is_not_replaced(tmp_path: Path, kind: str, seconds: int) -> None:
    """09/E-4620: the debugger reads the terminal after the attempt has timed out."""
    app = f"""
        import littlehorse.worker
        littlehorse.worker.STUCK_FUNCTION_SECONDS = 0.1

        {kind} inspect(cents: int) -> None:
            breakpoint()

        TASKS = [inspect]
    """
    write(tmp_path, {"app.py": app})
    keyboard, terminal = os.openpty()
    with started(tmp_path, "setsid", "--ctty", LH, "work", "app.py", "--concurrency=1", stdin=terminal) as work:
        work.wait_for("Working on")
        with Client() as client:
            client.task("inspect", timeout=3)(21)
        work.wait_for("(Pdb)")
        outlast(3 + seconds)
        os.write(keyboard, b"p f'twice is {2 * cents}'\n")
        work.wait_for("twice is 42")
        assert "hang" not in work.log.read_text()
    os.close(keyboard)
    os.close(terminal)


LEAKING = """
    import os
    from tests.worker.outages.programs import in_loop

    LEAKED = []

    def leak(megabytes: int) -> int:
        LEAKED.append(b"x" * megabytes * 1_000_000)
        return os.getpid()

    TASKS = [leak]
"""


def test_a_process_of_the_pool_is_replaced_when_it_is_too_large(tmp_path: Path) -> None:
    """09/E-4622"""
    write(tmp_path, {"app.py": LEAKING})
    with lh_work(tmp_path, "app.py", "--in-processes=leak", "--max-memory=200"):
        small, large, successor = (result("leak", megabytes) for megabytes in (0, 200, 0))
    assert small == large != successor


@pytest.mark.slow
def test_a_process_that_is_too_large_takes_no_task_while_it_has_no_successor(tmp_path: Path) -> None:
    """09/E-4622: a long task keeps the first process in the only place for retiring processes."""
    write(tmp_path, {"app.py": LEAKING})
    paths = [tmp_path / "first", tmp_path / "second"]
    with lh_work(tmp_path, "app.py", "--max-memory=200") as work, Client() as client:
        for number, path in enumerate(paths, 1):
            work.wait_for("Working on", times=number)
            client.task(programs.in_loop, timeout=3600)(str(path))
            assert begun(path) == result("leak", 200)
            work.wait_for("is being replaced", times=number)
        outlast(1)
        waiting = client.run_task("leak", 0)
        outlast(1)
        release(paths[0])
        assert waiting.result(timeout=SECONDS) not in map(begun, paths)
