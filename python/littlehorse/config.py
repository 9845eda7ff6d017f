"""Provides the settings of a client, and creates channels from them (spec 09 section 3)."""

from __future__ import annotations

import os
import uuid
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, overload

import grpc
import grpc.aio

from littlehorse._connection import client_settings, proxies, redirection, user_agent
from littlehorse._connection.call_watch import CallWatch
from littlehorse._connection.channel_cache import ChannelCache
from littlehorse._connection.loopback import is_loopback
from littlehorse._connection.server_choice import (
    AsyncFailureObserver,
    FailureObserver,
    Health,
    ServerChoice,
    order_of_process,
    probe_channel,
)
from littlehorse._connection.trouble import check_certificates
from littlehorse.client_interceptors import (
    AsyncStreamStreamMetadataInterceptor,
    AsyncStreamUnaryMetadataInterceptor,
    AsyncUnaryStreamMetadataInterceptor,
    AsyncUnaryUnaryMetadataInterceptor,
    AsyncUnaryUnaryRetryInterceptor,
    MetadataInterceptor,
    OAuthCredentialsProvider,
    RetryInterceptor,
)
from littlehorse.logs import Log
from littlehorse.model.service_pb2_grpc import LittleHorseStub

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

PREFIXES = client_settings.PREFIXES
TLS_PROTOCOL = client_settings.TLS_PROTOCOL
PLAINTEXT_PROTOCOL = client_settings.PLAINTEXT_PROTOCOL
ALLOWED_PROTOCOLS = client_settings.ALLOWED_PROTOCOLS

API_HOST = client_settings.API_HOST
API_PORT = client_settings.API_PORT
API_PROTOCOL = client_settings.API_PROTOCOL
CLIENT_CERT = "LHC_CLIENT_CERT"
CLIENT_KEY = "LHC_CLIENT_KEY"
CA_CERT = "LHC_CA_CERT"
TENANT_ID = client_settings.TENANT_ID
OAUTH_CLIENT_ID = "LHC_OAUTH_CLIENT_ID"
OAUTH_CLIENT_SECRET = "LHC_OAUTH_CLIENT_SECRET"
OAUTH_TOKEN_ENDPOINT_URL = "LHC_OAUTH_ACCESS_TOKEN_URL"
GRPC_KEEPALIVE_TIME_MS = "LHC_GRPC_KEEPALIVE_TIME_MS"
GRPC_KEEPALIVE_TIMEOUT_MS = "LHC_GRPC_KEEPALIVE_TIMEOUT_MS"
GRPC_RESOURCE_EXHAUSTED_RETRY = "LHC_GRPC_RESOURCE_EXHAUSTED_RETRY"
NUM_WORKER_THREADS = "LHW_NUM_WORKER_THREADS"
TASK_WORKER_ID = "LHW_TASK_WORKER_ID"
TASK_WORKER_VERSION = "LHW_TASK_WORKER_VERSION"


def read_binary(file_path: str | Path) -> bytes:
    """Returns the content of a file. The published client has this function both here and in `utils`."""
    return Path(file_path).read_bytes()


class _TlsFiles(NamedTuple):
    authority: bytes | None
    key: bytes | None
    certificate: bytes | None


class ChannelId:
    """Key of a cached channel. Instances are equal if their values are."""

    def __init__(self, server: str, name: str, is_async: bool) -> None:
        self.server = server
        self.name = name
        self.is_async = is_async

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ChannelId) and self._parts() == other._parts()

    def __hash__(self) -> int:
        return hash(self._parts())

    def __str__(self) -> str:
        return str({"server": self.server, "is_async": self.is_async, "name": self.name})

    def _parts(self) -> tuple[str, str, bool]:
        return self.server, self.name, self.is_async


