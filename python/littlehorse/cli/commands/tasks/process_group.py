"""Runs the processes of `lh work --processes`, and replaces those that die, hang or retire (09/E-2352, E-2840)."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

from littlehorse.cli import tied_process
from littlehorse.cli.commands.tasks.probes import LOOP_ANSWER_SECONDS, URL_FILE, ProcessFiles, ProcessStatus
from littlehorse.cli.commands.tasks.process_claims import may_have_attempts, report_death
from littlehorse.cli.commands.tasks.supervisor import ending_text, handle_stop_signals
from littlehorse.config import LHConfig

_CHECK_SECONDS = 0.1
"""Interval at which the processes are checked."""

_DELAY_MIN_SECONDS, _DELAY_MAX_SECONDS = 0.5, 30
"""Delay before a process is replaced. It doubles each time that a process has lived for less than the maximum."""

_BLOCKED_CHECKS = 300
"""Checks without a pulse after which a process is asked about. It is killed if it has no running attempt twice in a
row. Unlike a time, their number does not grow while the whole machine is paused."""


class _Member:
    """One place in the group, with the process that has it at present."""

    def __init__(self, number: int, files: ProcessFiles) -> None:
        self.number = number
        self.files = files
        self.pulse_ns = 0
        self.blocked_checks = 0
        self.is_overdue = False
        """Whether its event loop is blocked although all its attempts have ended."""
        self.may_have_attempts: Future[bool] | None = None
        self.child: subprocess.Popen[str] | None = None
        self.exits = contextlib.ExitStack()
        self.start_time = 0.0
        """The time at which its process has started, or else at which the next one starts."""
        self.delay = _DELAY_MIN_SECONDS

    def status(self) -> ProcessStatus:
        """Asks the process for its status. May be called from any thread."""
        try:
            url = urlsplit(self.files.url.read_text())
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

    def __init__(self, count: int, arguments: Sequence[str], environment: Mapping[str, str], config: LHConfig) -> None:
        self._arguments = arguments
        self._environment = environment
        self._folder = tempfile.TemporaryDirectory(prefix="lh-work-")
        self._config = config
        self._calls = ThreadPoolExecutor(thread_name_prefix="lh-claims")
        self._file_numbers = itertools.count(1)
        self._members = [self._new_member(number) for number in range(1, count + 1)]
        self._retiring: list[_Member] = []
        """The former members, whose processes finish their tasks."""
        self._is_stopping = False
        self._has_worked = False

    def _new_member(self, number: int) -> _Member:
        return _Member(number, ProcessFiles(Path(self._folder.name, str(next(self._file_numbers)))))

    def statuses(self) -> list[ProcessStatus]:
        """Returns the status of each process. May be called from any thread."""
        with ThreadPoolExecutor(len(self._members)) as threads:
            return list(threads.map(_Member.status, self._members))

    def run(self) -> int:
        """Runs until a signal, and until all processes have ended then. Returns the exit code.

        An error before any process has worked, such as one in the program's code, ends them all.
        """
        handle_stop_signals(self._stop)
        code = 0
        with self._folder, self._calls:
            while not self._is_stopping or self._retiring or any(member.child for member in self._members):
                for member in self._members + self._retiring:
                    code = self._check(member) or code
                time.sleep(_CHECK_SECONDS)
        return code

    def _check(self, member: _Member) -> int:
        """Starts, watches or buries the process of a member. Returns the code with which the group must exit, or 0."""
        if member.child is None:
            if not self._is_stopping and time.monotonic() >= member.start_time:
                self._start(member)
            return 0
        code = member.child.poll()
        had_worked = member.files.url.exists()
        self._has_worked = self._has_worked or had_worked
        # While the limit is reached, a process keeps its place until it ends, so that memory stays bounded.
        may_leave = code is not None or len(self._retiring) < len(self._members)
        if may_leave and member not in self._retiring and member.files.retiring.exists():
            member.files.replaced.touch()
            self._retiring.append(member)
            self._members[member.number - 1] = self._new_member(member.number)
        if code is None:
            if had_worked:
                self._kill_if_blocked(member, member.child)
            return 0
        self._bury(member, member.child)
        if has_retired := member in self._retiring:
            self._retiring.remove(member)
        if self._is_stopping:
            if not had_worked:  # it may have had no handler for the signal yet
                return 0
            return code if code >= 0 else 128 - code
        if code > 0 and not self._has_worked:
            self._stop(signal.SIGTERM)
            return code
        if not has_retired:
            self._schedule_replacement(member, code)
        return 0

    def _kill_if_blocked(self, member: _Member, child: subprocess.Popen[str]) -> None:
        """Kills a process whose event loop stays blocked after the timeouts of all its attempts."""
        if (pulse_ns := member.files.url.stat().st_mtime_ns) != member.pulse_ns:
            member.pulse_ns = pulse_ns
            member.blocked_checks = 0
            member.is_overdue = False
            member.may_have_attempts = None
        member.blocked_checks += 1
        if member.blocked_checks % _BLOCKED_CHECKS == 0:
            workers = member.files.worker_numbers()
            member.may_have_attempts = self._calls.submit(may_have_attempts, self._config, workers)
        if member.may_have_attempts is not None and member.may_have_attempts.done():
            was_overdue = member.is_overdue
            member.is_overdue = not member.may_have_attempts.result()
            member.may_have_attempts = None
            if was_overdue and member.is_overdue:
                print(f"lh: The event loop of worker process {member.number} hangs.", file=sys.stderr, flush=True)
                child.kill()

    def _bury(self, member: _Member, child: subprocess.Popen[str]) -> None:
        member.child = None
        member.exits.close()
        if child.returncode != 0:
            # The programs that its tasks have started must not overlap with the retries.
            if sys.platform != "win32":
                with contextlib.suppress(ProcessLookupError, PermissionError):  # there are none
                    os.killpg(child.pid, signal.SIGKILL)
            self._calls.submit(report_death, self._config, member.files.worker_numbers())
        member.files.remove()

    def _start(self, member: _Member) -> None:
        environment = {**self._environment, URL_FILE: str(member.files.url)}
        # In a session of its own, the programs of its tasks do not get the signals for the command's process group.
        running = tied_process.running(self._arguments, env=environment, start_new_session=True)
        member.child = member.exits.enter_context(running)
        member.start_time = time.monotonic()
        if self._is_stopping:  # the signal came while the process was starting
            member.child.terminate()

    def _schedule_replacement(self, member: _Member, code: int) -> None:
        if time.monotonic() - member.start_time >= _DELAY_MAX_SECONDS:
            member.delay = _DELAY_MIN_SECONDS
        text = f"lh: Worker process {member.number} {ending_text(code)}. Another starts in {member.delay:g} s."
        print(text, file=sys.stderr, flush=True)
        member.start_time = time.monotonic() + member.delay
        member.delay = min(2 * member.delay, _DELAY_MAX_SECONDS)

    def _stop(self, number: int) -> None:
        self._is_stopping = True
        for member in {*self._members, *self._retiring}:
            if member.child is not None:
                member.child.send_signal(number)
