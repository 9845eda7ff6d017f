"""Carries a session through the extension, whose thread does the work for each message.

Importing this module fails if the extension is not installed.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.key_proofs import proof_metadata
from littlehorse._core import SessionClient
from littlehorse.client_interceptors import OAuthCredentialsProvider, token_header
from littlehorse.config import LHConfig
from littlehorse.worker.transport import SessionError, extension_settings, leave_to_grpc


class ExtensionPipe:
    """Implements the `Pipe` of a session with an HTTP/2 connection of its own.

    Its heartbeats need no interpreter, so they continue while a function holds the global lock.

    Raises ValueError for an address that is not HOST:PORT, NotImplementedError in an event loop without `add_reader`,
    and OSError if no descriptor or thread is available.
    """

    def __init__(self, server: str, config: LHConfig, on_readable: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._client = SessionClient(server, **extension_settings(config))
        self._server = server
        self._config = config
        self._on_readable = on_readable
        self._token_error: SessionError | None = None
        self._is_closed = False
        self.send = self._client.send
        self._loop.add_reader(self._client.fileno(), on_readable)
        if (tokens := config._shared_tokens()) is None:
            self._open([])
        else:  # not in the loop's executor, which the functions of tasks may have filled
            threading.Thread(target=self._open_with_token, args=(tokens,), name="lh-token", daemon=True).start()

    def _open(self, metadata: list[tuple[str, str]]) -> None:
        metadata += proof_metadata(self._config)
        self._client.open(round(settings.SESSION_HEARTBEAT_SECONDS * 1000), time.monotonic(), metadata)

    def _open_with_token(self, tokens: OAuthCredentialsProvider) -> None:
        try:
            self._open([token_header(tokens.access_token())])
        except Exception as error:  # gRPC, too, fails a call with any error of the provider
            self._token_error = SessionError(grpc.StatusCode.UNAVAILABLE, str(error))
            with contextlib.suppress(RuntimeError):  # the loop was closed
                self._loop.call_soon_threadsafe(self._on_readable)
        if self._is_closed:
            self._client.cancel()

    def take(self) -> tuple[bytes | None, grpc.RpcError | None]:
        """See `Pipe`."""
        responses, end = self._client.take()
        if end is None:
            return responses, self._token_error
        number, message, _, _, is_handshake_refused = end
        if is_handshake_refused:
            leave_to_grpc(self._server, self._config, message)
        return responses, SessionError.from_status(number, message)

    def close(self) -> None:
        """See `Pipe`."""
        self._is_closed = True
        self._loop.remove_reader(self._client.fileno())
        self._client.cancel()
