"""`lh work` keeps its results through a stop, and looks after its processes."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client
from tests.support.driver import eventually
from tests.worker.operating.test_work_command import lh_work
from tests.worker.outages import programs
from tests.worker.outages.sites import Site, outlast
from tests.worker.runs import SECONDS, attempts, has_ended, process_ids, release, signal_with_children


def program(folder: Path, **settings: float) -> str:
    """Writes a program with the tasks and these settings of its workers, and returns its name."""
    lines = [f"from {programs.__name__} import blocking, in_loop, in_subprocess, in_thread, process_id"]
    lines += ["import littlehorse.worker", *(f"littlehorse.worker.{name} = {it}" for name, it in settings.items())]
    (folder / "app.py").write_text("\n".join(lines))
    return "app.py"


def begun(path: Path) -> int:
    return eventually(lambda: process_ids(path), "the task has begun", SECONDS)[0]


@pytest.mark.parametrize("returns", [True, False])
def test_a_worker_that_stops_with_its_server_keeps_its_result(site: Site, tmp_path: Path, returns: bool) -> None:
    """04/E-2801"""
    source = program(tmp_path, DELIVERY_SECONDS=SECONDS if returns else 0.1, HAND_BACK_SECONDS=0.1)
    with lh_work(tmp_path, source, "--drain=0.5") as work:
        run = site.client.run_task(programs.in_thread, str(path := tmp_path / "calls"))
        begun(path)
        site.crash()
        work.process.send_signal(signal.SIGTERM)
        release(path)
        work.wait_for("no server has taken its report")
        if returns:
            site.start()
            assert site.client.run_by_id(run.id).result(timeout=SECONDS) == "done"
        assert work.process.wait(SECONDS) == (0 if returns else 1)
        lost = [line for line in work.log.read_text().splitlines() if "has confirmed its result" in line]
        assert [run.id in line for line in lost] == ([] if returns else [True])


def test_a_paused_worker_keeps_its_attempts(site: Site, tmp_path: Path) -> None:
    """04/E-2820"""
    with lh_work(tmp_path, program(tmp_path, SESSION_TIMEOUT_SECONDS=2)) as work:
        run = site.client.run_task(programs.in_loop, str(path := tmp_path / "calls"))
        begun(path)
        signal_with_children(work.process.pid, signal.SIGSTOP)
        outlast(3)
        assert run.status() == "RUNNING"
        signal_with_children(work.process.pid, signal.SIGCONT)
        release(path)
        assert (run.result(timeout=SECONDS), len(process_ids(path))) == ("done", 1)


@pytest.mark.usefixtures("lh_server")
def test_the_attempts_of_a_dead_process_end_at_once(tmp_path: Path) -> None:
    """04/E-2822: without heartbeats, only the supervisor can end it. The program that it has started ends too."""
    with lh_work(tmp_path, program(tmp_path), "--processes=1", "--heartbeat-timeout=0"), Client() as client:
        worker = client.run_task(programs.process_id).result(timeout=SECONDS)
        run = client.task(programs.in_subprocess, timeout=3600, retries=1)(str(path := tmp_path / "calls"))
        first = begun(path)
        os.kill(worker, signal.SIGKILL)
        eventually(lambda: len(process_ids(path)) == 2, "the retry has begun", SECONDS)
        assert has_ended(first)
        release(path)
        assert run.result(timeout=SECONDS) == 0
        assert "process is gone" in attempts(run)[0].error.message  # type: ignore[arg-type]


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    "options",
    [
        ("--concurrency=1",),
        ("--total-concurrency=2",),
        pytest.param(("--concurrency=1", "--processes=1"), marks=pytest.mark.slow),
    ],
    ids=str,
)
def test_hung_calls_do_not_stop_a_task(tmp_path: Path, options: tuple[str, ...]) -> None:
    """09/E-2840, 04/E-7030: a long attempt of another task neither delays the successor nor is cancelled."""
    source = program(tmp_path, STUCK_FUNCTION_SECONDS=0.5)
    with lh_work(tmp_path, source, "--drain=0.1", *options) as work, Client() as client:
        long = client.task(programs.in_loop, timeout=3600)(str(tmp_path / "long"))
        begun(tmp_path / "long")
        hung = client.task(programs.in_thread, timeout=2)(str(tmp_path / "hung"))
        begun(tmp_path / "hung")
        release(path := tmp_path / "next")
        assert client.run_task(programs.in_thread, str(path)).result(timeout=SECONDS) == "done"
        work.wait_for("calls of in-thread hang")
        assert hung.status() == "RUNNING", "its function is still running"
        release(tmp_path / "long")
        assert (long.result(timeout=SECONDS), hung.wait(SECONDS)) == ("done", "ERROR")


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
def test_a_process_whose_event_loop_hangs_is_replaced(tmp_path: Path) -> None:
    """09/E-2840, 04/E-7030: the attempt ends with its process, and not before."""
    with lh_work(tmp_path, program(tmp_path)), Client() as client:
        run = client.task(programs.blocking, timeout=5)(str(path := tmp_path / "hung"))
        assert (run.wait(3 * SECONDS), has_ended(begun(path))) == ("ERROR", True)
        assert client.run_task(programs.process_id).result(timeout=SECONDS) != begun(path)


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("option", ["--max-tasks=1", pytest.param("--max-memory=1", marks=pytest.mark.slow)])
def test_a_process_is_recycled_without_cancelling_a_task(tmp_path: Path, option: str) -> None:
    """09/E-2840: its successor works while the long task continues."""
    with lh_work(tmp_path, program(tmp_path), option, "--drain=0") as work, Client() as client:
        run = client.run_task(programs.in_loop, str(path := tmp_path / "calls"))
        old = begun(path)
        assert client.run_task(programs.process_id).result(timeout=SECONDS) == old
        work.wait_for("Working on", times=2)
        assert client.run_task(programs.process_id).result(timeout=SECONDS) != old
        release(path)
        assert run.result(timeout=SECONDS) == "done"
        eventually(lambda: has_ended(old), "the old process has ended", SECONDS)


@pytest.mark.usefixtures("lh_server")
def test_a_successor_deploys_nothing(tmp_path: Path) -> None:
    """09/E-2840: otherwise it would revert a newer release."""
    source = "from littlehorse.durable import workflow\n@workflow\nasync def price() -> int:\n    return {}\n"
    (tmp_path / "old.py").write_text(f"from {programs.__name__} import process_id\n{source.format(100)}")
    (tmp_path / "new_price.py").write_text(source.format(120))
    with lh_work(tmp_path, "old.py", "--deploy", "--max-tasks=1") as work, Client() as client:
        work.wait_for("Working on")
        assert main(["deploy", str(tmp_path / "new_price.py")]) == 0
        client.run_task(programs.process_id).result(timeout=SECONDS)
        work.wait_for("Working on", times=2)
        assert client.start("price").result(timeout=SECONDS) == 120


@pytest.mark.slow
def test_a_recycled_process_keeps_its_result_through_any_outage(site: Site, tmp_path: Path) -> None:
    """09/E-2840: nobody has stopped it, so the limit of 04/E-2801 does not apply."""
    source = program(tmp_path, DELIVERY_SECONDS=0.1, HAND_BACK_SECONDS=0.1)
    with lh_work(tmp_path, source, "--max-tasks=1", "--drain=0.1") as work:
        run = site.client.run_task(programs.in_thread, str(path := tmp_path / "calls"))
        old = begun(path)
        site.crash()
        release(path)
        work.wait_for("is being replaced")
        outlast(10)
        site.start()
        assert site.client.run_by_id(run.id).result(timeout=SECONDS) == "done"
        eventually(lambda: has_ended(old), "the old process has ended", SECONDS)


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
def test_a_process_works_until_its_successor_may_start(tmp_path: Path) -> None:
    """09/E-2840: the first process has the only place for retiring ones."""
    with lh_work(tmp_path, program(tmp_path), "--max-tasks=1") as work, Client() as client:
        paths = [tmp_path / "first", tmp_path / "second"]
        for number, path in enumerate(paths, 1):
            work.wait_for("Working on", times=number)
            client.task(programs.in_loop, timeout=3600)(str(path))
            begun(path)
            client.run_task(programs.process_id).result(timeout=SECONDS)
            work.wait_for("is being replaced", times=number)
        outlast(1)
        assert client.run_task(programs.process_id).result(timeout=SECONDS) == begun(paths[1])
        release(paths[0])
        work.wait_for("Working on", times=3)
        release(paths[1])


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(("send", "options"), [(os.kill, ()), (os.killpg, ("--processes=1",))], ids=["one", "group"])
def test_a_hangup_drains(tmp_path: Path, send: Callable[[int, int], None], options: tuple[str, ...]) -> None:
    """09/E-2842: a signal to the process group spares the programs of tasks."""
    inherited = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    with lh_work(tmp_path, program(tmp_path), *options, process_group=0) as work, Client() as client:
        signal.signal(signal.SIGHUP, inherited)
        run = client.run_task(programs.in_subprocess, str(path := tmp_path / "calls"))
        begun(path)
        send(work.process.pid, signal.SIGHUP)
        work.wait_for("stopping")
        release(path)
        assert (run.result(timeout=SECONDS), work.process.wait(SECONDS)) == (0, 0)