class LHConfig:
    """Settings from the environment, dicts and properties files. The environment takes precedence (PY-7).

    Can be used as a context manager, which closes the synchronous channels at the end.
    """

    _log = Log("config", former="LHConfig")
    _reconnections = 0
    _has_warned_about_plaintext = False

    def __init__(self) -> None:
        self._settings = client_settings.ClientSettings()
        # The program's defaults name its real server, which a test must not reach.
        if redirection.current is None:
            self._settings.load_program_defaults()
        self._choice = ServerChoice(order=order_of_process)
        self._channels = ChannelCache()
        self._valid_tls_files: dict[tuple[str | None, ...], _TlsFiles] = {}
        self._tls_pauses: dict[str, float] = {}
        """Times of the monotonic clock until which the extension leaves a server to gRPC (09/E-1871)."""

    # While a test redirects the program to its server, a config that the program has created earlier gets its settings
    # from that test. A config that was created during the same test keeps its own.
    @property
    def _settings(self) -> client_settings.ClientSettings:
        test = redirection.current
        if test is None or test is self._test_at_creation:
            return self._own_settings
        return test.settings_for(self._own_settings)

    @_settings.setter
    def _settings(self, settings: client_settings.ClientSettings) -> None:
        self._own_settings = settings
        self._test_at_creation = redirection.current

    def __str__(self) -> str:
        return "\n".join(
            f"{key}={'******' if 'SECRET' in key or 'PASSWORD' in key or 'CODE_KEY' in key else value}"
            for key, value in self._settings.items()
        )

    def __enter__(self) -> LHConfig:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def load(self, source: str | Path | dict[str, Any]) -> None:
        """Adds the settings of a dict or a properties file to those loaded before (PY-7).

        The file may be in UTF-8 or UTF-16. Raises ValueError for another kind of source and for an invalid properties
        file, OSError if the file cannot be read.
        """
        self._settings.load(source)

    def get(self, key: str) -> str | None:
        """Returns the value of a key, or None."""
        return self._settings.get(key)

    def get_or_set_default(self, key: str, default: str) -> str:
        """Returns the value of a key. A missing one is set to `default` for the lifetime of this object (PY-8)."""
        return self._settings.get_or_set_default(key, default)

    @property
    def bootstrap_server(self) -> str:
        """`host:port` of the first server to connect to. Raises ValueError if the settings are invalid.

        If LHC_API_HOST lists several servers, separated by commas, each process picks a working server at random. When
        it is unavailable, stops answering or is cut off from the others, later calls use another one.
        """
        addresses = self.bootstrap_servers
        if len(addresses) == 1:
            return addresses[0]
        return self._choice.server(addresses, self._probe)

    def _watch(self, rpc: str) -> CallWatch:
        """Returns the watch for a call to the bootstrap server."""
        return CallWatch(rpc, self._choice, self.bootstrap_servers, self._probe)

    def _check_server(self, server: str) -> None:
        """Finds out in the background whether to leave a server."""
        self._choice.check_soon(server, self.bootstrap_servers, self._probe)

    def _probe(self, server: str, seconds: float) -> Health:
        """Probes a server on a channel without interceptors and access tokens, which could delay the answer."""

        def establish() -> grpc.Channel:
            options = self._channel_options(server)
            if self.is_secure():
                return grpc.secure_channel(server, self._tls_credentials(), options=options)
            return grpc.insecure_channel(server, options=options)

        channel = self._channels.get(("probe", server), False, self._certificate_times(), establish)
        return probe_channel(channel.wrapped, seconds)

    @property
    def bootstrap_servers(self) -> list[str]:
        """`host:port` of all servers that LHC_API_HOST lists."""
        return self._settings.addresses()

    @property
    def ca_cert(self) -> bytes | None:
        """Root certificates (None = those of the system). The file is read each time."""
        return self._settings.file_content(CA_CERT)

    @property
    def client_key(self) -> bytes | None:
        """Private key of the client, for mutual TLS. The file is read each time."""
        return self._settings.file_content(CLIENT_KEY)

    @property
    def client_cert(self) -> bytes | None:
        """Certificate of the client, for mutual TLS. The file is read each time."""
        return self._settings.file_content(CLIENT_CERT)

    @property
    def tenant_id(self) -> str | None:
        """Tenant of all calls. None or empty means the server's default tenant."""
        return self.get(TENANT_ID)

    @property
    def code_keys(self) -> tuple[str, ...]:
        """Keys for the stored code of workflows: the first one signs, and all are accepted. Raises ValueError."""
        return self._settings.code_keys()

    def is_secure(self) -> bool:
        """Returns whether TLS is used; raises ValueError for an unknown protocol."""
        return self._settings.is_secure()

    @property
    def task_worker_id(self) -> str:
        """Id of all workers that use this object. It is random unless configured."""
        return self.get_or_set_default(TASK_WORKER_ID, f"worker-{uuid.uuid4().hex}")

    @property
    def oauth_client_id(self) -> str | None:
        """Client id for the token endpoint."""
        return self.get(OAUTH_CLIENT_ID)

    def has_authentication(self) -> bool:
        """Returns whether calls carry an access token."""
        return bool(self.oauth_client_id)

    @property
    def oauth_client_secret(self) -> str | None:
        """Client secret for the token endpoint."""
        return self.get(OAUTH_CLIENT_SECRET)

    @property
    def oauth_token_endpoint_url(self) -> str | None:
        """URL of the token endpoint."""
        return self.get(OAUTH_TOKEN_ENDPOINT_URL)

    @property
    def grpc_keepalive_time_ms(self) -> int:
        """Milliseconds between pings on an idle connection."""
        return self._settings.whole_number(GRPC_KEEPALIVE_TIME_MS, 45000)

    @property
    def grpc_keepalive_timeout_ms(self) -> int:
        """Milliseconds after which an unanswered ping closes the connection."""
        return self._settings.whole_number(GRPC_KEEPALIVE_TIMEOUT_MS, 5000)

    @property
    def grpc_resource_exhausted_retry(self) -> bool:
        """Whether calls are retried after a delay when an overloaded server requests it (PY-14)."""
        return self.get_or_set_default(GRPC_RESOURCE_EXHAUSTED_RETRY, "true").lower() != "false"

    @property
    def num_worker_threads(self) -> int:
        """Maximum number of concurrent tasks of one worker for each server that it is connected to."""
        return self._settings.whole_number(NUM_WORKER_THREADS, client_settings.WORKER_THREADS_DEFAULT)

    @property
    def task_log_level(self) -> int | None:
        """Lowest level of the records of a task's `logging` that are stored with its attempt; None if none is."""
        return self._settings.task_log_level()

    @property
    def worker_version(self) -> str:
        """Version that workers report to the server."""
        return self.get_or_set_default(TASK_WORKER_VERSION, "")

    def _tls_credentials(self) -> grpc.ChannelCredentials:
        return grpc.ssl_channel_credentials(*self._tls_files())

    def _tls_files(self) -> _TlsFiles:
        """Returns the content of the certificate files. Raises ValueError or OSError if they have never been usable.

        A renewal replaces one file after the other, and the last files that matched are used meanwhile (09/E-6730).
        """
        paths = tuple(map(self.get, (CA_CERT, CLIENT_KEY, CLIENT_CERT)))
        try:
            files = _TlsFiles(self.ca_cert, self.client_key, self.client_cert)
            check_certificates(*files)
        except (ValueError, OSError) as error:
            if paths not in self._valid_tls_files:
                raise
            self._log.warning("The former certificates stay in use, because the new ones are unusable: %s", error)
            return self._valid_tls_files[paths]
        self._valid_tls_files[paths] = files
        return files

    def _credentials(self) -> grpc.ChannelCredentials:
        """Returns the credentials of a TLS channel, with a call credential if OAuth is configured."""
        channel_credentials = self._tls_credentials()
        if (tokens := self._shared_tokens()) is None:
            return channel_credentials
        return grpc.composite_channel_credentials(channel_credentials, grpc.metadata_call_credentials(tokens))

    def _shared_tokens(self) -> OAuthCredentialsProvider | None:
        """Returns the source of tokens that all connections share; None if calls carry none, as without TLS."""
        if not (self.is_secure() and self.has_authentication()):
            return None
        client = self.oauth_client_id, self.oauth_client_secret, self.oauth_token_endpoint_url
        request = *client, self.get(client_settings.OAUTH_SCOPE), self.get(client_settings.OAUTH_AUDIENCE)
        shared = self._channels.get(("tokens", request), False, None, lambda: OAuthCredentialsProvider(*request))
        return shared.wrapped  # type: ignore[no-any-return]

    def _channel_options(self, target: str) -> list[tuple[str, int | str]]:
        # Newer versions of gRPC ignore the keepalive timeout, and wait a minute unless `ping_timeout_ms` is set. That
        # applies to all pings, even during a call, so our default would close connections to a server that is only
        # slow. It is therefore set only if the user has chosen a timeout.
        has_timeout = self._settings.is_given(GRPC_KEEPALIVE_TIMEOUT_MS)
        return [
            *([("grpc.http2.ping_timeout_ms", self.grpc_keepalive_timeout_ms)] if has_timeout else []),
            *proxies.channel_options(target),
            user_agent.USER_AGENT,
            ("grpc.keepalive_time_ms", self.grpc_keepalive_time_ms),
            ("grpc.keepalive_timeout_ms", self.grpc_keepalive_timeout_ms),
            ("grpc.keepalive_permit_without_calls", 1),
            ("grpc.http2.max_pings_without_data", 0),
            # gRPC's default backoff grows to two minutes, in which a worker would get tasks but no leases after an
            # outage.
            ("grpc.max_reconnect_backoff_ms", 1000),
            # gRPC shares a connection between channels with equal options, even one that a process has inherited.
            ("littlehorse.process_id", os.getpid()),
            ("littlehorse.generation", ChannelCache.generation),
        ]

    def _reconnect(self) -> None:
        """Gives the next calls of the running event loop new connections, because the present ones may be dead."""
        self._reconnections += 1
        ChannelCache.generation += 1
        self._channels.forget_running_loop()

    @overload
    def establish_channel(self, server: str | None = None, async_channel: Literal[False] = False) -> grpc.Channel: ...

    @overload
    def establish_channel(self, server: str | None = None, *, async_channel: Literal[True]) -> grpc.aio.Channel: ...

    @overload
    def establish_channel(self, server: str | None, async_channel: Literal[True]) -> grpc.aio.Channel: ...

    def establish_channel(
        self, server: str | None = None, async_channel: bool = False
    ) -> grpc.Channel | grpc.aio.Channel:
        """Creates a channel to `server` (`host:port`; None = the bootstrap server), synchronous or for asyncio (PY-11).

        Raises ValueError for an unknown protocol or invalid certificates, OSError for unreadable ones.
        """
        target = server or self.bootstrap_server
        secure = self.is_secure()
        if not secure:
            self._warn_about_plaintext(target)
        return self._async_channel(target, secure) if async_channel else self._sync_channel(target, secure)

    def exclusive_channel(self, server: str) -> Any:
        """Creates a synchronous channel with a new connection, which no other channel shares. The caller closes it."""
        return self._sync_channel(server, self.is_secure(), ("grpc.use_local_subchannel_pool", 1))

    @classmethod
    def _warn_about_plaintext(cls, target: str) -> None:
        """Logs a warning once per process, because a program has at least one channel for each worker.

        Connections within this machine need no encryption.
        """
        if not LHConfig._has_warned_about_plaintext and not is_loopback(target):
            LHConfig._has_warned_about_plaintext = True
            cls._log.warning(
                "The connection to %s is not encrypted (set LHC_API_PROTOCOL to TLS to change that)", target
            )

    def _sync_channel(self, target: str, secure: bool, *more_options: tuple[str, int]) -> grpc.Channel:
        options = [*self._channel_options(target), *more_options]
        if secure:
            channel = grpc.secure_channel(target, self._credentials(), options=options)
        else:
            channel = grpc.insecure_channel(target, options=options)
        # Registers all methods. Interceptors would do it at the first call, which crashes gRPC on a closed channel.
        LittleHorseStub(channel)
        if self.tenant_id:
            channel = grpc.intercept_channel(channel, MetadataInterceptor(self.tenant_id))
        if len(self.bootstrap_servers) > 1:
            observer = FailureObserver(partial(self._choice.forget, target), partial(self._check_server, target))
            channel = grpc.intercept_channel(channel, observer)
        # The interceptor that is added last runs first, so that every retry passes through the others again.
        retries = RetryInterceptor(partial(self._choice.has_left, target))
        return grpc.intercept_channel(channel, retries) if self.grpc_resource_exhausted_retry else channel

    def _async_channel(self, target: str, secure: bool) -> grpc.aio.Channel:
        options = self._channel_options(target)
        retries = AsyncUnaryUnaryRetryInterceptor(partial(self._choice.has_left, target))
        interceptors: list[Any] = [retries] if self.grpc_resource_exhausted_retry else []
        if len(self.bootstrap_servers) > 1:
            interceptors.append(
                AsyncFailureObserver(partial(self._choice.forget, target), partial(self._check_server, target))
            )
        if self.tenant_id:
            interceptors.append(AsyncUnaryUnaryMetadataInterceptor(self.tenant_id))
        interceptors += [
            AsyncStreamStreamMetadataInterceptor(self.tenant_id),
            AsyncStreamUnaryMetadataInterceptor(self.tenant_id),
            AsyncUnaryStreamMetadataInterceptor(self.tenant_id),
        ]
        if secure:
            return grpc.aio.secure_channel(target, self._credentials(), options=options, interceptors=interceptors)
        return grpc.aio.insecure_channel(target, options=options, interceptors=interceptors)

    @overload
    def stub(
        self, server: str | None = None, name: str = "default", async_channel: Literal[False] = False
    ) -> LittleHorseStub: ...

    @overload
    def stub(
        self, server: str | None = None, name: str = "default", *, async_channel: Literal[True]
    ) -> LittleHorseAsyncStub: ...

    @overload
    def stub(self, server: str | None, name: str, async_channel: Literal[True]) -> LittleHorseAsyncStub: ...

    def stub(
        self, server: str | None = None, name: str = "default", async_channel: bool = False
    ) -> LittleHorseStub | LittleHorseAsyncStub:
        """Returns a client for `server` (None = the bootstrap server). Equal arguments share a channel (PY-12).

        With `async_channel`, the calls of the client must be awaited. Such a channel is shared within one event loop
        only. A channel that was closed is replaced, and so is one whose certificates were renewed.
        """
        return self._shared_channel(server, name, async_channel).new_stub()  # type: ignore[no-any-return]

    @overload
    def channel(
        self, server: str | None = None, name: str = "default", async_channel: Literal[False] = False
    ) -> grpc.Channel: ...

    @overload
    def channel(
        self, server: str | None = None, name: str = "default", *, async_channel: Literal[True]
    ) -> grpc.aio.Channel: ...

    @overload
    def channel(self, server: str | None = None, name: str = "default", async_channel: bool = False) -> Any: ...

    def channel(self, server: str | None = None, name: str = "default", async_channel: bool = False) -> Any:
        """Returns the channel that `stub` uses for the same arguments, for RPCs that are not part of the contract."""
        return self._shared_channel(server, name, async_channel)

    def _shared_channel(self, server: str | None, name: str, is_async: bool) -> Any:
        target = server or self.bootstrap_server

        def establish() -> grpc.Channel | grpc.aio.Channel:
            return self.establish_channel(target, async_channel=True) if is_async else self.establish_channel(target)

        # A channel sends the tenant that it started with, and `load` may have set another one since.
        id = ChannelId(target, name, is_async), self.tenant_id
        return self._channels.get(id, is_async, self._certificate_times(), establish)

    def _certificate_times(self) -> list[int] | None:
        """Returns when each certificate file was changed; None while one is missing because it is being replaced."""
        try:
            return [os.stat(path).st_mtime_ns for path in map(self.get, (CA_CERT, CLIENT_KEY, CLIENT_CERT)) if path]
        except OSError:
            return None

    def close(self) -> None:
        """Closes the synchronous channels. `stub` opens new ones if necessary."""
        self._channels.close()

    async def aclose(self) -> None:
        """Closes the synchronous channels and those of the running event loop."""
        self.close()
        await self._channels.aclose()


_own_methods = LHConfig.stub, LHConfig.establish_channel
_tls_methods = LHConfig._credentials, LHConfig._tls_credentials, LHConfig._channel_options, LHConfig.exclusive_channel


def has_own_channels(config: LHConfig) -> bool:
    """Returns whether the program creates its channels or clients itself, by a subclass or a mock.

    It may intercept the contract, so no call may take another path.
    """
    return (getattr(config.stub, "__func__", None), getattr(config.establish_channel, "__func__", None)) != _own_methods


def has_own_credentials(config: LHConfig) -> bool:
    """Returns whether a subclass or a mock decides how connections are secured, which only gRPC can follow."""
    return any(getattr(getattr(config, each.__name__), "__func__", None) is not each for each in _tls_methods)
