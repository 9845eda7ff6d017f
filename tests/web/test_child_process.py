"""The server starts its web process on demand, replaces it, and never leaves it behind."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._server import web_supervisor as supervisor
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.settings.process import WebSettings
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually
from tests.web.dashboard.conftest import Browser


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ServerProcess]:
    """A server that the test starts."""
    process = ServerProcess(tmp_path / "data", "--shards", "1", "--health", "off")
    yield process
    process.kill()


def browser_of(log: Path) -> Browser:
    """Returns a client of the dashboard that the log names."""
    return Browser(eventually(lambda: re.search(r"The dashboard is at (http://[^\s\"]+)", log.read_text()), "a URL")[1])


def children(log: str) -> list[int]:
    """Returns the web processes that a log names."""
    return [int(number) for number in re.findall(r"The web process (\d+) is starting", log)]


def has_ended(process_id: int) -> bool:
    """Returns whether a process is gone, or only waits to be reaped."""
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(process_id)], capture_output=True, text=True).stdout
    return state.strip()[:1] in ("", "Z")


def test_the_child_starts_on_demand_and_is_replaced(server: ServerProcess, tmp_path: Path) -> None:
    """The port stays, calls of clients continue, and the server's stop ends the child. Its lines are in the log."""
    log = tmp_path / "server.json"
    server.arguments += ("--log-file", str(log), "--log-format", "json")
    with Callers(server.start()) as callers:
        browser = browser_of(log)
        assert children(log.read_text()) == []
        assert browser.request("GET", "/api/view/workflows").status == 200
        [first] = children(log.read_text())
        os.kill(first, signal.SIGKILL)
        eventually(lambda: f"The web process {first} has ended with signal 9" in log.read_text(), "the end is logged")
        assert callers.call("", "Whoami", Empty()).id.id == "anonymous"
    assert browser.request("GET", "/api/view/workflows").status == 200
    _, second = children(log.read_text())

    log.rename(tmp_path / "rotated.json")
    server.process.send_signal(signal.SIGHUP)
    eventually(lambda: log.exists() and "continues" in log.read_text(), "the log is open again")
    assert browser.change("PutSavedView", {"name": "mine", "page": "runs"}).status == 200
    eventually(lambda: "PutSavedView" in log.read_text(), "the change is logged")
    assert all(line.startswith("{") for line in log.read_text().splitlines())

    assert server.terminate() == 0
    assert has_ended(second)


def test_the_server_does_not_load_what_its_child_needs() -> None:
    """That would cost every server time and memory."""
    program = "import sys, littlehorse._server.app; print(*sys.modules)"
    loaded = set(subprocess.check_output([sys.executable, "-c", program], text=True).split())
    assert "littlehorse._server.web_supervisor" in loaded
    assert not loaded & {"starlette", "uvicorn", "littlehorse._web.api", "littlehorse._web.dashboard.pages"}


@pytest.mark.parametrize("state", ["serving", "suspended"] if sys.platform == "linux" else ["serving"])
def test_the_child_ends_with_a_killed_server(server: ServerProcess, state: str) -> None:
    """The port is free afterwards."""
    server.start()
    browser = browser_of(server.data_dir.with_suffix(".log"))
    assert browser.request("GET", "/").status == 200
    [child] = children(server.log())
    if state == "suspended":
        os.kill(child, signal.SIGSTOP)
    server.kill()
    eventually(lambda: has_ended(child), "the child ends")

    def is_refused() -> bool:
        try:
            browser.request("GET", "/")
        except ConnectionError as error:
            return isinstance(error, ConnectionRefusedError)
        return False

    eventually(is_refused, "the port is closed")


def test_a_child_that_cannot_start_is_reported(
    unused_address: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The browser does not wait for ever, and the next request tries again."""
    command = supervisor.COMMAND
    monkeypatch.setattr(supervisor, "COMMAND", (sys.executable, "-c", "import a_missing_package"))
    with supervisor.supervising(WebSettings(ServerTarget(unused_address), "127.0.0.1:0")) as running:
        assert running is not None
        with pytest.raises(ConnectionError):
            Browser(running.url).request("GET", "/")
        assert "No module named 'a_missing_package'" in caplog.text
        assert "has ended with exit code 1" in caplog.text
        monkeypatch.setattr(supervisor, "COMMAND", command)
        # A connection that arrives while the waiting ones are closed is closed, too.
        eventually(lambda: status_of(running.url) == 200, "another child serves")


def test_a_waiting_request_outlasts_a_child_that_has_served(
    unused_address: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Also if the child dies before its first periodic heartbeat: that is no failure to start."""
    caplog.set_level("INFO")
    program = (
        "import runpy, littlehorse._web.settings.process as it; it.HEARTBEAT_SECONDS = 3600; "
        "runpy.run_module('littlehorse._web', run_name='__main__')"
    )
    output = supervisor._Output()
    monkeypatch.setattr(supervisor, "COMMAND", (sys.executable, "-c", program))
    monkeypatch.setattr(supervisor, "_Output", lambda: output)
    with supervisor.supervising(WebSettings(ServerTarget(unused_address), "127.0.0.1:0")) as running:
        assert running is not None
        assert status_of(running.url) == 200
        eventually(lambda: output.has_heartbeat, "the child has reported its start")
        [child] = children(caplog.text)
        os.kill(child, signal.SIGSTOP)
        os.waitpid(child, os.WUNTRACED)
        with closing(HTTPConnection(Browser(running.url).host, timeout=DEADLINE_SECONDS)) as waiting:
            waiting.request("GET", "/")
            os.kill(child, signal.SIGKILL)
            assert waiting.getresponse().status == 200


def test_a_child_that_hangs_is_killed(
    unused_address: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """It has sent no heartbeat, and ignores the end of its input."""
    caplog.set_level("INFO")
    monkeypatch.setattr(supervisor, "COMMAND", (sys.executable, "-c", "import signal; signal.pause()"))
    monkeypatch.setattr(supervisor, "SILENCE_SECONDS_MAX", 0.1)
    monkeypatch.setattr(supervisor, "STOP_SECONDS", 0.1)
    with supervisor.supervising(WebSettings(ServerTarget(unused_address), "127.0.0.1:0")) as running:
        assert running is not None
        assert status_of(running.url) is None
    assert "has not responded" in caplog.text
    assert has_ended(children(caplog.text)[0])


def status_of(url: str) -> int | None:
    """Returns the status of the start page; None if the connection is closed."""
    try:
        return Browser(url).request("GET", "/").status
    except ConnectionError:
        return None
