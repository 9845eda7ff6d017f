"""Executes a page: writes its programs, runs its commands, and compares their output."""

import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from littlehorse.client import Client
from littlehorse.config import LHConfig
from tests.docs.redeployment import Redeployments
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

# A code block with the paragraph above it.
_BLOCK = re.compile(r"((?:[^\n]+\n)*)\n```(\w+)\n(.*?)\n```", re.DOTALL)
_FILE = re.compile(r"\b(write|add to)\b[^`]*`(\w+\.py)`[^`]*:\n$", re.IGNORECASE)
# A `diff` changes the file that the paragraph names last.
_CHANGED_FILE = re.compile(r"`(\w+\.py)`[^`]*:\n$")
# A comment above a block, which readers do not see, has the beginning of a command that must fail.
_FAILING = re.compile(r"<!-- fails: (.+?) -->")
# The reader replaces this number with the one in the server's log.
_KILL = "kill -9 12345"
# Commands that run until they are stopped: the page has a separate terminal for each.
_SERVER, _WORKER, _BOTH = "lh server start", "lh work", "lh dev"
_JAVA_WORKER, _DJANGO_WORKER = "java ", "python manage.py lh work"
# The environment variables before a command.
_VARIABLES = re.compile(r"^(?:\w+=\S+ )+")
# The server of a test has a dashboard on any free port instead.
_DASHBOARD = "http://127.0.0.1:8080/"
# A command that only reads. A person types it when the run has moved on, so a test may repeat it.
_DESCRIBE = re.compile(r"lh (runs describe|user-tasks list) \S+")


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


def all_blocks(page: Path) -> list[Block]:
    """Returns the blocks of a file, and checks that none is overlooked."""
    text = page.read_text(encoding="utf-8")
    found = list(blocks(text))
    assert text.count("```") == 2 * len(found), page
    return found


def _is_shown_as(printed: str, shown: str) -> bool:
    """Returns whether a page shows a printed line. An ellipsis stands for a part that varies, such as a duration."""
    pattern = ".*".join(map(re.escape, shown.split("…")))
    return re.fullmatch(pattern, printed) is not None


def _with_expected_failures(block: Block) -> str:
    """Returns the commands of a block, in which those that the page expects to fail stop the script if they succeed."""
    lines = block.text.splitlines()
    for beginning in _FAILING.findall(block.above):
        at = max(at for at, line in enumerate(lines) if line.startswith(beginning))
        lines[at] = f"if {lines[at]}; then exit 1; fi"
    return "\n".join(lines)


