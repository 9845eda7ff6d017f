"""Connects the event loop to the server, and decides which token a request of a program passes on."""

from __future__ import annotations

import asyncio
import hmac
import re
import time
from typing import Any

import grpc
from google.protobuf.empty_pb2 import Empty
from starlette.requests import Request

from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.proxies import proxy_of
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_channel import (
    CertificateVersion,
    ServerChannel,
    certificate_version,
    channel_arguments,
)
from littlehorse._web.settings.process import WebSettings
from littlehorse.client.direct import AsyncDirectChannel
from littlehorse.client.waiting import ServerWaits

# Tokens with some hundred groups have half of this.
TOKEN_LENGTH_MAX = 16 << 10
TOKEN = re.compile(r"[\x21-\x7e]+")
# A remote server may be restarted with other settings. Each check is a refused call in its audit log.
CHECK_INTERVAL_SECONDS = 30.0
CHECK_SECONDS = 10.0
# Each call names its tenant, and the HTTP client decides whether to repeat a refused call.
_DIRECT_SETTINGS: dict[str, Any] = {
    "tenant": None,
    "keepalive_ms": 45_000,
    "keepalive_timeout_ms": 20_000,
    "waits_when_exhausted": False,
}
OPEN_SERVER = (
    "The server accepts calls without a token, so its dashboard does not serve other machines. Start the server with "
    "--oauth-issuer or --oauth-introspect-url."
)


def check_demands_tokens(channel: ServerChannel) -> bool:
    """Returns whether the server refuses a call without a token. Raises RequestError if it does not answer."""
    try:
        channel.connect().stub.Whoami(Empty(), timeout=CHECK_SECONDS)
    except grpc.RpcError as error:
        if error.code() is grpc.StatusCode.UNAUTHENTICATED:
            return True
        raise RequestError(503, "UNAVAILABLE", "The server cannot be reached.") from error
    return False


class ServerAccess:
    """The server as routes on the event loop see it. `shared` is the channel of the routes that run in threads."""

    def __init__(self, settings: WebSettings) -> None:
        self.settings = settings
        self.target = settings.server
        self.tenant = settings.server.tenant
        self.shared = ServerChannel(settings.server)
        self._is_published = settings.is_published
        self._channel: grpc.aio.Channel | None = None
        self._version: CertificateVersion = None
        self._direct_channel: AsyncDirectChannel | None = None
        self.waits = ServerWaits()
        self._check: asyncio.Future[bool] | None = None
        # No check is ever due if only this machine is served, or if the server is known to demand tokens.
        self._checked_until = 0.0 if self._is_published and not settings.is_server_checked else float("inf")

    def channel(self) -> grpc.aio.Channel:
        """Returns the channel, which connects on first use. Raises RequestError."""
        version = certificate_version(self.target)
        if self._channel is None or version not in (None, self._version):
            address, credentials, options = channel_arguments(self.target)
            if credentials is None:
                self._channel = grpc.aio.insecure_channel(address, options)
                if proxy_of(address) is None:
                    self._direct_channel = AsyncDirectChannel(address, _DIRECT_SETTINGS.copy)
            else:
                self._channel = grpc.aio.secure_channel(address, credentials, options)
            self._version = version
        return self._channel

    def direct_channel(self) -> AsyncDirectChannel | None:
        """Returns the channel for starts and waits, after `channel`; None if the server needs TLS or a proxy."""
        return self._direct_channel

    async def credentials(self, request: Request) -> tuple[tuple[str, str], ...]:
        """Returns the metadata with the caller's token, which the server checks. Raises RequestError."""
        header = request.headers.get("authorization")
        if header is None and not self._is_published and not self.target.code:
            return ()
        scheme, _, token = (header or "").partition(" ")
        token = token.strip()
        if scheme.lower() != "bearer" or len(token) > TOKEN_LENGTH_MAX or not TOKEN.fullmatch(token):
            raise RequestError(401, "UNAUTHENTICATED", "Send a token in the header `Authorization: Bearer TOKEN`.")
        if not self.target.code:
            return (("authorization", f"Bearer {token}"),)
        if not hmac.compare_digest(self.target.code, token.upper()):
            raise RequestError(401, "UNAUTHENTICATED", "The token must be the code that `lh dashboard` shows.")
        return ()

    async def require_known_caller(self, request: Request) -> None:
        """Raises RequestError unless the server accepts the caller's token, or needs none."""
        metadata = await self.credentials(request)
        try:
            await rpc_on(self.channel(), RPC.Whoami)(Empty(), metadata=metadata, timeout=CHECK_SECONDS)
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.UNAUTHENTICATED:
                raise RequestError(401, "UNAUTHENTICATED", error.details() or "The token is invalid.") from error
            # A caller without rights in the default tenant is known too.
            if error.code() is not grpc.StatusCode.PERMISSION_DENIED:
                raise RequestError(503, "UNAVAILABLE", "The server cannot be reached.") from error

    def base_url(self, request: Request) -> str:
        """Returns the address of the dashboard for callers; it ends with `/`."""
        return self.settings.url or f"{request.scope['scheme']}://{request.headers['host']}/"

    async def require_authenticating_server(self) -> None:
        """Raises RequestError if other machines are served and the server may not demand tokens."""
        if time.monotonic() < self._checked_until:
            return
        if self._check is None or self._check.done():
            self._check = asyncio.get_running_loop().run_in_executor(None, check_demands_tokens, self.shared)
        if not await asyncio.shield(self._check):
            raise RequestError(503, "open server", OPEN_SERVER)
        self._checked_until = time.monotonic() + CHECK_INTERVAL_SECONDS

    async def close(self) -> None:
        """Closes the channels."""
        self.shared.close()
        if self._channel is not None:
            await self._channel.close(None)
