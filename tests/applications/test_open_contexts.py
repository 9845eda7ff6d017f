"""A wait inside the context manager of a library is safe, or fails. No run completes without its work (03/E-6430)."""

import contextlib
import os
import re
import shutil
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.durable import CompileError
from littlehorse.testing import Server, World
from tests.applications.postgres import running_postgres
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of
from tests.support.driver import LH, eventually

PROGRAM = Path(__file__).with_name("waiting_in_contexts.py")
WORKFLOWS = [name.replace("_", "-") for name in re.findall(r"async def (\w+)", PROGRAM.read_text())]
SAFE = {"sqlite-left", "portable"}
REASONS = "not open in this worker|belongs to a thread|cannot keep across an await"

SESSION = """
import sqlite3
connection = sqlite3.connect(":memory:", check_same_thread=False)
@task
async def step() -> None: pass
"""


@contextlib.contextmanager
def worker(folder: Path, environment: dict[str, str]) -> Iterator[None]:
    """Serves the program, and is killed afterwards."""
    with (log := folder / "worker.log").open("w") as output:
        command = [LH, "work", PROGRAM.name, "--deploy"]
        process = subprocess.Popen(command, cwd=folder, env=os.environ | environment, stdout=output, stderr=output)
    try:
        eventually(lambda: "Working on" in log.read_text() or process.poll() is not None, "the worker starts", 180)
        assert process.poll() is None, log.read_text()
        yield
    finally:
        process.kill()
        process.wait()


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
def test_no_work_is_lost_when_a_worker_is_replaced(tmp_path: Path) -> None:
    shutil.copy(PROGRAM, tmp_path)
    for name in WORKFLOWS:
        sqlite3.connect(tmp_path / f"{name}.db").execute("create table orders (number)").connection.close()
    with running_postgres() as postgres, Client() as client:
        with psycopg.connect(host=postgres["PGHOST"], port=5432, user="test", dbname="postgres") as database:
            database.execute("create table orders (number int)")
        with worker(tmp_path, postgres):
            runs = {name: client.start(name) for name in WORKFLOWS}
            eventually(lambda: all(it.waits_for("go") or it.status() == "ERROR" for it in runs.values()), "all wait")
        with worker(tmp_path, postgres):
            for name, run in runs.items():
                run.send_event("go")
                with contextlib.nullcontext() if name in SAFE else pytest.raises(RunFailed, match=REASONS):
                    assert run.result(timeout=120) is None, name
    with contextlib.closing(sqlite3.connect(tmp_path / "sqlite-left.db")) as left:
        assert left.execute("select * from orders").fetchall() == [(1,)]


def in_new_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets each activation count as one of another process."""
    numbers = iter(range(1000))
    monkeypatch.setattr("littlehorse.durable.activation.open_contexts._owner", lambda run_id: str(next(numbers)))


@pytest.mark.parametrize("mode", [Mode.CACHED, Mode.RELOADED])
def test_an_unknown_manager_fails_only_in_another_process(
    mode: Mode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    module = module_of(SESSION + main_with("with connection:\n    await step()\n    await step()\nreturn 1"), tmp_path)
    assert simulate(module.main, mode=mode) == 1
    assert caplog.text.count("so it fails if another worker continues it") == 1
    in_new_processes(monkeypatch)
    with pytest.raises(Failed, match=r"waits inside a sqlite3\.Connection that is not open in this worker"):
        simulate(module.main, mode=mode)


def test_another_process_continues_after_the_end_of_the_statement(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    owners = iter(["first", "first", "second"])
    monkeypatch.setattr("littlehorse.durable.activation.open_contexts._owner", lambda run_id: next(owners))
    module = module_of(SESSION + main_with("with connection:\n    await step()\nawait step()\nreturn 1"), tmp_path)
    assert simulate(module.main, mode=Mode.RELOADED) == 1
    assert next(owners, None) is None


def test_a_rescue_does_not_return_into_a_manager_that_was_left(lh_server: Server, tmp_path: Path) -> None:
    source = SESSION.replace("pass", "raise ConnectionError") + main_with("with connection:\n    await step()")
    module = module_of(source, tmp_path)
    with lh_server.workers(module.main), Client() as client:
        run = client.start(module.main)
        assert run.wait(timeout=60) == "ERROR"
        run.rescue(skip=True)
        with pytest.raises(RunFailed, match="not open in this worker"):
            run.result(timeout=60)


def test_a_visible_transaction_of_django_is_refused(tmp_path: Path) -> None:
    source = SESSION + "from django.db import transaction\n" + main_with("with transaction.atomic():\n    await step()")
    with World() as world, pytest.raises(CompileError, match=r"cannot wait inside atomic\(\)") as refusal:
        world.run(module_of(source, tmp_path).main)
    assert refusal.value.source_line == "with transaction.atomic():"
