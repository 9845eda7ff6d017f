"""Stops waiting for a call whose server the client has left, if it knows several servers (03/E-1331).

A slow call proves nothing, so it only causes a probe. A write is given up only if its server is silent: one that is cut
off says within seconds whether it has done anything, and the write can then go to another server.
"""

from __future__ import annotations

import asyncio
import contextvars
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, wait
from typing import TypeVar

from littlehorse.client_interceptors import unavailable
from littlehorse.config import LHConfig
from littlehorse.connection.server_choice import Health, only_reads

T = TypeVar("T")

SLOW_SECONDS = 1.0
"""Duration from which a call has its server probed, and the interval at which it looks at the result."""

_LEFT = "it has stopped responding, so later calls go to another server. This call may have taken effect"


class CallWatch:
    """Watches calls of one RPC to the server that is chosen at present."""

    def __init__(self, config: LHConfig, rpc: str) -> None:
        self._config = config
        self._rpc = rpc
        self._server = config.bootstrap_server if len(config.bootstrap_servers) > 1 else None

    def _is_lost(self) -> bool:
        assert self._server is not None
        self._config._check_server(self._server)
        health = self._config._choice.left.get(self._server)
        is_read = only_reads(self._rpc) or self._rpc.startswith(("Await", "Follow"))
        return health is Health.SILENT or (is_read and health is Health.NOT_SERVING)

    def run(self, call: Callable[[], T]) -> T:
        """Returns the result of a blocking call. Raises its error, or UNAVAILABLE if it is given up.

        A blocking call cannot be interrupted, so it gets a thread, which ends at the call's deadline at the latest.
        """
        if self._server is None:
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
        """Does the same for an asyncio call, which is cancelled if it is given up."""
        if self._server is None:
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
        timer = loop.call_later(0 if self._config._choice.has_left(self._server) else SLOW_SECONDS, check)
        try:
            async with asyncio.timeout(None) as scope:
                return await call
        except TimeoutError:
            if scope.expired():
                raise unavailable(_LEFT) from None
            raise
        finally:
            timer.cancel()
