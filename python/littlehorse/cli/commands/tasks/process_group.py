"""Runs the worker processes of `lh work --processes`, and replaces those that die (09/E-2352)."""

from __future__ import annotations

import contextlib
import http.client
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

from littlehorse.cli import tied_process
from littlehorse.cli.commands.tasks.probes import LOOP_ANSWER_SECONDS, URL_FILE, ProcessStatus
from littlehorse.cli.commands.tasks.supervisor import ending_text

_CHECK_SECONDS = 0.1
"""Interval at which the processes are checked."""

_DELAY_MIN_SECONDS, _DELAY_MAX_SECONDS = 0.5, 30
"""Delay before a process is replaced. It doubles each time that a process has lived for less than the maximum."""


class _Member:
    """One place in the group, with the process that has it at present."""

    def __init__(self, url_file: Path) -> None:
        self.url_file = url_file
        self.child: subprocess.Popen[str] | None = None
        self.exits = contextlib.ExitStack()
        self.start_time = 0.0
        """The time at which its process has started, or else at which the next one starts."""
        self.delay = _DELAY_MIN_SECONDS

    def status(self) -> ProcessStatus:
        """Asks the process for its status. May be called from any thread."""
        try:
            url = urlsplit(self.url_file.read_text())
        except FileNotFoundError:
            return ProcessStatus("starting")
        connection = http.client.HTTPConnection(url.netloc, timeout=LOOP_ANSWER_SECONDS + 1)
        try:
            connection.request("GET", "/status")
            return ProcessStatus.from_json(connection.getresponse().read())
        except TimeoutError:
            return ProcessStatus("stuck", ["it does not answer"])
        except (OSError, http.client.HTTPException, ValueError):  # it has just ended
            return ProcessStatus("starting")
        finally:
            connection.close()


class ProcessGroup:
    """Starts `lh` with these arguments `count` times."""

    def __init__(self, count: int, arguments: Sequence[str], environment: Mapping[str, str]) -> None:
        self._arguments = arguments
        self._environment = environment
        self._folder = tempfile.TemporaryDirectory(prefix="lh-work-")
        self._members = [_Member(Path(self._folder.name, str(number))) for number in range(1, count + 1)]
        self._is_stopping = False
        self._has_worked = False

    def statuses(self) -> list[ProcessStatus]:
        """Returns the status of each process. May be called from any thread."""
        with ThreadPoolExecutor(len(self._members)) as threads:
            return list(threads.map(_Member.status, self._members))

    def run(self) -> int:
        """Runs until SIGINT or SIGTERM, and until all processes have ended then. Returns the exit code.

        An error before any process has worked, such as one in the program's code, ends them all.
        """
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda received, _frame: self._stop(received))
        code = 0
        with self._folder:
            while not self._is_stopping or any(member.child is not None for member in self._members):
                for member in self._members:
                    code = self._check(member) or code
                time.sleep(_CHECK_SECONDS)
        return code

    def _check(self, member: _Member) -> int:
        """Starts or buries the process of a member. Returns the code with which the group must exit, or 0."""
        if member.child is None:
            if not self._is_stopping and time.monotonic() >= member.start_time:
                self._start(member)
            return 0
        code = member.child.poll()
        self._has_worked = self._has_worked or member.url_file.exists()
        if code is None:
            return 0
        member.child = None
        member.exits.close()
        had_worked = member.url_file.exists()
        member.url_file.unlink(missing_ok=True)
        if self._is_stopping:
            if not had_worked:  # it may have had no handler for the signal yet
                return 0
            return code if code >= 0 else 128 - code
        if code > 0 and not self._has_worked:
            self._stop(signal.SIGTERM)
            return code
        self._schedule_replacement(member, code)
        return 0

    def _start(self, member: _Member) -> None:
        environment = {**self._environment, URL_FILE: str(member.url_file)}
        member.child = member.exits.enter_context(tied_process.running(self._arguments, env=environment))
        member.start_time = time.monotonic()
        if self._is_stopping:  # the signal came while the process was starting
            member.child.terminate()

    def _schedule_replacement(self, member: _Member, code: int) -> None:
        if time.monotonic() - member.start_time >= _DELAY_MAX_SECONDS:
            member.delay = _DELAY_MIN_SECONDS
        text = f"lh: Worker process {member.url_file.name} {ending_text(code)}. Another starts in {member.delay:g} s."
        print(text, file=sys.stderr, flush=True)
        member.start_time = time.monotonic() + member.delay
        member.delay = min(2 * member.delay, _DELAY_MAX_SECONDS)

    def _stop(self, number: int) -> None:
        self._is_stopping = True
        for member in self._members:
            if member.child is not None:
                member.child.send_signal(number)
