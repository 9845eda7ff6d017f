"""Connects to the server, with the same LHC_ settings as every client (08 section 7)."""

from __future__ import annotations

import argparse
import math
import os
import sys
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from types import TracebackType
from typing import Any, NamedTuple

import grpc

from littlehorse._cli.access.sources import Contexts, Sources
from littlehorse._cli.access.stored_login import LoginCredentials, LoginStore
from littlehorse._cli.errors import CliError, explain
from littlehorse._connection import proxies
from littlehorse._connection.admin.client import AdminClient, is_admin_rpc, rpc_on
from littlehorse._connection.call_watch import CallWatch
from littlehorse._connection.channel_clients import ChannelClients
from littlehorse._connection.client_settings import OAUTH_AUDIENCE, OAUTH_SCOPE, ClientSettings
from littlehorse._connection.rpc import Method, Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.server_choice import (
    CONNECT_SECONDS,
    Health,
    ServerChoice,
    best_server,
    can_try_another,
    probe_channel,
)
from littlehorse._connection.trouble import check_certificates, has_no_leader
from littlehorse._connection.user_agent import USER_AGENT
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._values.files.stores import BlobStore
from littlehorse.client_interceptors import OAuthCredentialsProvider, retry_delay_seconds
from littlehorse.model import LittleHorseStub, StructDef, StructDefId

# Applies to responses only: a list or search may return many objects.
REPLY_BYTES_MAX = 64 << 20
CALL_SECONDS = 60.0

_RECONNECT_SECONDS = 1
"""Time between two attempts to reach a server during an outage."""


@dataclass(frozen=True, slots=True)
class ConnectionSettings:
    """Address, certificates, tenant and token source of a connection. `tenant` None = the server's default."""

    address: str
    is_tls: bool
    tenant: str | None
    ca_cert: Path | None
    client_cert: Path | None
    client_key: Path | None
    sources: Sources
    oauth: tuple[str | None, ...] | None = None
    """Client id, client secret, token endpoint, scope and audience; None = calls carry no such token."""
    login: LoginStore | None = None
    """The stored login of a person; None = the settings name no provider for logins."""
    listed: tuple[str, ...] = ()
    """The servers that may replace `address` if it fails."""

    @property
    def has_token(self) -> bool:
        """Whether calls carry a token; only encrypted ones do (08/C-2)."""
        return self.is_tls and (self.oauth is not None or (self.login is not None and self.login.exists()))

    @classmethod
    def of(cls, arguments: argparse.Namespace) -> ConnectionSettings:
        """Returns the settings of a command line."""
        return cls.read(config_file=arguments.config_file, context=arguments.context)

    @classmethod
    def read(
        cls, environment: Mapping[str, str] = os.environ, config_file: str | None = None, context: str | None = None
    ) -> ConnectionSettings:
        """Reads the sources in order of precedence, see `sources.py`. The default file is optional.

        Raises CliError for a file that cannot be read and for an invalid value.
        """
        sources = Contexts(environment).sources(config_file, context)
        settings = sources.load()
        try:
            oauth, login = _oauth(settings), LoginStore.of(settings, sources.credentials)
            found = cls(
                address=settings.address(),
                is_tls=settings.is_secure(),
                tenant=settings.tenant(),
                ca_cert=settings.file("LHC_CA_CERT"),
                client_cert=settings.file("LHC_CLIENT_CERT"),
                client_key=settings.file("LHC_CLIENT_KEY"),
                sources=sources,
                oauth=oauth if login is None else None,
                login=login,
                listed=tuple(settings.addresses()),
            )
            return replace(found, address=found._best_server())
        except ValueError as error:
            raise CliError(f"{error}.") from error

    def _best_server(self) -> str:
        """Probes the listed servers side by side, so that the waits for silent ones do not add up."""
        if len(self.listed) == 1:
            return self.listed[0]
        executor = ThreadPoolExecutor(len(self.listed))
        probes = {address: executor.submit(self._probe, address, CONNECT_SECONDS) for address in self.listed}
        executor.shutdown(wait=False)
        return best_server(self.listed, lambda address, _: probes[address].result())

    def _probe(self, address: str, seconds: float) -> Health:
        options = proxies.channel_options(address)
        if not self.is_tls:
            channel = grpc.insecure_channel(address, options)
        else:
            try:
                channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(*read_certificates(self)), options)
            except CliError:  # the first call reports it, and some commands make none
                return Health.DOWN
        with channel:
            return probe_channel(channel, seconds)


