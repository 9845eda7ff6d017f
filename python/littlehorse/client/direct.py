"""Starts and reads runs through the extension, which takes a fraction of the processor time of gRPC's calls.

gRPC makes the first call to a server, and the first after the server was unavailable. So it still diagnoses what is
wrong with a connection, and a program that makes a single call never loads the extension. gRPC also
makes the calls that need a new token, so nothing here waits for one.

`has_answered` chooses between the two routes. A successful call through gRPC sets it, after which `is_ready` connects
the extension. An unavailable server or a refused token clears it. If the extension cannot connect at all,
`_is_supported` becomes False, and the channel uses gRPC for good.

The asynchronous channel collects the calls of one turn of the event loop in `_unsent`, and hands them to the extension
together. The extension makes a file descriptor readable when it has results, which `_receive` gives to the futures in
`_calls` by their numbers.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

import grpc
import grpc.aio

from littlehorse._connection.server_choice import had_no_effect
from littlehorse._connection.trouble import NOT_SENT
from littlehorse.client_interceptors import STATUS_DETAILS_HEADER, OAuthCredentialsProvider
from littlehorse.logs import Log
from littlehorse.model import WfRun

if TYPE_CHECKING:
    from littlehorse._core import UnaryClient

Metadata = Sequence[tuple[str, str]]

PATHS = {
    "RunWf": "/littlehorse.LittleHorse/RunWf",
    "GetWfRun": "/littlehorse.LittleHorse/GetWfRun",
    "AwaitWfRun": "/lhadmin.Admin/AwaitWfRun",
    "RunAndAwaitWf": "/lhadmin.Admin/RunAndAwaitWf",
}
"""The RPCs that take this path. Each returns a WfRun."""

_CODES = {code.value[0]: code for code in grpc.StatusCode}
_log = Log("client")


class _DirectChannel:
    """A connection to `server`, which is HOST:PORT.

    Parameters: `settings` returns the keywords of `UnaryClient`, or raises ValueError if only gRPC can connect;
    `on_unavailable` gets the error of each call that finds the server unavailable; `tokens` is the provider of gRPC's
    channels, if calls carry a token.

    Attributes:
        has_answered: Whether the server has answered the latest call. Callers set it after a call through gRPC.
    """

    def __init__(
        self,
        server: str,
        settings: Callable[[], dict[str, Any]],
        on_unavailable: Callable[[str, bool], None] = lambda error, is_handshake_refused: None,
        tokens: OAuthCredentialsProvider | None = None,
    ) -> None:
        self.has_answered = False
        self._tokens = tokens
        self._token_header: Metadata = ()
        self._server = server
        self._on_unavailable = on_unavailable
        self._settings = settings
        self._client: UnaryClient | None = None
        self._is_supported = True

    def is_ready(self) -> bool:
        """Returns whether the next call can go through the extension."""
        if self.has_answered and self._is_supported and self._client is None:
            try:
                self._client = self._connect()
            except (ImportError, NotImplementedError, ValueError, OSError) as error:
                # No extension, no `add_reader` in the event loop, a setting that only gRPC supports, or no descriptor.
                _log.debug("Calling %s without the extension: %s", self._server, error)
                self._is_supported = False
        if self._tokens is not None:
            if (header := self._tokens.cached_header()) is None:
                return False
            self._token_header = (header,)
        return self.has_answered and self._client is not None

    def needs_grpc(self, outcome: object) -> bool:
        """Returns whether gRPC must repeat a call: no server has accepted it, or its token may have expired since."""
        return isinstance(outcome, grpc.RpcError) and (had_no_effect(outcome) or self._is_token_refused(outcome.code()))

    def _is_token_refused(self, code: grpc.StatusCode) -> bool:
        return self._tokens is not None and code is grpc.StatusCode.UNAUTHENTICATED

    def _time_for_grpc(self, error: grpc.RpcError, timeout: float, began: float) -> float:
        """Returns the timeout with which gRPC repeats a failed call. Raises the error if it must not."""
        # A token expires during a call only while an overloaded server delays it, and each attempt has the full time.
        left = timeout if self._is_token_refused(error.code()) else began + timeout - time.monotonic()
        if left <= 0 or not self.needs_grpc(error):
            raise error
        return left

    def _connect(self) -> UnaryClient:
        from littlehorse._core import UnaryClient  # the extension may not be installed

        return UnaryClient(self._server, **self._settings())

    def _outcome(self, result: bytes | tuple[int, str, bytes, bool, bool]) -> WfRun | grpc.RpcError:
        if isinstance(result, bytes):
            return WfRun.FromString(result)
        number, message, details, was_sent, is_handshake_refused = result
        code = _CODES.get(number, grpc.StatusCode.UNKNOWN)
        if code is grpc.StatusCode.UNAVAILABLE:
            self.has_answered = False
            self._on_unavailable(message, is_handshake_refused)
        elif self._is_token_refused(code):
            self.has_answered = False
        trailers = grpc.aio.Metadata((STATUS_DETAILS_HEADER, details)) if details else grpc.aio.Metadata()
        text = message if was_sent else f"{NOT_SENT} to {self._server}: {message}"
        return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), trailers, text, None)


class DirectChannel(_DirectChannel):
    """Makes blocking calls. It is thread-safe."""

    def call(
        self, through_grpc: Callable[[str], Any], rpc: str, request: Any, timeout: float, metadata: Metadata = ()
    ) -> WfRun:
        """Calls an RPC, if necessary with the function that `through_grpc` returns for it. Raises grpc.RpcError."""
        if self.is_ready():
            began = time.monotonic()
            (outcome,) = self.call_all(rpc, [request], timeout, metadata)
            if isinstance(outcome, WfRun):
                return outcome
            timeout = self._time_for_grpc(outcome, timeout, began)
        run: WfRun = through_grpc(rpc)(request, timeout=timeout, metadata=metadata)
        self.has_answered = True
        return run

    def call_all(
        self, rpc: str, requests: Sequence[Any], timeout: float, metadata: Metadata = ()
    ) -> list[WfRun | grpc.RpcError]:
        """Makes concurrent calls, once `is_ready`. Returns the response or the error of each."""
        assert self._client is not None
        messages = [request.SerializeToString() for request in requests]
        results = self._client.call_all(PATHS[rpc], messages, (*metadata, *self._token_header), timeout)
        return [self._outcome(result) for result in results]

    def close(self) -> None:
        """Does nothing: the connection ends with the last reference, when no thread waits for a call any more."""


class _Call(asyncio.Future[WfRun]):
    """A call in flight, which ends when the future is cancelled."""

    channel: AsyncDirectChannel
    number: int

    def cancel(self, msg: Any = None) -> bool:
        self.channel.cancel(self.number)
        return super().cancel(msg)


class AsyncDirectChannel(_DirectChannel):
    """Makes calls in one event loop. The loop refers to it only while there are calls, so it needs no `close`."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._loop = asyncio.get_running_loop()
        self._numbers = itertools.count()
        self._calls: dict[int, _Call] = {}
        self._unsent: list[tuple[int, str, bytes, Metadata, float]] = []

    def _connect(self) -> UnaryClient:
        client = super()._connect()
        self._loop.remove_reader(client.fileno())  # raises if the loop cannot watch descriptors
        return client

    async def call(
        self, through_grpc: Callable[[str], Any], rpc: str, request: Any, timeout: float, metadata: Metadata = ()
    ) -> WfRun:
        """See `DirectChannel.call`."""
        if self.is_ready():
            began = time.monotonic()
            try:
                return await self.start(rpc, request, timeout, metadata)
            except grpc.RpcError as error:
                timeout = self._time_for_grpc(error, timeout, began)
        run: WfRun = await through_grpc(rpc)(request, timeout=timeout, metadata=metadata)
        self.has_answered = True
        return run

    def start(self, rpc: str, request: Any, timeout: float, metadata: Metadata = ()) -> asyncio.Future[WfRun]:
        """Starts a call, once `is_ready`. The future raises grpc.RpcError."""
        assert self._client is not None
        call = _Call(loop=self._loop)
        call.channel, call.number = self, next(self._numbers)
        if not self._unsent:
            self._loop.call_soon(self._send)
        headers = (*metadata, *self._token_header)
        self._unsent.append((call.number, PATHS[rpc], request.SerializeToString(), headers, timeout))
        if not self._calls:
            self._loop.add_reader(self._client.fileno(), self._receive)
        self._calls[call.number] = call
        return call

    def _send(self) -> None:
        """Sends the calls of one turn of the event loop together, except for those that were cancelled."""
        assert self._client is not None
        unsent, self._unsent = [each for each in self._unsent if each[0] in self._calls], []
        try:
            self._client.start(unsent)
        except ValueError:  # a header of one call must not fail the others
            for each in unsent:
                try:
                    self._client.start([each])
                except ValueError as error:
                    if (call := self._take_call(each[0])) is not None:
                        call.set_exception(error)

    def cancel(self, number: int) -> None:
        """Cancels a call, unless it has ended."""
        if self._take_call(number) is not None and self._client is not None:
            self._client.cancel(number)

    def _take_call(self, number: int) -> _Call | None:
        call = self._calls.pop(number, None)
        if call is not None and not self._calls and self._client is not None:
            self._loop.remove_reader(self._client.fileno())
        return call

    def _receive(self) -> None:
        assert self._client is not None
        for number, result in self._client.take():
            if (call := self._take_call(number)) is None:  # it was cancelled
                continue
            try:
                outcome: WfRun | Exception = self._outcome(result)
            except Exception as error:  # a response that cannot be decoded must not leave the other calls waiting
                outcome = error
            if isinstance(outcome, WfRun):
                call.set_result(outcome)
            else:
                call.set_exception(outcome)

    async def close(self, grace: float | None = None) -> None:
        """Cancels the calls in flight, as a channel of gRPC does."""
        for call in list(self._calls.values()):
            call.cancel()
