"""Calls other servers of the cluster when the server of a worker is unavailable."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable

import grpc

UNREACHABLE_CODES = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
"""Codes of an unavailable server. It may have executed the call, so the call must be safe to repeat."""


async def first_response[T](calls: Iterable[Callable[[], Awaitable[T]]], patience: float | None = None) -> T:
    """Returns the response of the first available server. Each element of `calls` calls another server.

    After `patience` seconds without a response, the next server is called as well, because a frozen server cannot be
    told from a slow one (03/E-1333). Without it, calls never overlap.

    Raises grpc.RpcError: the error of an available server, or that of the first call if no server is available.
    """
    if not (pending := list(calls)):
        raise ValueError("there is no other server to ask")
    call = pending.pop(0)
    if not pending:
        return await call()
    loop, is_waiting = asyncio.get_running_loop(), True
    others: asyncio.Task[T] | None = None

    def call_others() -> None:
        nonlocal others
        others = asyncio.create_task(first_response(pending, patience))
        others.add_done_callback(stop_waiting)

    def stop_waiting(done: asyncio.Task[T]) -> None:
        if not done.cancelled() and done.exception() is None and is_waiting:
            scope.reschedule(loop.time())

    timer = None if patience is None else loop.call_later(patience, call_others)
    try:
        try:
            async with asyncio.timeout(None) as scope:
                return await call()
        finally:
            is_waiting = False
            if timer is not None:
                timer.cancel()
    except TimeoutError:
        if others is None or not scope.expired():
            raise
        return others.result()
    except grpc.RpcError as error:
        if error.code() not in UNREACHABLE_CODES:
            raise
        try:
            return await (others or first_response(pending, patience))
        except grpc.RpcError as other_error:
            raise (error if other_error.code() in UNREACHABLE_CODES else other_error) from None
    finally:
        if others is not None:
            others.cancel()
