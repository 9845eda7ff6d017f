"""coverage.py counts the lines of a workflow, and debugpy stops on them (09/E-2505)."""

import json
import os
import socket
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import coverage
import pytest

from tests.support.driver import eventually
from tests.support.ports import free_port

FOLDER = Path(__file__).with_name("traced")
SHOP = FOLDER / "shop.py"
RESULTS = "['receipt 51', 'receipt 50', 'receipt 100']\n"
SECONDS = 100


def missed_lines(data_file: Path, *arguments: str) -> list[int]:
    command = [sys.executable, "-m", "coverage", "run", f"--data-file={data_file}", "--include=shop.py", "run.py"]
    done = subprocess.run([*command, *arguments], cwd=FOLDER, capture_output=True, text=True)
    assert done.stdout == RESULTS, done.stderr
    measured = coverage.Coverage(data_file, config_file=False)
    measured.load()
    try:
        return measured.analysis(str(SHOP))[2]
    finally:
        measured.get_data().close()


def test_coverage_equals_that_of_plain_python(tmp_path: Path) -> None:
    expected = missed_lines(tmp_path / "direct", "direct")
    assert len(expected) == 4
    assert missed_lines(tmp_path / "served") == expected


class Debugger:
    """A client of the Debug Adapter Protocol, as an editor has one."""

    def __init__(self, connection: socket.socket) -> None:
        self._stream = connection.makefile("rwb")
        self._number = 0
        self._received: list[dict[str, Any]] = []

    def close(self) -> None:
        self._stream.close()

    def send(self, command: str, **arguments: Any) -> None:
        self._number += 1
        body = json.dumps({"seq": self._number, "type": "request", "command": command, "arguments": arguments}).encode()
        self._stream.write(b"Content-Length: %d\r\n\r\n%s" % (len(body), body))
        self._stream.flush()

    def request(self, command: str, **arguments: Any) -> Any:
        self.send(command, **arguments)
        response = self.receive("request_seq", self._number)
        assert response["success"], response
        return response.get("body")

    def receive(self, key: str, *values: object) -> dict[str, Any]:
        """Returns the first message in which the key has one of these values."""
        while True:
            for message in self._received:
                if message.get(key) in values:
                    self._received.remove(message)
                    return message
            length = int(self._stream.readline().partition(b":")[2])
            self._stream.readline()
            self._received.append(json.loads(self._stream.read(length)))


def connect(port: int) -> socket.socket | None:
    try:
        return socket.create_connection(("127.0.0.1", port), SECONDS)
    except ConnectionRefusedError:
        return None


@pytest.mark.parametrize("pause", [0, pytest.param(20, marks=pytest.mark.slow)])
def test_debugpy_stops_with_the_variables_of_the_run(pause: int) -> None:
    """A pause that is longer than the clock's patience and than the heartbeat timeout changes nothing."""
    expressions = {"return 1": "cents", "total -= 1": "total", "first = await charge(doubled)": "doubled"}
    by_line = {
        number: expressions[text]
        for number, line in enumerate(SHOP.read_text().splitlines(), 1)
        if (text := line.strip()) in expressions
    }
    port, stops = free_port(), []
    command = [sys.executable, "-m", "debugpy", "--listen", f"127.0.0.1:{port}", "--wait-for-client", "run.py"]
    environment = os.environ | {"PYDEVD_DISABLE_FILE_VALIDATION": "1"}
    with subprocess.Popen(command, cwd=FOLDER, env=environment, stdout=subprocess.PIPE, text=True) as program:
        try:
            connection = eventually(lambda: connect(port), "debugpy listens", SECONDS, pause=0.2)
            with connection, closing(Debugger(connection)) as debugger:
                debugger.request("initialize", adapterID="python", pathFormat="path", linesStartAt1=True)
                debugger.send("attach", justMyCode=True)
                debugger.receive("event", "initialized")
                debugger.request(
                    "setBreakpoints", source={"path": str(SHOP)}, breakpoints=[{"line": n} for n in by_line]
                )
                debugger.request("configurationDone")
                while (event := debugger.receive("event", "stopped", "terminated"))["event"] == "stopped":
                    thread = event["body"]["threadId"]
                    frame = debugger.request("stackTrace", threadId=thread)["stackFrames"][0]
                    value = debugger.request("evaluate", expression=by_line[frame["line"]], frameId=frame["id"])
                    stops.append((frame["name"], value["result"]))
                    time.sleep(pause if frame["name"] == "mixed" else 0)
                    debugger.request("continue", threadId=thread)
            assert program.communicate(timeout=SECONDS)[0] == RESULTS
        finally:
            program.kill()
    assert sorted(stops) == [("fee", "50"), ("fee", "50"), ("mixed", "100"), ("order", "1"), ("order", "2")]
