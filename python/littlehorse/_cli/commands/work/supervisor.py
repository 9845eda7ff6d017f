"""Runs the worker processes of `lh work` and `lh dev`, and replaces those that retire, hang or die (09/E-4620).

The supervisor never imports the program. `child_process.py` has its view of a process, `own_status.py` the process's
end of their connection, and `retirement.py` the reasons for which a process asks for a successor.
"""

from __future__ import annotations

import contextlib
import os
import queue
import signal
import sys
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from littlehorse._cli.commands.work.child_process import ChildProcess
from littlehorse._cli.commands.work.probes import ProcessStatus
from littlehorse._cli.commands.work.process_claims import report_death
from littlehorse._cli.commands.work.reload import WAITING, Reloader
from littlehorse._cli.commands.work.signals import program_signals, stop_signals

if TYPE_CHECKING:
    from littlehorse.config import LHConfig

IS_SUCCESSOR = "LH_IS_SUCCESSOR"
"""Variable in the environment of a process. It is empty unless an earlier process of this command has worked."""

_CHECK_SECONDS = 0.1
"""Interval at which the processes are checked."""

_DELAY_MIN_SECONDS, _DELAY_MAX_SECONDS = 0.5, 30
"""Delay before a dead process is replaced. It doubles each time that a process has lived for less than the maximum."""


@dataclass(slots=True)
class _ProcessSlot:
    """One working process and its successors. `start_time` is when the process has started, or the next will start."""

    number: int
    child: ChildProcess | None = None
    start_time: float = 0
    delay: float = _DELAY_MIN_SECONDS

    def status(self) -> ProcessStatus:
        return ProcessStatus("starting") if (child := self.child) is None else child.status()


class Supervisor:
    """Runs a command as child processes. `config` leads to the servers that have their attempts.

    With a `count`, dead processes are replaced. With a `watched_source`, they are replaced after its next change.
    Otherwise, there is one process, and its death ends the supervisor.
    """

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        config: LHConfig | None = None,
        count: int | None = None,
        watched_source: str | None = None,
    ) -> None:
        # At a terminal, a single process stays in the foreground, so that Ctrl-Z and prompts for passwords work.
        has_own_session = sys.platform != "win32" and (count is not None or not os.isatty(0))
        self._start_child = partial(ChildProcess, command, config=config, has_own_session=has_own_session)
        self._environment = environment
        self._config = config
        self._calls = ThreadPoolExecutor(thread_name_prefix="lh-claims")
        self._watched_source = watched_source
        self.ends_with_child = count is None and watched_source is None
        self._slots = [_ProcessSlot(number + 1) for number in range(count or 1)]
        self._retiring: list[ChildProcess] = []
        self._signals: queue.SimpleQueue[int] = queue.SimpleQueue()
        self._is_stopping = self._has_worked = False
        self._exit_code = 0

    def statuses(self) -> list[ProcessStatus]:
        """Returns the status of each working process. May be called from any thread."""
        with ThreadPoolExecutor(len(self._slots)) as threads:
            return list(threads.map(_ProcessSlot.status, self._slots))

    def stop(self) -> None:
        """Has the effect of SIGTERM. May be called from any thread."""
        self._signals.put(signal.SIGTERM)

    def run(self) -> int:
        """Runs until it is stopped and all processes have ended. Returns an exit code, or the negative of a signal."""
        stopping = stop_signals()
        for number in stopping + program_signals():
            signal.signal(number, lambda received, _frame: self._signals.put(received))
        while not self._is_stopping or self._children():
            for slot in self._slots:
                self._check(slot)
            for child in [child for child in self._retiring if child.has_ended()]:
                self._retiring.remove(child)
                self._end_attempts(child)
                if self._is_stopping and child.exit_code == 1:  # it has results that no server has confirmed
                    self._exit_code = 1
            self._reap_orphans()
            with contextlib.suppress(queue.Empty):
                received = self._signals.get(timeout=_CHECK_SECONDS)
                is_claimed = any(received in child.facts.own_signals for child in self._children())
                self._pass_on(received, stops=received in stopping and not is_claimed)
        self._calls.shutdown()
        return self._exit_code

    def _children(self) -> list[ChildProcess]:
        return [slot.child for slot in self._slots if slot.child is not None] + self._retiring

    def _pass_on(self, number: int, stops: bool) -> None:
        self._is_stopping |= stops
        for child in self._children():
            child.send_signal(signal.SIGTERM if stops and number != signal.SIGINT else number)

    def _check(self, slot: _ProcessSlot) -> None:
        if (child := slot.child) is not None:
            has_ended = child.has_ended()
            self._has_worked |= child.facts.has_worked
            # At most as many processes retire as work, so that their memory stays bounded.
            if child.facts.wants_successor and (has_ended or len(self._retiring) < len(self._slots)):
                child.on_replaced()
                self._retiring.append(child)
                slot.child = None
            elif has_ended:
                slot.child = None
                self._end_attempts(child)
                self._on_ended(slot, child)
        elif not self._is_stopping and self._signals.empty() and time.monotonic() >= slot.start_time:
            slot.child = self._start_child({**self._environment, IS_SUCCESSOR: "1" if self._has_worked else ""})
            slot.start_time = time.monotonic()

    def _end_attempts(self, child: ChildProcess) -> None:
        if child.exit_code != 0 and self._config is not None:
            self._calls.submit(report_death, self._config, child.facts.workers)

    def _on_ended(self, slot: _ProcessSlot, child: ChildProcess) -> None:
        """After the end of a process, ends the command, waits for an edit, or schedules a restart."""
        code = child.exit_code
        # A successor may fail to start only because its predecessor still holds a port or a lock.
        is_failed_successor = self._has_worked and not child.facts.has_worked
        ends_command = self.ends_with_child and not is_failed_successor and not child.has_hung
        if self._is_stopping:
            if ends_command or child.facts.has_worked or self._watched_source is not None:
                self._exit_code = code or self._exit_code
        elif self._watched_source is not None:
            reloader = Reloader(self._watched_source)
            reloader.add_packages_of(self._watched_source)
            print(f"lh: The workers' process {_ending(code)}.\n{WAITING}", file=sys.stderr, flush=True)
            reloader.wait_for_change(lambda: not self._signals.empty())
        elif ends_command or (code > 0 and not self._has_worked):
            if code < 0:
                print(f"lh: The workers' process {_ending(code)}.", file=sys.stderr, flush=True)
            self._exit_code = code
            self._pass_on(signal.SIGTERM, stops=True)
        else:
            if time.monotonic() - slot.start_time >= _DELAY_MAX_SECONDS:
                slot.delay = _DELAY_MIN_SECONDS
            text = f"lh: Worker process {slot.number} {_ending(code)}. Another starts in {slot.delay:g} s."
            print(text, file=sys.stderr, flush=True)
            slot.start_time = time.monotonic() + slot.delay
            slot.delay = min(2 * slot.delay, _DELAY_MAX_SECONDS)

    def _reap_orphans(self) -> None:
        """Keeps the programs that process 1 of a container inherits from staying behind as zombies."""
        if sys.platform == "linux" and os.getpid() == 1 and (own := {child.pid for child in self._children()}):
            while (ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and ended.si_pid not in own:
                os.waitpid(ended.si_pid, 0)


def _ending(code: int) -> str:
    if code >= 0:
        return f"has ended with exit code {code}"
    return f"was ended by signal {-code} ({signal.strsignal(-code)})"