class Reader:
    """Follows a page in an empty directory, with the programs of a folder `bin`.

    Each program that the page deploys is deployed again while its first run is open.
    """

    def __init__(self, folder: Path, programs: Path = Path(sys.executable).parent) -> None:
        self.folder = folder
        self.server = ServerProcess(folder / "lh-data")
        self.printed = ""
        self._workers: dict[str, subprocess.Popen[bytes]] = {}
        self._typed = ""
        path = f"{programs}{os.pathsep}{os.environ['PATH']}"
        self._environment = os.environ | {"PATH": path, "no_proxy": "127.0.0.1"}
        self.redeployments = Redeployments(folder, self._execute, self.client)

    def follow(self, block: Block) -> None:
        """Executes a block. Raises AssertionError if a command fails or its output differs."""
        if block.language == "sh":
            self.redeployments.note_programs(block.text)
        if block.language == "python":
            self._write(block)
        elif block.language == "diff":
            self._change(block)
        elif block.language == "text":
            self._compare(block.text)
        elif block.text == _SERVER:
            self._stop(self._development())
            host, _, port = self.server.start().rpartition(":")
            self._environment |= {"LHC_API_HOST": host, "LHC_API_PORT": port}
        elif block.text == _KILL:
            self._kill_server()
        elif _VARIABLES.sub("", block.text).startswith((_WORKER, _JAVA_WORKER, _DJANGO_WORKER)):
            self._work(block.text)
        elif block.text.startswith(_BOTH):
            self._develop(block.text)
        else:
            self.type(_with_expected_failures(block))

    def dashboard(self) -> str:
        """Returns the address that the server has printed for its dashboard."""
        log = self._log(self._development()).read_text if self._development() else self.server.log
        return eventually(lambda: re.search(r"The dashboard is at (\S+)", log()), "it has a port")[1]

    def client(self) -> Client:
        """Returns a client of the page's server."""
        config = LHConfig()
        config.load({name: value for name, value in self._environment.items() if name.startswith("LHC_")})
        return Client(config)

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
        development = self._development()
        must_reload = path.name in development.split()
        starts = self._starts(development) if must_reload else 0
        path.write_text(f"{before}{block.text}\n")
        if must_reload:
            self._await_workers(development, starts)

    def _change(self, block: Block) -> None:
        match = _CHANGED_FILE.search(block.above)
        assert match, f"the page does not say which file it changes: {block.above!r}"
        path, lines = self.folder / match[1], block.text.splitlines()
        old, new = ("".join(f"{line[1:]}\n" for line in lines if line[:1] != other) for other in "+-")
        assert path.read_text().count(old) == 1, f"{match[1]} does not have these lines once: {old}"
        path.write_text(path.read_text().replace(old, new))

    def _kill_server(self) -> None:
        """Types the command with the process id that the server has logged, and waits until the server is dead."""
        process_id = re.findall(r"process (\d+) is starting", self.server.log())[-1]
        self.type(_KILL.replace("12345", process_id))
        assert self.server.process.wait(timeout=DEADLINE_SECONDS) == -signal.SIGKILL
        self.server.kill()  # closes its pipes

    def type(self, commands: str) -> None:
        """Runs commands in a shell, and keeps their output in `printed`."""
        if _DASHBOARD in commands:
            commands = commands.replace(_DASHBOARD, self.dashboard())
        self._typed = commands
        self.printed = self.redeployments.execute(commands, [worker.pid for worker in self._workers.values()])

    def _execute(self, commands: str) -> str:
        done = subprocess.run(
            ["bash", "-e", "-c", commands],
            cwd=self.folder,
            env=self._environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=DEADLINE_SECONDS * (len(commands.splitlines()) + 1),
        )
        assert done.returncode == 0, f"{commands}\n{done.stdout}"
        return done.stdout

    def _compare(self, expected: str) -> None:
        """Checks that the last output contains these lines in this order; the page may omit others."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        while self._missing(expected) and _DESCRIBE.fullmatch(self._typed) and time.monotonic() < deadline:
            self.type(self._typed)
        assert not (missing := self._missing(expected)), f"{missing[0]!r} was not printed there:\n{self.printed}"

    def _missing(self, expected: str) -> list[str]:
        printed = iter(self.printed.splitlines())
        return [line for line in expected.splitlines() if not any(_is_shown_as(each, line) for each in printed)]

    def _work(self, command: str, *more: str) -> None:
        """Starts a command that runs until it is stopped; an earlier one with the same words is stopped first."""
        words = ["env", *shlex.split(command), *more]
        command = _VARIABLES.sub("", command)
        self._stop(command)
        with self._log(command).open("wb") as output:
            self._workers[command] = subprocess.Popen(words, cwd=self.folder, env=self._environment, stdout=output)
        if command.startswith((_BOTH, _JAVA_WORKER)) or "--deploy" in words:
            self._await_workers(command, 0)

    def _develop(self, command: str) -> None:
        """Starts `lh dev` on free ports, and exports the address that it prints."""
        self._work(command, "--listen=127.0.0.1:0", "--dashboard=127.0.0.1:0")
        self._environment |= dict(re.findall(r"(LHC_\w+)=(\S+)", self._log(command).read_text()))

    def _development(self) -> str:
        """Returns the `lh dev` command that is running; empty if there is none."""
        return next((command for command in self._workers if command.startswith(_BOTH)), "")

    def _log(self, command: str) -> Path:
        return self.folder / (re.sub(r"\W+", "-", command) + ".log")

    def _starts(self, command: str) -> int:
        return self._log(command).read_text().count("Working on")

    def _await_workers(self, command: str, earlier_starts: int) -> None:
        eventually(lambda: self._starts(command) > earlier_starts, "the workers are ready", 3 * DEADLINE_SECONDS)

    def _stop(self, command: str) -> None:
        worker = self._workers.pop(command, None)
        if worker is not None:
            # Java keeps ignoring SIGINT if a shell has started the tests in the background.
            worker.send_signal(signal.SIGTERM if command.startswith("java ") else signal.SIGINT)
            worker.wait(timeout=DEADLINE_SECONDS)
