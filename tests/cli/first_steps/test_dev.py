"""`lh dev` runs server, dashboard and workers, follows changes, and leaves nothing behind."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pytest

from littlehorse._cli.commands.work import dev
from tests.cli.conftest import Result
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.worker.operating.test_work_command import lh_work
from tests.worker.runs import children_of, has_ended

Lh = Callable[[str], Result]
COMMAND = [sys.executable, "-m", "littlehorse._cli.main", "dev", "shop.py", "--dashboard=127.0.0.1:0"]
SOURCE = """
from littlehorse.durable import task, workflow

@task
def shout(text: str) -> str:
    return text.upper() + "{mark}"

@workflow
async def greet() -> str:
    return await shout("{word}")
"""
WITHOUT_TASKS = """
from littlehorse.workflow import Workflow

idle = Workflow("idle", lambda thread: thread.complete(1))
"""
ENDINGS = {
    "sys.exit('no key')": r"shop.py called sys.exit\('no key'\) \(.*rates.py, line 2",
    "os._exit(0)": "has ended with exit code 0",
    "os.kill(os.getpid(), 9)": "was ended by signal 9",
}


@dataclass
class Session:
    """A running `lh dev`, and the file with its output."""

    process: subprocess.Popen[bytes]
    log: Path

    def await_text(self, pattern: str, count: int = 1) -> list[str]:
        """Waits until the output has this many matches, and returns them."""
        eventually(lambda: len(re.findall(pattern, self.log.read_text())) >= count, f"{pattern} in {self.log}", 100)
        return re.findall(pattern, self.log.read_text())

    @property
    def port(self) -> int:
        """The server's port."""
        return int(self.await_text(r"LHC_API_PORT=(\d+)")[0])


@contextmanager
def developing(folder: Path, monkeypatch: pytest.MonkeyPatch, greeting: str = "Working on") -> Iterator[Session]:
    """Starts it as a terminal would, beside settings of another server, and points `lh` to its server."""
    log, other = folder / "output", os.environ | {"LHC_API_PROTOCOL": "TLS", "LHC_TENANT_ID": "other"}
    with log.open("wb") as output:
        process = subprocess.Popen(
            [*COMMAND, "--listen=127.0.0.1:0"], cwd=folder, stdout=output, stderr=output, env=other, process_group=0
        )
    try:
        session = Session(process, log)
        monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
        monkeypatch.setenv("LHC_API_PORT", str(session.port))
        session.await_text(greeting)
        yield session
    finally:
        with suppress(ProcessLookupError):  # it has ended, as it should
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def is_listening(port: int) -> bool:
    """Returns whether the server's port accepts connections."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.timeout(300)
def test_changes_take_effect_and_runs_stay(lh: Lh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A mistake in the file ends nothing. Ctrl-C ends everything in order, and so does a kill of `lh dev` alone."""
    source = tmp_path / "shop.py"
    source.write_text(SOURCE.format(word="hello", mark="!"))
    with developing(tmp_path, monkeypatch) as session:
        assert len(session.log.read_text().splitlines()) == 1
        assert lh("runs start greet --id first --wait").exit_code == 0
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(session.await_text(r"The dashboard is at (\S+)")[0], timeout=DEADLINE_SECONDS) as page:
            assert page.status == 200
        source.write_text(SOURCE.format(word="hello", mark="!") + "    yield\n")
        session.await_text("Waiting for a change")
        source.write_text(SOURCE.format(word="bye", mark="?"))
        session.await_text("Working on", 2)
        assert lh("runs start greet --id second --wait").exit_code == 0
        assert "BYE?" in lh("runs describe second").out
        os.killpg(session.process.pid, signal.SIGINT)
        assert session.process.wait(DEADLINE_SECONDS) == 0
        assert not is_listening(session.port)
        assert not re.search("Traceback|server: .*INFO", session.log.read_text())
    source.write_text(WITHOUT_TASKS)
    with developing(tmp_path, monkeypatch, "needs no workers") as session:
        assert "HELLO!" in lh("runs describe first").out
        assert lh("runs start idle --wait").exit_code == 0
        assert "lh:" not in session.log.read_text()
        source.write_text(SOURCE.format(word="hello", mark="!"))
        session.await_text("Working on")
        server, workers = children_of(session.process.pid)
        session.process.kill()
        eventually(lambda: has_ended(server) and has_ended(workers), "its processes end")
        eventually(lambda: not is_listening(session.port), "the server ends")


@pytest.mark.timeout(300)
@pytest.mark.parametrize("command", ["dev", pytest.param("work", marks=pytest.mark.slow)])
def test_code_that_ends_its_process_ends_nothing_else(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    """The output says how it has ended. A change in a package that it imports starts it again."""
    (tmp_path / "shop.py").write_text("import rules.rates\n" + SOURCE.format(word="hello", mark="!"))
    (tmp_path / "rules").mkdir()
    for name in ("__init__.py", "rates.py"):
        (tmp_path / "rules" / name).touch()
    if command == "work":
        request.getfixturevalue("real_lh")
    running = (
        developing(tmp_path, monkeypatch) if command == "dev" else lh_work(tmp_path, "shop.py", "--reload", "--deploy")
    )
    with running as started:
        session = Session(started.process, started.log)
        for number, (code, words) in enumerate(ENDINGS.items(), 1):
            (tmp_path / "rules/rates.py").write_text(f"import os, sys\n{code}")
            session.await_text("Waiting for a change", number)
            assert re.search(words, session.log.read_text())
        (tmp_path / "rules/rates.py").write_text("")
        session.await_text("Working on", 2)
        session.process.terminate()
        assert session.process.wait(DEADLINE_SECONDS) == 0
        assert session.log.read_text().count("The workers have ended") == 1


def test_a_server_that_cannot_start_says_why(tmp_path: Path) -> None:
    """Here its port is taken."""
    (tmp_path / "shop.py").touch()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        done = subprocess.run([*COMMAND, f"--listen={address}"], cwd=tmp_path, capture_output=True, text=True)
    assert (done.returncode, "The server did not start" in done.stderr, address in done.stderr) == (1, True, True)


def test_options_reach_the_server(tmp_path: Path) -> None:
    """Here it refuses one."""
    (tmp_path / "shop.py").touch()
    command = [*COMMAND, "--listen=127.0.0.1:0", "--inbound-webhooks=hooks.toml"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert (done.returncode, "hooks.toml" in done.stderr) == (1, True)


def test_the_address_of_the_dashboard_is_one_write(monkeypatch: pytest.MonkeyPatch) -> None:
    """Another thread prints at the same time. Without a buffer, its text would become part of the address."""
    writes: list[str] = []
    monkeypatch.setattr(sys, "stdout", SimpleNamespace(write=writes.append, flush=lambda: None))
    too_late: Future[str] = Future()
    too_late.cancel()
    dev._print_log(["INFO The dashboard is at http://127.0.0.1:1/\n"], too_late)
    assert writes[0] == "The dashboard is at http://127.0.0.1:1/\n"
