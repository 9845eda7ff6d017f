"""Starts a worker process for the supervisor, watches it, and cleans up after its end (04/E-2822, 09/E-4621)."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from multiprocessing.connection import Pipe
from typing import TYPE_CHECKING

from littlehorse._cli.commands.work import own_status
from littlehorse._cli.commands.work.own_status import LOOP_ANSWER_SECONDS, SUPERVISOR_PIPE, ProcessFacts, Request
from littlehorse._cli.commands.work.probes import ProcessStatus
from littlehorse._cli.commands.work.process_claims import may_have_attempts

if TYPE_CHECKING:
    from littlehorse.config import LHConfig

_HANG_CHECK_SECONDS, _HANG_CHECKS = 7, 4
"""A process is killed if its event loop is blocked and no attempt has time left at this many checks in a row. Unlike
a time, their number does not grow while the whole machine is paused."""


class ChildProcess:
    """A worker process. Without `config`, it is never killed for hanging.

    With `has_own_session`, the programs that its tasks start get none of the command's signals, and die with it.
    """

    def __init__(
        self, command: Sequence[str], environment: Mapping[str, str], config: LHConfig | None, has_own_session: bool
    ) -> None:
        self.facts = ProcessFacts()
        self.has_hung = False
        self.exit_code = 0
        self._has_ended = threading.Event()
        self._sending = threading.RLock()
        self._next_status: Future[ProcessStatus] | None = None
        self._cleanup = contextlib.ExitStack()
        self._connection, child_end = Pipe()
        lifeline = os.pipe()
        os.set_inheritable(lifeline[0], True)
        with child_end:
            own_status.set_inheritable(child_end.fileno(), True)
            variables = {**environment, SUPERVISOR_PIPE: str(child_end.fileno())}
            self._process = subprocess.Popen(command, env=variables, close_fds=False, start_new_session=has_own_session)
        os.set_inheritable(lifeline[0], False)
        self.pid = self._process.pid
        self._group = self.pid if has_own_session else None
        self._tie_to_supervisor(*lifeline)
        self._reader = threading.Thread(target=self._read, name="lh-child", daemon=True)
        self._reader.start()
        if config is not None:
            threading.Thread(target=self._kill_when_hung, args=(config,), name="lh-hang", daemon=True).start()

    def _tie_to_supervisor(self, inherited: int, held: int) -> None:
        """Has Linux kill the process and its group when the supervisor's end of a pipe closes.

        O_ASYNC signals the owner of the `inherited` end when the `held` end closes, and F_SETSIG makes that SIGKILL.

        On other systems, a thread of the process ends it (`own_status.py`), but must first get the interpreter's lock.
        """
        self._cleanup.callback(os.close, inherited)
        self._cleanup.callback(os.close, held)
        if sys.platform == "linux":
            import fcntl

            fcntl.fcntl(inherited, fcntl.F_SETOWN, self.pid if self._group is None else -self._group)
            fcntl.fcntl(inherited, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(inherited, fcntl.F_SETFL, os.O_ASYNC)
            self._cleanup.callback(fcntl.fcntl, inherited, fcntl.F_SETFL, 0)

    def status(self) -> ProcessStatus:
        """Asks the process for its status. May be called from any thread; concurrent calls share a request."""
        if not self.facts.has_started:
            return ProcessStatus("starting")
        with self._sending:
            if self._next_status is None or self._next_status.done():
                self._next_status = Future()
                self._send("status")
            status = self._next_status
        try:
            return status.result(LOOP_ANSWER_SECONDS + 1)
        except TimeoutError:
            if self.facts.is_stopping or self._has_ended.is_set():
                return ProcessStatus("stopping")
            return ProcessStatus("stuck", ["it does not answer"])

    def on_replaced(self) -> None:
        """Tells the process that a successor has taken its place."""
        self._send("replaced")

    def send_signal(self, number: int) -> None:
        """Sends a signal. Windows would kill the process instead, so there the process raises the signal itself."""
        if sys.platform == "win32":
            self._send(number)
        elif not self._has_ended.is_set():
            os.kill(self.pid, number)

    def has_ended(self) -> bool:
        """Returns whether the process has ended. If it has died, kills the programs that its tasks started."""
        if not self._has_ended.is_set() and (code := self._process.poll()) is not None:
            self.exit_code = code
            self._has_ended.set()
            self._cleanup.close()
            if sys.platform != "win32" and code != 0 and self._group is not None:  # they must not overlap with retries
                with contextlib.suppress(ProcessLookupError, PermissionError):  # there are none
                    os.killpg(self._group, signal.SIGKILL)
            self._reader.join(1)  # for its last facts; a fork of the process may keep the pipe open
        return self._has_ended.is_set()

    def _send(self, request: Request) -> None:
        with self._sending, contextlib.suppress(OSError):  # it has ended, which `has_ended` finds out
            self._connection.send(request)

    def _read(self) -> None:
        with contextlib.suppress(EOFError, OSError):  # it has ended
            while True:
                self.facts, status = self._connection.recv()
                if status is not None and self._next_status is not None:
                    self._next_status.set_result(status)

    def _kill_when_hung(self, config: LHConfig) -> None:
        checks = 0
        while checks < _HANG_CHECKS:
            if self._has_ended.wait(_HANG_CHECK_SECONDS):
                return
            is_blocked = self.status().is_blocked and not self.facts.is_debugged
            checks = checks + 1 if is_blocked and not may_have_attempts(config, self.facts.workers) else 0
        print(f"lh: The event loop of worker process {self.pid} hangs.", file=sys.stderr, flush=True)
        self.has_hung = True
        self._process.kill()
