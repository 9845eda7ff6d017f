"""Keeps the status of a worker process, and gives it to the supervisor through a pipe."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import os
import signal
import sys
import threading
import time
from dataclasses import asdict, dataclass, field
from multiprocessing import connection
from typing import TYPE_CHECKING, Literal

from littlehorse._cli.commands.work.probes import ProcessState, ProcessStatus
from littlehorse._connection.debugger import may_be_at_breakpoint

if TYPE_CHECKING:
    from littlehorse.worker import Workers

SUPERVISOR_PIPE = "LH_SUPERVISOR_PIPE"
"""Variable in the environment of a worker process, with the descriptor of that pipe."""

LOOP_ANSWER_SECONDS = 3
"""Time in which the event loop must answer a probe."""

# A pipe has a handle on Windows, and a descriptor everywhere else.
set_inheritable = getattr(os, "set_handle_inheritable", os.set_inheritable)
_open_pipe = getattr(connection, "PipeConnection", connection.Connection)

Request = Literal["status", "replaced"] | int
"""A message of the supervisor. A number is a signal to raise. The process sends pairs of its facts and its status."""


@dataclass(slots=True)
class ProcessFacts:
    """What the supervisor must know even if the process hangs or dies.

    `workers` has the numbers under which the process claims attempts, so that they can be ended after its death.
    `has_started` means that its workers were started, and `has_worked` that they have become ready.
    """

    workers: list[int] = field(default_factory=list)
    own_signals: list[int] = field(default_factory=list)
    """The signals that are left to its program, and do not stop it."""
    has_started: bool = False
    has_worked: bool = False
    wants_successor: bool = False
    is_stopping: bool = False
    is_debugged: bool = False


class OwnStatus:
    """The status of this process. `descriptor` is the value of SUPERVISOR_PIPE, or None without a supervisor."""

    def __init__(self, descriptor: str | None) -> None:
        from littlehorse.worker.session.claims import number_listeners

        self.facts = ProcessFacts()
        self.is_replaced = threading.Event()
        self.is_supervised = descriptor is not None
        self._running: tuple[Workers, asyncio.AbstractEventLoop] | None = None
        self._sending = threading.Lock()
        if descriptor is not None:
            set_inheritable(int(descriptor), False)
            self._connection = _open_pipe(int(descriptor))
            number_listeners.append(lambda number: self.update(workers=[*self.facts.workers, number]))
            threading.Thread(target=self._serve_supervisor, name="lh-supervisor", daemon=True).start()

    def update(self, status: ProcessStatus | None = None, **facts: bool | list[int]) -> None:
        """Changes facts, and sends all of them to the supervisor."""
        with self._sending, contextlib.suppress(OSError):  # without its supervisor, the process is about to end
            for name, value in facts.items():
                setattr(self.facts, name, value)
            if self.is_supervised:
                self._connection.send((self.facts, status))

    def on_started(self, workers: Workers) -> None:
        """Must be called in the event loop of the workers once they have started."""
        self._running = workers, asyncio.get_running_loop()
        self.update(has_started=True)

    def read(self) -> ProcessStatus:
        """Returns the status. It asks the event loop, and so finds out whether the loop is blocked."""
        if self._running is None or self.facts.is_stopping:  # a restart would only cut its last tasks short
            return ProcessStatus("stopping" if self._running else "starting", processor_seconds=time.process_time())
        workers, loop = self._running
        status: concurrent.futures.Future[ProcessStatus] = concurrent.futures.Future()
        try:
            loop.call_soon_threadsafe(lambda: status.set_result(_status_of(workers)))
            return status.result(LOOP_ANSWER_SECONDS)
        except TimeoutError, RuntimeError:  # RuntimeError: the loop has just been closed
            problem = f"its event loop has not answered for {LOOP_ANSWER_SECONDS} s"
            return ProcessStatus("stuck", [problem], processor_seconds=time.process_time())

    def _serve_supervisor(self) -> None:
        with contextlib.suppress(EOFError, OSError):  # the supervisor was killed
            while True:
                match self._connection.recv():
                    case "status":
                        self.update(self.read(), is_debugged=may_be_at_breakpoint())
                    case "replaced":
                        self.is_replaced.set()
                    case number:
                        signal.raise_signal(number)
        # The supervisor is gone, so this process ends too, with the programs of its tasks if it leads their group.
        if sys.platform != "win32" and os.getpgrp() == os.getpid():
            os.killpg(os.getpid(), signal.SIGKILL)
        os._exit(1)


def _status_of(workers: Workers) -> ProcessStatus:
    problems = [f"{name}: {problem}" for name, problem in workers.problems().items()]
    functions = {name: asdict(load) for name, load in workers.load().items()}
    state: ProcessState = "stopping" if workers._is_retiring else "stuck" if workers.is_stuck() else "working"
    return ProcessStatus(state, problems, functions, time.process_time())
