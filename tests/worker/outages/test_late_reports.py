"""What a worker says after its attempt has ended still counts (04/E-2810 to E-2813)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from littlehorse._cli.commands.work.process_claims import report_death
from littlehorse.client import Client, Run
from littlehorse.client.synchronous.run_of_key import history_of
from littlehorse.config import LHConfig
from littlehorse.model import ListTaskRunsRequest, TaskAttempt, TaskStatus
from littlehorse.testing import Server
from littlehorse.worker.session import claims
from tests.support.driver import eventually
from tests.worker.outages import programs
from tests.worker.runs import SECONDS, process_ids, release

GiveUp = Callable[..., None]


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as client:
        yield client


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "calls"


@pytest.fixture
def give_up(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> GiveUp:
    """Waits until the calls with these paths have begun, and then has the server take their worker for dead."""
    numbers: list[int] = []
    monkeypatch.setattr(claims, "number_listeners", [numbers.append])

    def give_up(*paths: Path) -> None:
        eventually(lambda: all(map(process_ids, paths)), "the tasks have begun", SECONDS)
        with LHConfig() as config:
            report_death(config, numbers)

    return give_up


def attempts(run: Run[Any]) -> list[TaskAttempt]:
    with LHConfig() as config:
        tasks = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    return [attempt for task in tasks if "python-step" not in task.task_def_id.name for attempt in task.attempts]


def stored_result(run: Run[Any]) -> str:
    """Waits until an attempt that has timed out has a result."""

    def find() -> str:
        return "".join(attempt.output.str for attempt in attempts(run) if attempt.status == TaskStatus.TASK_TIMEOUT)

    return eventually(find, "the late result is stored", SECONDS)


def final_result(run: Run[Any]) -> Any:
    eventually(lambda: run.status() == "COMPLETED", "the run completes", SECONDS)
    return run.result()


@pytest.mark.parametrize(
    ("name", "order", "result"),
    [
        ("in_thread", "paid", "paid"),
        ("plain", "paid", "paid"),
        ("payment", "paid", "paid"),
        ("parent", "paid", "paid"),
        ("payment", "decline", "no funds"),
    ],
)
def test_a_run_that_has_failed_by_silence_continues(
    lh_server: Server, client: Client, give_up: GiveUp, path: Path, name: str, order: str, result: str
) -> None:
    """04/E-2810, E-2811, E-2812, E-2822"""
    definition = getattr(programs, name)
    with lh_server.workers(definition):
        run = (client.run_task if name == "in_thread" else client.start)(definition, str(path))
        give_up(path)
        assert run.wait(SECONDS) == "ERROR"
        release(path, order)
        assert final_result(run) == result
    assert len(process_ids(path)) == 1


@pytest.mark.parametrize("early", [0, 1])
def test_a_late_report_repeats_no_other_task(
    lh_server: Server, client: Client, give_up: GiveUp, tmp_path: Path, early: int
) -> None:
    """04/E-2812: an ordinary rescue would retry the task whose late report is still missing."""
    paths = [tmp_path / "first", tmp_path / "second"]
    with lh_server.workers(programs.pair):
        run = client.start(programs.pair, *map(str, paths))
        give_up(*paths)
        assert run.wait(SECONDS) == "ERROR"
        release(paths[early])
        eventually(lambda: any(it.output.str for it in attempts(run)), "the first late report has arrived", SECONDS)
        assert run.wait(SECONDS) == "ERROR"
        release(paths[1 - early])
        assert final_result(run) == ["done", "done"]
    assert [len(process_ids(path)) for path in paths] == [1, 1]


@pytest.mark.parametrize("name", ["gathered", "in_lanes", "children"])
def test_many_late_reports_continue_a_wide_run(
    lh_server: Server, client: Client, give_up: GiveUp, tmp_path: Path, name: str
) -> None:
    """04/E-2812: eight attempts are lost together, while the other tasks wait in their queue."""
    paths = [tmp_path / str(number) for number in range(30)]
    with lh_server.workers(definition := getattr(programs, name)):
        run = client.start(definition, list(map(str, paths)))
        eventually(lambda: sum(path.exists() for path in paths) >= 8, "all slots are in use", SECONDS)
        give_up()
        if name != "in_lanes":  # `each` fails only after its other calls
            assert run.wait(SECONDS) == "ERROR"
        for path in paths:
            release(path, path.name)
        assert final_result(run) == [path.name for path in paths]
    assert [len(process_ids(path)) for path in paths] == [1] * len(paths)


def test_a_failed_handler_continues(lh_server: Server, client: Client, give_up: GiveUp, path: Path) -> None:
    """04/E-2812"""
    with lh_server.workers(programs.account):
        run = client.start(programs.account)
        run.send_event("pay", str(path))
        give_up(path)
        eventually(
            lambda: history_of(run._connection, run.wf_run_id).failed_handlers, "the handler has failed", SECONDS
        )
        release(path)
        assert final_result(run) == ["done"]
    assert len(process_ids(path)) == 1


@pytest.mark.parametrize("retries", [0, 1])
def test_a_stopped_run_keeps_the_result(
    lh_server: Server, client: Client, give_up: GiveUp, path: Path, retries: int
) -> None:
    """04/E-2811, E-2812: neither the retry nor the failure has happened yet."""
    with lh_server.workers(programs.in_thread):
        run = client.task(programs.in_thread, retries=retries)(str(path))
        eventually(lambda: process_ids(path), "it has begun", SECONDS)
        run.stop()
        give_up(path)
        release(path)
        eventually(lambda: attempts(run)[-1].task_worker_id == "late report", "the result is adopted", SECONDS)
        assert run.status() == "HALTED"
        run.resume()
        assert run.result(timeout=SECONDS) == "done"
    assert len(process_ids(path)) == 1


def test_after_a_reaction_only_a_rescue_uses_the_result(
    lh_server: Server, client: Client, give_up: GiveUp, path: Path
) -> None:
    """04/E-2813"""
    with lh_server.workers(programs.saga):
        run = client.start(programs.saga, str(path))
        give_up(path)
        assert run.wait(SECONDS) == "ERROR"
        release(path, "booked")
        assert (stored_result(run), run.status()) == ("booked", "ERROR")
        assert "reported a result after the timeout" in run.explain()
        run.rescue(force=True)
        assert run.result(timeout=SECONDS) == "booked"
    assert len(process_ids(path)) == 1


def test_a_cancelled_run_stays_cancelled(lh_server: Server, client: Client, give_up: GiveUp, path: Path) -> None:
    """04/E-2813"""
    with lh_server.workers(programs.payment):
        run = client.start(programs.payment, str(path))
        give_up(path)
        assert run.wait(SECONDS) == "ERROR"
        run.cancel()
        release(path)
        assert (stored_result(run), run.status()) == ("done", "EXCEPTION")


def test_a_late_result_is_masked_and_survives_a_long_history(
    lh_server: Server, client: Client, give_up: GiveUp, path: Path
) -> None:
    """04/E-2813"""
    with lh_server.workers(programs.long_saga):
        run = client.start(programs.long_saga, str(path))
        give_up(path)
        eventually(lambda: run.waits_for("end"), "the later steps have ended", SECONDS, pause=0.2)
        assert list(client.runs("long-saga")), "a search flushes the run"
        release(path, "password")
        assert stored_result(run) == "*****"
