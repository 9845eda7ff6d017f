"""Handles the signals of `lh work` (09/E-2842)."""

import asyncio
import contextlib
import signal
import sys

SAME_SIGNAL_SECONDS = 1
"""A program that starts `lh` may forward the Ctrl-C that the terminal has sent to both. That is still one signal."""


def stop_signals() -> list[signal.Signals]:
    """Returns the signals that stop workers. SIGHUP is among them unless `nohup` or the program has claimed it."""
    numbers = [signal.SIGINT, signal.SIGTERM]
    if sys.platform != "win32" and signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
        numbers.append(signal.SIGHUP)
    return numbers


def program_signals() -> list[signal.Signals]:
    """Returns the signals that a program may handle itself, for example to reopen its log or to print its stacks."""
    if sys.platform == "win32":
        return []
    numbers = [signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2]
    return [number for number in numbers if signal.getsignal(number) is not signal.SIG_IGN]


def handle_stop_signals() -> asyncio.Event:
    """Returns an event that the first signal to stop sets. A second signal ends the process."""
    from littlehorse.worker.calling.forks import isolate_forks

    numbers = stop_signals()
    loop, is_signalled = asyncio.get_running_loop(), asyncio.Event()

    def on_signal() -> None:
        is_signalled.set()
        loop.call_later(SAME_SIGNAL_SECONDS, restore_defaults)

    def restore_defaults() -> None:
        for number in numbers:
            with contextlib.suppress(NotImplementedError):
                loop.remove_signal_handler(number)
            signal.signal(number, signal.SIG_DFL)  # a KeyboardInterrupt would still wait for the threads of tasks

    for number in numbers:
        try:
            loop.add_signal_handler(number, on_signal)
        except NotImplementedError:  # an event loop without signal support, as on Windows
            signal.signal(number, lambda _number, _frame: loop.call_soon_threadsafe(on_signal))
    isolate_forks(always=True, handled=numbers)
    return is_signalled
