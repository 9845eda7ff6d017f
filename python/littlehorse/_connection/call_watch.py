"""Stops waiting for a call whose server the client has left, if it knows several servers (03/E-1331).

A client *leaves* a server when a probe finds another one in better health (`server_choice.py`). A slow call proves
nothing, so it only causes such a probe. A write is given up only if its server is silent. A server that is merely cut
off from its cluster says within seconds whether it has done anything, and the write can then go to another server.
"""

from __future__ import annotations

import asyncio
import contextvars
import threading
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Future, wait
from typing import TypeVar

from littlehorse._connection.server_choice import Health, Probe, ServerChoice, only_reads
from littlehorse.client_interceptors import unavailable

T = TypeVar("T")

SLOW_SECONDS = 1.0
"""Duration from which a call has its server probed, and the interval at which it looks at the result."""

_LEFT = "it has stopped responding, so later calls go to another server. This call may have taken effect"


class CallWatch:
    """Watches calls of one RPC to the server that is chosen at present, `server`; None if it is the only one."""

    def __init__(self, rpc: str, choice: ServerChoice, addresses: Sequence[str], probe: Probe) -> None:
        self._rpc = rpc
        self._choice = choice
        self._addresses = addresses
        self._probe = probe
        self.server = choice.server(addresses, probe) if len(addresses) > 1 else None

    def _is_lost(self) -> bool:
        assert self.server is not None
        self._choice.check_soon(self.server, self._addresses, self._probe)
        health = self._choice.left.get(self.server)
        return health is Health.SILENT or (only_reads(self._rpc) and health is Health.NOT_SERVING)

    def run(self, call: Callable[[], T]) -> T:
        """Returns the result of a blocking call. Raises its error, or UNAVAILABLE if it is given up.

        A blocking call cannot be interrupted, so it gets a thread, which ends at the call's deadline at the latest.
        """
        if self.server is None:
            return call()
        outcome: Future[T] = Future()

        def work() -> None:
            try:
                outcome.set_result(call())
            except BaseException as error:
                outcome.set_exception(error)

        try:
            threading.Thread(target=contextvars.copy_context().run, args=(work,), name="lh-call", daemon=True).start()
        except RuntimeError:  # the interpreter is exiting, or has no thread left
            return call()
        while not wait([outcome], SLOW_SECONDS).done:
            if self._is_lost() and not outcome.done():
                raise unavailable(_LEFT)
        return outcome.result()

    async def wait(self, call: Awaitable[T]) -> T:
        """Like `run`, for an asyncio call, which is cancelled if it is given up."""
        if self.server is None:
            return await call
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def check() -> None:
            nonlocal timer
            if self._is_lost():
                scope.reschedule(loop.time())
            else:
                timer = loop.call_later(SLOW_SECONDS, check)

        # The further calls of a batch must not wait a second each.
        timer = loop.call_later(0 if self._choice.has_left(self.server) else SLOW_SECONDS, check)
        try:
            async with asyncio.timeout(None) as scope:
                return await call
        except TimeoutError:
            if scope.expired():
                raise unavailable(_LEFT) from None
            raise
        finally:
            timer.cancel()
