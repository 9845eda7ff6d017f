"""Gives each release of each team a folder and processes of its own, as separate code bases have."""

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.driver import eventually

IMPORTS = """\
import asyncio
from dataclasses import dataclass, field
from littlehorse.durable import *
"""


@dataclass
class Command:
    pid: int
    log: Path

    @property
    def text(self) -> str:
        return " ".join(self.log.read_text().split())

    def _exit_text(self) -> str:
        path = self.log.with_suffix(".exit")
        return path.read_text() if path.exists() else ""

    def wait(self) -> int:
        return int(eventually(self._exit_text, f"the command of {self.log} has ended"))

    def await_work(self) -> None:
        eventually(lambda: "Working on" in self.text or self._exit_text(), f"the worker of {self.log} has started")
        assert "Working on" in self.text, self.text

    def send(self, number: int) -> None:
        if not self._exit_text():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def stop(self) -> None:
        self.send(signal.SIGTERM)
        self.wait()


@contextlib.contextmanager
def started_forker(python: str = sys.executable) -> Iterator["subprocess.Popen[str]"]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("LHC_", "LHW_"))}
    command = [python, "-P", str(Path(__file__).with_name("forker.py"))]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment) as forker:
        yield forker


class Company:
    """The teams that share a server."""

    def __init__(self, forker: "subprocess.Popen[str]", folder: Path, address: str) -> None:
        host, _, port = address.rpartition(":")
        self.folder = folder
        self.address = address
        self.environment = {
            "HOME": str(folder),
            "XDG_CONFIG_HOME": str(folder),
            "LHC_API_HOST": host,
            "LHC_API_PORT": port,
        }
        self.reuses_processes = False
        self._forker = forker
        self._commands: list[Command] = []

    def release(self, **modules: str) -> "Release":
        """Writes modules to a new folder. The first one is the source."""
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        for name, source in modules.items():
            (folder / f"{name}.py").write_text(IMPORTS + textwrap.dedent(source))
        return Release(self, folder, f"{next(iter(modules))}.py")

    def start(self, words: str, folder: Path, settings: dict[str, str]) -> Command:
        log = self.folder / f"{len(self._commands)}.log"
        log.touch()
        request = [str(folder), self.environment | settings, shlex.split(words), str(log), self.reuses_processes]
        print(json.dumps(request), file=self._forker.stdin, flush=True)
        self._commands.append(Command(int(self._forker.stdout.readline()), log))
        return self._commands[-1]

    def lh(self, words: str, exit_code: int = 0, folder: Path | None = None, **settings: str) -> str:
        command = self.start(words, folder or self.folder, settings)
        assert command.wait() == exit_code, command.text
        return command.text

    def stop_all(self) -> None:
        for command in self._commands:
            command.send(signal.SIGTERM)
        for command in self._commands:
            command.wait()

    def close(self) -> None:
        for command in self._commands:
            command.send(signal.SIGKILL)


@dataclass
class Release:
    company: Company
    folder: Path
    source: str

    def deploy(self, flags: str = "", **settings: str) -> str:
        return self.company.lh(f"deploy {self.source} {flags}", 0, self.folder, **settings)

    def refusal(self, flags: str = "", **settings: str) -> str:
        return self.company.lh(f"deploy {self.source} {flags}", 1, self.folder, **settings)

    def work(self, **settings: str) -> Command:
        worker = self.company.start(f"work {self.source}", self.folder, settings)
        worker.await_work()
        return worker

    def roll_out(self, **settings: str) -> Command:
        self.deploy(**settings)
        return self.work(**settings)
