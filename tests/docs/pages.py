"""Executes a page: writes its programs, runs its commands, and compares their output."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

# A code block with the paragraph above it.
_BLOCK = re.compile(r"((?:[^\n]+\n)*)\n```(\w+)\n(.*?)\n```", re.DOTALL)
_FILE = re.compile(r"\b(write|add to)\b[^`]*`(\w+\.py)`[^`]*:\n$", re.IGNORECASE)
# Commands that run until they are stopped: the page has a separate terminal for each.
_SERVER, _WORKER, _BOTH = "lh server start", "lh work", "lh dev"
# The server of a test has a dashboard on any free port instead.
_DASHBOARD = "http://127.0.0.1:8080/"


@dataclass(frozen=True)
class Block:
    """A code block and the paragraph above it."""

    above: str
    language: str
    text: str


def blocks(page: str) -> Iterator[Block]:
    """Returns all blocks of a page, in order."""
    for above, language, text in _BLOCK.findall(page):
        yield Block(above, language, text)


class Reader:
    """Follows a page in an empty directory."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.server = ServerProcess(folder / "lh-data")
        self.printed = ""
        self._workers: dict[str, subprocess.Popen[bytes]] = {}
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        self._environment = os.environ | {"PATH": path, "no_proxy": "127.0.0.1"}

    def follow(self, block: Block) -> None:
        """Executes a block. Raises AssertionError if a command fails or its output differs."""
        if block.language == "python":
            self._write(block)
        elif block.language == "text":
            self._compare(block.text)
        elif block.text == _SERVER:
            host, _, port = self.server.start().rpartition(":")
            self._environment |= {"LHC_API_HOST": host, "LHC_API_PORT": port}
        elif block.text.startswith(_WORKER):
            self._work(block.text)
        elif block.text.startswith(_BOTH):
            self._develop(block.text)
        else:
            self.type(block.text)

    def leave(self) -> None:
        """Stops all processes."""
        for command in list(self._workers):
            self._stop(command)
        self.server.kill()

    def _write(self, block: Block) -> None:
        match = _FILE.search(block.above)
        assert match, f"the page does not say which file this is: {block.above!r}"
        path = self.folder / match[2]
        before = path.read_text() + "\n\n" if match[1].lower() == "add to" else ""
        path.write_text(f"{before}{block.text}\n")

    def type(self, commands: str) -> None:
        """Runs commands in a shell, and keeps their output in `printed`."""
        if _DASHBOARD in commands:
            printed = eventually(lambda: re.search(r"The dashboard is at (\S+)", self.server.log()), "it has a port")
            commands = commands.replace(_DASHBOARD, printed[1])
        done = subprocess.run(
            ["bash", "-e", "-c", commands],
            cwd=self.folder,
            env=self._environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=DEADLINE_SECONDS * len(commands.splitlines()),
        )
        self.printed = done.stdout
        assert done.returncode == 0, f"{commands}\n{self.printed}"

    def _compare(self, expected: str) -> None:
        """Checks that the last output contains these lines in this order; the page may omit others."""
        printed = iter(self.printed.splitlines())
        for line in expected.splitlines():
            assert line in printed, f"{line!r} was not printed, or not there:\n{self.printed}"

    def _work(self, command: str) -> None:
        """Starts a worker; an earlier one with the same command is stopped first."""
        self._stop(command)
        self._workers[command] = subprocess.Popen(command.split(), cwd=self.folder, env=self._environment)

    def _develop(self, command: str) -> None:
        """Starts `lh dev` on free ports, waits for its workers, and exports the address that it prints."""
        log = self.folder / "dev.log"
        with log.open("wb") as output:
            words = [*command.split(), "--listen=127.0.0.1:0", "--dashboard=127.0.0.1:0"]
            self._workers[command] = subprocess.Popen(words, cwd=self.folder, env=self._environment, stdout=output)
        eventually(lambda: "Working on" in log.read_text(), "the workers are ready", 3 * DEADLINE_SECONDS)
        self._environment |= dict(re.findall(r"(LHC_\w+)=(\S+)", log.read_text()))

    def _stop(self, command: str) -> None:
        worker = self._workers.pop(command, None)
        if worker is not None:
            worker.send_signal(signal.SIGINT)
            worker.wait(timeout=DEADLINE_SECONDS)
