"""Runs the server and the worker of one trial. It uses only `lh` and the client, so it works with any release."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from littlehorse.client import Client, ClientError
from littlehorse.config import LHConfig

T = TypeVar("T")

_LH = str(Path(sys.executable).with_name("lh"))
_DEADLINE_SECONDS = 120


def until(look: Callable[[], T | None], what: str) -> T:
    """Returns the first true value of `look`. An error of the client counts as false, because servers restart."""
    deadline = time.monotonic() + _DEADLINE_SECONDS
    while time.monotonic() < deadline:
        try:
            if found := look():
                return found
        except ClientError:
            pass
        time.sleep(0.05)
    raise TimeoutError(f"It never happened that {what}")


class Branch:
    """A server, a worker and a bank in one folder. It must be closed."""

    def __init__(self, folder: Path, source: str) -> None:
        self.folder = folder
        self.bank = folder / "bank"
        self.bank.mkdir(parents=True)
        self._program = Path(shutil.copytree(Path(__file__).with_name("program"), folder / "program"))
        (self._program / "app.py").write_text(source)
        self._environment = os.environ | {"BANK": str(self.bank), "XDG_CONFIG_HOME": str(folder)}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._clients: list[Client] = []
        self._port = "0"

    @property
    def client(self) -> Client:
        """A client of the server that was started last."""
        return self._clients[-1]

    def entries(self) -> list[str]:
        """Returns the ledger."""
        return (self.bank / "entries").read_text().splitlines() if (self.bank / "entries").exists() else []

    def start_server(self, data: str = "data") -> None:
        """Starts a server, on the port of the previous one if there was any."""
        options = "--listen", f"127.0.0.1:{self._port}", "--dashboard", "off", "--health", "off"
        log = self._spawn("server", "server", "start", "--data-dir", str(self.folder / data), *options)
        self._port = until(lambda: re.search(r"^ready \S+:(\d+)", log.read_text(), re.MULTILINE), "it is ready")[1]
        address = {"LHC_API_HOST": "127.0.0.1", "LHC_API_PORT": self._port}
        self._environment |= address
        config = LHConfig()
        config.load(address)
        self._clients.append(Client(config))

    def start_worker(self) -> None:
        """Starts a worker, and waits until it works."""
        log = self._spawn("worker", "work", "app.py")
        until(lambda: "Working on" in log.read_text(), "the worker works")

    def lh(self, *words: str) -> None:
        """Runs a command that must succeed."""
        done = subprocess.run([_LH, *words], cwd=self._program, env=self._environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr

    def kill(self, name: str) -> None:
        """Kills the `server` or the `worker`, with its child processes."""
        process = self._processes.pop(name)
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def close(self) -> None:
        """Ends all processes."""
        for client in self._clients:
            client.close()
        for name in list(self._processes):
            self.kill(name)

    def _spawn(self, name: str, *words: str) -> Path:
        log = self.folder / f"{name}-{len(list(self.folder.glob(f'{name}-*')))}.log"
        with log.open("w") as file:
            self._processes[name] = subprocess.Popen(
                [_LH, *words], cwd=self._program, env=self._environment, stdout=file, stderr=file, process_group=0
            )
        return log
