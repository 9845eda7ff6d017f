"""Runs the workers of a test, in its event loop or in a thread."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack
from datetime import datetime
from types import TracebackType
from typing import Any, Self

from littlehorse._connection import real_time
from littlehorse.testing import clock, django_clock
from littlehorse.worker import Workers
from littlehorse.worker.step_workers import TaskFunctions


class ReadyWorkers(Workers):
    """Workers for `async with` or `with`. The block begins when the server knows them, so `skip` waits for them."""

    def __init__(self, functions: TaskFunctions, server_time: Callable[[], datetime], **options: Any) -> None:
        super().__init__(functions, **options)
        self._server_time = server_time
        self._clock_patch = ExitStack()

    async def __aenter__(self) -> Self:
        await super().__aenter__()
        try:
            self._clock_patch.enter_context(django_clock.following(self._server_time))
            await self.ready()
        except BaseException as error:
            await self.__aexit__(type(error), error, error.__traceback__)
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        with self._clock_patch:
            await super().__aexit__(kind, error, traceback)

    def __enter__(self) -> Self:
        clock.require_no_loop("write `async with server.workers(...)`")
        self._entered = Future[None]()
        self._block_ended = Future[None]()
        self._exited = Future[None]()
        self._thread = threading.Thread(target=self._run, name="lh-test-workers", daemon=True)
        self._thread.start()
        try:
            self._entered.result()
        except BaseException:
            self._block_ended.set_result(None)  # the test may have been interrupted while the workers were starting
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._block_ended.set_result(None)
        self._thread.join()
        self._exited.result()

    def _run(self) -> None:
        try:
            asyncio.run(self._serve())
        except BaseException as error:  # the thread of the test raises it
            (self._exited if self._entered.done() else self._entered).set_exception(error)
        else:
            self._exited.set_result(None)

    async def _serve(self) -> None:
        # freezegun would stop the timers of the loop.
        vars(asyncio.get_running_loop())["time"] = real_time.monotonic
        async with self:
            self._entered.set_result(None)
            await asyncio.wrap_future(self._block_ended)
