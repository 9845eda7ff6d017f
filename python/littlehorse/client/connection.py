"""Connects the client to the server. Both variants are written by hand, because they wait in different ways.

`call` makes one call, and `fetch_with` lends the connection to synchronous code that makes several. `persist` repeats a
read during an outage. `call_many` sends a batch on the direct channel (`direct.py`) if that is ready, and otherwise
through gRPC. It then repeats the requests that the direct channel has left to gRPC, that another server may take, or
for which the server has requested a delay.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar, cast

import grpc

from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc import Page, Paged, Rpc
from littlehorse._connection.server_choice import can_try_another
from littlehorse._connection.trace_context import call_options
from littlehorse.client.errors import (
    ClientError,
    NotAllowed,
    NotFound,
    TimedOut,
    Unreachable,
    as_client_errors,
    client_error,
)
from littlehorse.client.recent import Recent
from littlehorse.client.rpcs import AsyncRpcs, Rpcs, direct_channel
from littlehorse.client.waiting import ServerWaits, Wait
from littlehorse.client_interceptors import retry_delay_seconds, without_retries
from littlehorse.config import LHConfig, has_own_channels
from littlehorse.model.service_pb2_grpc import LittleHorseStub

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

CALL_SECONDS = 30.0
"""Deadline of a single call."""

T = TypeVar("T")


def _can_try_another(config: LHConfig, rpc: str, error: grpc.RpcError) -> bool:
    return len(config.bootstrap_servers) > 1 and can_try_another(rpc, error)


def _note_answers(direct: Any, outcomes: Sequence[Any]) -> None:
    """Tells the direct channel (`direct.py`), if any, that the server has answered gRPC, so that it may take over."""
    if direct is not None and outcomes and not isinstance(outcomes[-1], Exception):
        direct.has_answered = True


class Connection:
    """Makes blocking calls, by default with a deadline of `call_seconds`. It is thread-safe."""

    def __init__(self, config: LHConfig | None, call_seconds: float = CALL_SECONDS) -> None:
        self._call_seconds = call_seconds
        self._closes = config is None
        self.recent = Recent()
        self.config = LHConfig() if config is None else config
        self.waits = ServerWaits(is_possible=not has_own_channels(self.config))

    @property
    def rpcs(self) -> LittleHorseStub:
        """All RPCs of the contract."""
        return cast("LittleHorseStub", Rpcs(self.config))

    def call(self, rpc: Callable[..., T], request: Any, seconds: float | None = None) -> T:
        """Calls an RPC; returns its response. Raises ClientError."""
        address = self.config.bootstrap_server
        try:
            return rpc(request, timeout=self._call_seconds if seconds is None else seconds)
        except grpc.RpcError as error:
            raise client_error(error, address) from error

    def call_many[Request, Response](
        self, rpc: Rpc[Request, Response], requests: Sequence[Request], seconds: float | None = None
    ) -> list[Response | ClientError]:
        """Calls an RPC of the contract concurrently; returns the response or the ClientError of each request."""
        seconds = self._call_seconds if seconds is None else seconds
        address = self.config.bootstrap_server
        try:
            results = self.config._watch(rpc).run(partial(self._call_all, rpc, requests, seconds))
        except grpc.RpcError as error:
            results = [error] * len(requests)
        answered, outcomes, is_down = time.monotonic(), [], False
        for request, result in zip(requests, results, strict=True):
            if not isinstance(result, grpc.RpcError):
                outcomes.append(result)
                continue
            delay = retry_delay_seconds(result) if self.config.grpc_resource_exhausted_retry else None
            # Calls are repeated one by one, so each could wait for the deadline of a silent server.
            if is_down or (delay is None and not _can_try_another(self.config, rpc, result)):
                outcomes.append(client_error(result, address))
                continue
            time.sleep(max(answered + (delay or 0) - time.monotonic(), 0))
            try:
                outcomes.append(self.call(getattr(self.rpcs, rpc), request, seconds))
            except ClientError as repeated:
                outcomes.append(repeated)
                is_down = isinstance(repeated, (TimedOut, Unreachable))
        return outcomes

    def _call_all(self, rpc: str, requests: Sequence[Any], seconds: float) -> list[Any]:
        """Returns the response or the grpc.RpcError of each request."""
        direct = direct_channel(self.config, rpc, is_async=False)
        if direct is None or not direct.is_ready():
            answers = self._call_through_grpc(rpc, requests, seconds)
            _note_answers(direct, answers)
            return answers
        results: list[Any] = direct.call_all(rpc, requests, seconds, **call_options(rpc))
        # A proxy that closes its connections after a number of requests refuses the further ones.
        if unsent := [position for position, result in enumerate(results) if direct.needs_grpc(result)]:
            again = self._call_through_grpc(rpc, [requests[position] for position in unsent], seconds)
            for position, result in zip(unsent, again, strict=True):
                results[position] = result
        return results

    def _call_through_grpc(self, rpc: str, requests: Sequence[Any], seconds: float) -> list[Any]:
        method, calls = getattr(self.config.stub(), rpc), []
        try:
            with without_retries():
                for request in requests:
                    calls.append(method.future(request, timeout=seconds, **call_options(rpc)))
            return [error if isinstance(error := call.exception(), grpc.RpcError) else call.result() for call in calls]
        except BaseException:
            for call in calls:
                call.cancel()
            raise

    def read(self, rpc: Callable[..., T], id: Any) -> T | None:
        """Returns an object; None if it does not exist or the client may not read it. Raises ClientError."""
        try:
            return self.call(rpc, id)
        except NotFound, NotAllowed:
            return None

    def results[Item](self, rpc: Callable[..., Page[Item]], request: Paged) -> Iterator[Item]:
        """Yields the results of all pages, each fetched when it is needed. Changes the bookmark of the request."""
        while True:
            page = self.call(rpc, request)
            yield from page.results
            if not page.HasField("bookmark"):
                return
            request.bookmark = page.bookmark

    def fetch_with(self, fetch: Callable[[Call], T]) -> T:
        """Returns the result of `fetch`, which gets a function that calls RPCs by name. Raises ClientError."""
        rpcs = self.rpcs

        def call(name: str, request: Any) -> Any:
            return getattr(rpcs, name)(request, timeout=self._call_seconds)

        with as_client_errors(self.config.bootstrap_server):
            return fetch(call)

    def call_admin[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request, seconds: float = CALL_SECONDS, channel: str = "default"
    ) -> Response:
        """Calls an RPC that is no part of the contract, on a channel with this name. Raises ClientError."""
        with as_client_errors(self.config.bootstrap_server):
            call = partial(rpc_on(self.config.channel(name=channel), rpc), request, timeout=seconds)
            return self.config._watch(rpc).run(call)

    def persist(self, wait: Wait, read: Callable[..., T], *arguments: Any) -> T:
        """Returns the result of a read that belongs to a wait, and repeats it during an outage. Raises ClientError."""
        while True:
            with wait:
                return read(*arguments)
            self.sleep(wait.retry_delay())

    def sleep(self, seconds: float) -> None:
        """Sleeps."""
        time.sleep(seconds)

    def call_blocking(self, function: Callable[[], T]) -> T:
        """Returns the result of a function that blocks."""
        return function()

    def close(self) -> None:
        """Ends all waits. Closes the connection, unless its config was given by the caller."""
        self.waits.closings += 1
        if self._closes:
            self.config.close()


class AsyncConnection:
    """Makes asynchronous calls, in any event loop."""

    def __init__(self, config: LHConfig | None) -> None:
        self._closes = config is None
        self.recent = Recent()
        self.config = LHConfig() if config is None else config
        self.waits = ServerWaits(is_possible=not has_own_channels(self.config))

    @property
    def address(self) -> str:
        """HOST:PORT of the server, for error messages."""
        return self.config.bootstrap_server

    @property
    def rpcs(self) -> LittleHorseAsyncStub:
        """All RPCs of the contract, for the running event loop."""
        return cast("LittleHorseAsyncStub", AsyncRpcs(self.config))

    async def call(self, rpc: Callable[..., Awaitable[T]], request: Any, seconds: float = CALL_SECONDS) -> T:
        """Calls an RPC; returns its response. Raises ClientError."""
        address = self.address
        try:
            return await rpc(request, timeout=seconds)
        except grpc.RpcError as error:
            raise client_error(error, address) from error

    async def call_many[Request, Response](
        self, rpc: Rpc[Request, Response], requests: Sequence[Request], seconds: float = CALL_SECONDS
    ) -> list[Response | ClientError]:
        """Calls an RPC of the contract concurrently; returns the response or the ClientError of each request."""
        address, direct = self.address, direct_channel(self.config, rpc, is_async=True)
        is_direct = direct is not None and direct.is_ready()
        method = partial(direct.start, rpc) if is_direct else getattr(self.config.stub(async_channel=True), rpc)
        calls = [method(request, timeout=seconds, **call_options(rpc)) for request in requests]

        async def repeat(position: int) -> None:
            try:
                outcomes[position] = await self.call(getattr(self.rpcs, rpc), requests[position], seconds)
            except ClientError as error:
                outcomes[position] = error

        outcomes, unsent, watch = [], [], self.config._watch(rpc)
        try:
            for position, call in enumerate(calls):
                try:
                    outcomes.append(await watch.wait(call))
                except grpc.RpcError as error:
                    outcomes.append(client_error(error, address))
                    if (is_direct and direct.needs_grpc(error)) or _can_try_another(self.config, rpc, error):
                        unsent.append(position)
        except BaseException:
            for call in calls:
                call.cancel()
            raise
        _note_answers(None if is_direct else direct, outcomes)
        await asyncio.gather(*map(repeat, unsent))
        return outcomes

    async def read(self, rpc: Callable[..., Awaitable[T]], id: Any) -> T | None:
        """Returns an object; None if it does not exist or the client may not read it. Raises ClientError."""
        try:
            return await self.call(rpc, id)
        except NotFound, NotAllowed:
            return None

    async def results[Item](self, rpc: Callable[..., Awaitable[Page[Item]]], request: Paged) -> AsyncIterator[Item]:
        """Yields the results of all pages, each fetched when it is needed. Changes the bookmark of the request."""
        while True:
            page = await self.call(rpc, request)
            for result in page.results:
                yield result
            if not page.HasField("bookmark"):
                return
            request.bookmark = page.bookmark

    async def fetch_with(self, fetch: Callable[[Call], T]) -> T:
        """Returns the result of `fetch`, which gets a function that calls RPCs by name. Raises ClientError.

        `fetch` is synchronous, so it runs in a thread. Its calls run in the event loop.
        """
        rpcs, loop = self.rpcs, asyncio.get_running_loop()

        async def send(name: str, request: Any) -> Any:
            return await getattr(rpcs, name)(request, timeout=CALL_SECONDS)

        def call(name: str, request: Any) -> Any:
            return asyncio.run_coroutine_threadsafe(send(name, request), loop).result()

        with as_client_errors(self.address):
            return await asyncio.to_thread(fetch, call)

    async def call_admin[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request, seconds: float = CALL_SECONDS, channel: str = "default"
    ) -> Response:
        """Calls an RPC that is no part of the contract, on a channel with this name. Raises ClientError."""
        with as_client_errors(self.address):
            call = rpc_on(self.config.channel(name=channel, async_channel=True), rpc)(request, timeout=seconds)
            return await self.config._watch(rpc).wait(call)

    async def persist(self, wait: Wait, read: Callable[..., Awaitable[T]], *arguments: Any) -> T:
        """Returns the result of a read that belongs to a wait, and repeats it during an outage. Raises ClientError."""
        while True:
            with wait:
                return await read(*arguments)
            await self.sleep(wait.retry_delay())

    async def sleep(self, seconds: float) -> None:
        """Sleeps."""
        await asyncio.sleep(seconds)

    async def call_blocking(self, function: Callable[[], T]) -> T:
        """Returns the result of a function that blocks, which runs in a thread."""
        return await asyncio.to_thread(function)

    async def close(self) -> None:
        """Ends all waits. Closes the connection, unless its config was given by the caller."""
        self.waits.closings += 1
        if self._closes:
            await self.config.aclose()
