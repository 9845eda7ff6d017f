"""Sends the pings of a session, and notices when its connection has gone silent (04/E-2830, E-2831).

Unlike heartbeats, pings come from the event loop. The server withdraws the polls of a session whose pings stop.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable

import littlehorse.worker.settings as settings
from littlehorse._connection.debugger import is_debugged

_UNANSWERED_MIN = 3
"""Number of pings without any response after which a connection is replaced. Unlike a time, this count does not grow
while the process is paused."""

_UNANSWERED_MAX = 48
"""That number doubles up to this one with each replacement, because a large task may need longer on a slow link."""

_ANSWERED_BEFORE_RESET = 10
"""Number of the answered pings after which it is the minimum again."""


class Pings:
    """The pings of all connections that a session has, one after the other."""

    def __init__(self, send: Callable[[], None], on_silence: Callable[[], None]) -> None:
        self._send = send
        self._on_silence = on_silence
        self._timer: asyncio.TimerHandle | None = None
        self._limit = _UNANSWERED_MIN
        self._answered = 0
        self.unanswered = 0
        """Must be set to 0 with each response."""

    def start(self) -> None:
        """Must be called when a connection has opened."""
        self._answered = self.unanswered = 0
        if not is_debugged():  # a breakpoint would withdraw the polls, and a test's clock would stop waiting
            self._ping()

    def stop(self) -> None:
        """Must be called when the connection has ended."""
        if self._timer is not None:
            self._timer.cancel()

    def on_pong(self) -> None:
        """Must be called for each answer."""
        self._answered += 1
        if self._answered == _ANSWERED_BEFORE_RESET:
            self._limit = _UNANSWERED_MIN

    def _ping(self) -> None:
        if self._answered and self.unanswered >= self._limit:
            self._limit = min(2 * self._limit, _UNANSWERED_MAX)
            self._on_silence()
            return
        self.unanswered += 1
        self._send()
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(settings.SESSION_PING_SECONDS, self._ping, context=contextvars.Context())
