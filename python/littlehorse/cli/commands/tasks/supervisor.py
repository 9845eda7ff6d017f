"""Runs `lh work --reload` as a child process, which the user's code may end: with `os._exit`, a crash or a signal."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence

from littlehorse.cli import tied_process
from littlehorse.cli.commands.tasks.reload import SUPERVISED, WAITING, Reloader

SAME_SIGNAL_SECONDS = 1
"""A program that starts `lh` may forward the Ctrl-C that the terminal has sent to both. That is still one signal."""


def stop_signals() -> list[signal.Signals]:
    """Returns the signals that stop workers. SIGHUP is among them unless `nohup` or the program has claimed it."""
    numbers = [signal.SIGINT, signal.SIGTERM]
    if sys.platform != "win32" and signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
        numbers.append(signal.SIGHUP)
    return numbers


def handle_stop_signals(stop: Callable[[int], None]) -> None:
    """Has each of those signals call `stop`, with the signal that child processes should get."""
    for number in stop_signals():
        signal.signal(number, lambda received, _: stop(received if received == signal.SIGINT else signal.SIGTERM))


class Supervisor:
    """Starts `lh` with these arguments. If it ends without being stopped, starts it again after the next change."""

    def __init__(self, source: str, arguments: Sequence[str], environment: Mapping[str, str]) -> None:
        self._source, self._arguments = source, arguments
        self._environment = {**environment, SUPERVISED: "1"}
        self._child: subprocess.Popen[str] | None = None
        self._signal = 0
        self._is_stopped = threading.Event()

    def run(self) -> int:
        """Runs until a signal or `stop`. Returns the exit code of the child as a shell reports it."""
        handle_stop_signals(self.stop)
        while not self._signal:
            with tied_process.running(self._arguments, env=self._environment) as self._child:
                if self._signal:  # it came while the child was starting
                    self._child.terminate()
                code = self._child.wait()
            if self._signal:
                return code if code >= 0 else 128 - code
            reloader = Reloader(self._source)
            reloader.add_packages_of(self._source)
            print(f"lh: The workers' process {ending_text(code)}.\n{WAITING}", file=sys.stderr, flush=True)
            reloader.wait_for_change(self._is_stopped)
            reloader.remove_compiled_code()
        return 128 + self._signal

    def stop(self, number: int = signal.SIGTERM) -> None:
        """Sends a signal to the child, and lets `run` return after its end."""
        self._signal = number
        if self._child is not None:
            self._child.send_signal(number)
        # A signal handler may have interrupted the thread that holds the lock of the event.
        threading.Thread(target=self._is_stopped.set, name="stop", daemon=True).start()


def ignore_forwarded_interrupts() -> None:
    """Raises KeyboardInterrupt once for a Ctrl-C that comes from both the terminal and the supervisor."""
    ignored_until = 0.0

    def interrupt(_number: int, _frame: object) -> None:
        nonlocal ignored_until
        if time.monotonic() >= ignored_until:
            ignored_until = time.monotonic() + SAME_SIGNAL_SECONDS
            raise KeyboardInterrupt

    signal.signal(signal.SIGINT, interrupt)


def ending_text(code: int) -> str:
    """Says how a process has ended, after its subject."""
    if code >= 0:
        return f"has ended with exit code {code}"
    return f"was ended by signal {-code} ({signal.strsignal(-code)})"