class _WithinQuotas(grpc.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Retries calls that a quota rejects, after the delay that the server names, as every client does (08/Q-8).

    The retries end after `CALL_SECONDS`, because a person waits for the command. Other rejections of an overloaded
    server are reported at once.
    """

    def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        deadline = time.monotonic() + CALL_SECONDS
        while True:
            outcome = continuation(client_call_details, request)
            is_quota = isinstance(outcome, grpc.RpcError) and refusal_reason(outcome).code == "QUOTA_EXCEEDED"
            delay = retry_delay_seconds(outcome) if is_quota else None
            if delay is None or time.monotonic() + delay > deadline:
                return outcome
            time.sleep(delay)


class Connection:
    """Calls RPCs by name. Use it as a context manager; failed calls raise `grpc.RpcError`."""

    def __init__(self, settings: ConnectionSettings) -> None:
        self.settings = settings
        self._metadata = [] if settings.tenant is None else [("tenantid", settings.tenant)]
        self._choice = ServerChoice(settings.address)
        self._bears_outages_until = -math.inf

    def bear_outages(self, until: float = math.inf) -> None:
        """Has `call` wait for a server up to this time of the monotonic clock. Only reads may follow (09/E-2851).

        A call is repeated during an outage, which would be unsafe for a write.
        """
        self._bears_outages_until = until

    @cached_property
    def _channel(self) -> grpc.Channel:
        return grpc.intercept_channel(self._plain_channel, _WithinQuotas())

    @cached_property
    def _plain_channel(self) -> grpc.Channel:
        """The channel. It opens on first use, as some commands need none. Raises CliError for invalid certificates."""
        address = self.settings.address
        options = [("grpc.max_receive_message_length", REPLY_BYTES_MAX), USER_AGENT, *proxies.channel_options(address)]
        options.append(("grpc.max_reconnect_backoff_ms", 1000 * _RECONNECT_SECONDS))
        if self.settings.is_tls:
            return grpc.secure_channel(address, credentials(self.settings), options)
        return grpc.insecure_channel(address, options)

    @cached_property
    def _stub(self) -> LittleHorseStub:
        return LittleHorseStub(self._channel)

    @cached_property
    def _admin(self) -> AdminClient:
        return AdminClient(self._channel)

    @property
    def clients(self) -> ChannelClients:
        """The channel and its two clients, for code that calls them itself. Their calls name no tenant."""
        return ChannelClients(self._channel, self._stub, self._admin)

    def call[Request, Response](
        self,
        rpc: Rpc[Request, Response],
        request: Request,
        seconds: float = CALL_SECONDS,
        metadata: tuple[tuple[str, str], ...] = (),
    ) -> Response:
        """Calls an RPC with this timeout, and returns its response. `metadata` applies to the contract's RPCs only.

        If the server fails, an RPC of the contract moves to another listed server, as in a client (03/E-1331). An
        administrative RPC does not move, because it may be about the server that is called.
        """
        has_warned = False
        while True:
            try:
                return self._call_any_server(rpc, request, seconds, metadata)
            except grpc.RpcError as error:
                # Only the default timeout indicates an outage. A caller that sets its own expects it to expire.
                is_silent = error.code() is grpc.StatusCode.DEADLINE_EXCEEDED and seconds == CALL_SECONDS
                is_outage = is_silent or error.code() is grpc.StatusCode.UNAVAILABLE
                if not is_outage or time.monotonic() >= self._bears_outages_until:
                    raise
                if not has_warned:
                    print(f"lh: {explain(error, self.settings.address)} Still waiting.", file=sys.stderr, flush=True)
                    has_warned = True
            time.sleep(_RECONNECT_SECONDS)

    def _call_any_server[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request, seconds: float, metadata: tuple[tuple[str, str], ...]
    ) -> Response:
        if is_admin_rpc(rpc):
            return self.call_admin(rpc, request, seconds)
        attempts_left = len(self.settings.listed)
        while True:
            attempts_left -= 1
            watch = CallWatch(rpc, self._choice, self.settings.listed, self.settings._probe)
            if watch.server not in (None, self.settings.address):
                self._move_to(str(watch.server))
            method: Method[Request, Response] = getattr(self._stub, rpc)
            try:
                return watch.run(partial(method, request, timeout=seconds, metadata=(*self._metadata, *metadata)))
            except grpc.RpcError as error:
                if attempts_left <= 0 or not (can_try_another(rpc, error) or has_no_leader(error.details())):
                    raise
                self._choice.forget(self.settings.address)

    def _move_to(self, address: str) -> None:
        """Opens the next channel to this server. The former channel closes after its last call."""
        self.settings = replace(self.settings, address=address)
        for name in ("_plain_channel", "_channel", "_stub", "_admin"):
            vars(self).pop(name, None)

    def call_admin[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request, seconds: float = CALL_SECONDS
    ) -> Response:
        """Calls an administrative RPC with this timeout; returns its response."""
        return self._admin.call(rpc, request, seconds, self._metadata)

    def call_with_metadata[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request
    ) -> tuple[Response, dict[str, str | bytes]]:
        """Calls an RPC; returns its response and the initial metadata."""
        reply, call = getattr(self._stub, rpc).with_call(request, timeout=CALL_SECONDS, metadata=self._metadata)
        return reply, dict(call.initial_metadata())

    def blobs(self) -> BlobStore:
        """Returns the blobs of the server. The interceptor for quotas would wait for each chunk before the next."""
        from littlehorse._values.files.server import ServerBlobs  # slow to import

        return ServerBlobs(lambda rpc: rpc_on(self._plain_channel, rpc), metadata=self._metadata)

    def struct_def(self, id: StructDefId) -> StructDef:
        """Calls GetStructDef."""
        found: StructDef = self.call(RPC.GetStructDef, id)
        return found

    def __enter__(self) -> Connection:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if "_plain_channel" in vars(self):
            self._plain_channel.close()


def _oauth(settings: ClientSettings) -> tuple[str | None, ...] | None:
    names = (
        "LHC_OAUTH_CLIENT_ID",
        "LHC_OAUTH_CLIENT_SECRET",
        "LHC_OAUTH_ACCESS_TOKEN_URL",
        OAUTH_SCOPE,
        OAUTH_AUDIENCE,
    )
    values = tuple(map(settings.get, names))
    return values if values[0] else None


class Certificates(NamedTuple):
    """The contents of the files for TLS, in the order in which gRPC takes them."""

    authority: bytes | None
    key: bytes | None
    certificate: bytes | None


def read_certificates(settings: ConnectionSettings) -> Certificates:
    """Reads the files for TLS. Raises CliError for files that cannot be used."""

    def content(name: str, path: Path | None) -> bytes | None:
        try:
            return None if path is None else path.read_bytes()
        except OSError as error:
            raise CliError(f"{name} names {path}, which cannot be read: {error.strerror}.") from error

    found = Certificates(
        content("LHC_CA_CERT", settings.ca_cert),
        content("LHC_CLIENT_KEY", settings.client_key),
        content("LHC_CLIENT_CERT", settings.client_cert),
    )
    try:
        check_certificates(*found)
    except ValueError as error:
        raise CliError(f"{error}.") from error
    return found


def credentials(settings: ConnectionSettings) -> grpc.ChannelCredentials:
    """Returns channel credentials with the certificates and, if there is one, the source of tokens. Raises CliError."""
    credentials = grpc.ssl_channel_credentials(*read_certificates(settings))
    if not settings.has_token:
        return credentials
    if settings.login is not None:
        settings.login.access_token()  # reports a missing or expired login before the first call
        provider: OAuthCredentialsProvider = LoginCredentials(settings.login)
    else:
        provider = OAuthCredentialsProvider(*settings.oauth or (None, None, None))
    return grpc.composite_channel_credentials(credentials, grpc.metadata_call_credentials(provider))
