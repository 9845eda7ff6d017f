"""Deploys the programs of a page again while one of their runs is open, as a team does every day."""

import contextlib
import os
import re
import signal
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from littlehorse.client import Client, Run
from littlehorse.client.waiting import Status
from tests.support.driver import eventually

_PROGRAM = re.compile(r"^(LHC_CODE_KEY=\S+ )?(?:\w+=\S+ )*lh (?:dev|work|deploy)(?: --deploy)? (\w+\.py)", re.MULTILINE)
# A Django project is one program, which has the name of its script.
_PROJECT = "manage.py"
_PROJECT_COMMAND = re.compile(r"^python manage\.py lh (?:dev|work|deploy)\b", re.MULTILINE)
# A line that may start a run, after `if` where a failure is expected. It ends where a line ends without a backslash.
_START = re.compile(
    r"^(?:if )?(?:lh (?:runs start|tasks start|schedules run)|python \w+\.py|curl )(?:.*\\\n)*.*$", re.MULTILINE
)
_OPEN: tuple[Status, ...] = ("STARTING", "RUNNING")


def _workers_below(process_id: int) -> Iterator[int]:
    """Yields a process and its descendants, except for a server and those below it."""
    with contextlib.suppress(FileNotFoundError):  # the process has ended
        if b"server\0start" in Path(f"/proc/{process_id}/cmdline").read_bytes():
            return
        yield process_id
        for thread in Path(f"/proc/{process_id}/task").iterdir():
            for child in (thread / "children").read_text().split():
                yield from _workers_below(int(child))


@contextlib.contextmanager
def _frozen(commands: Iterable[int]) -> Iterator[None]:
    """Stops the workers of some commands during the block, so that no run can end."""
    workers = [worker for command in commands for worker in _workers_below(command)]

    def send(number: int) -> None:
        for worker in workers:
            with contextlib.suppress(ProcessLookupError):
                os.kill(worker, number)

    send(signal.SIGSTOP)
    try:
        yield
    finally:
        send(signal.SIGCONT)


class Redeployments:
    """Knows which programs of a page have been deployed, and which of them again. `execute` runs a shell's commands."""

    def __init__(self, folder: Path, execute: Callable[[str], str], connect: Callable[[], Client]) -> None:
        self._folder = folder
        self._execute = execute
        self._connect = connect
        self.commands: dict[str, str] = {}
        """The command that deploys each program that the page has deployed."""
        self._redeployed: set[str] = set()

    def missing(self) -> set[str]:
        """Returns the programs that have not been deployed again with an open run."""
        return self.commands.keys() - self._redeployed

    def note_programs(self, commands: str) -> None:
        """Remembers the programs that some commands deploy."""
        for key, program in _PROGRAM.findall(commands):
            self.commands.setdefault(program, f"{key}lh deploy {program}")
        if _PROJECT_COMMAND.search(commands):
            self.commands.setdefault(_PROJECT, f"python {_PROJECT} lh deploy")

    def redeploy(self, program: str) -> None:
        """Deploys a program while one of its runs waits. Raises AssertionError unless that run is open throughout."""
        with self._connect() as client:
            run = self._open_runs(client, [program]).get(program)
            assert run is not None, f"{program} has no open run"
            self._execute(self.commands[program])
            assert run.status() in _OPEN, f"the run of {program} has ended during the deployment"
        self._redeployed.add(program)

    def execute(self, commands: str, workers: Iterable[int]) -> str:
        """Runs commands, and returns their output. A start among them gets a deployment before its run can end."""
        start = _START.search(commands)
        if start is None or not self.missing():
            return self._execute(commands)
        before, after = commands[: start.start()].strip(), commands[start.end() :].strip()
        printed = self._execute(before) if before else ""
        printed += self._start_and_redeploy(start[0], workers)
        return printed + (self.execute(after, workers) if after else "")

    def _start_and_redeploy(self, command: str, workers: Iterable[int]) -> str:
        with self._connect() as client, ThreadPoolExecutor(1) as terminal:
            with _frozen(workers):
                started = terminal.submit(self._execute, command)
                missing = self.missing()
                eventually(lambda: started.done() or self._open_runs(client, missing), "a run is open", pause=0.1)
                open_runs = self._open_runs(client, missing)
                for program in open_runs:
                    self._execute(self.commands[program])
            for program, run in open_runs.items():
                # The run now reaches its first wait, where a deployment finds other things to check.
                if run.status() == "RUNNING":
                    self._execute(self.commands[program])
                self._redeployed.add(program)
            return started.result()

    def _open_runs(self, client: Client, programs: Collection[str]) -> dict[str, Run[object]]:
        """Returns an open run for each of these programs that has one."""
        found = {}
        for row in client.list_runs("", status=list(_OPEN)).rows:
            name = re.sub("[-_]", "[-_]", row.workflow.removeprefix("task-"))
            for program in programs:
                if re.search(rf"\b{name}\b", self._source(program)):
                    found[program] = client.run_by_id(row.id)
        return found

    def _source(self, program: str) -> str:
        """Returns the text of a file, or that of the apps of a Django project."""
        files = self._folder.glob("*/*.py") if program == _PROJECT else [self._folder / program]
        return "\n".join(file.read_text() for file in files)
