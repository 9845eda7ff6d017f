"""Selects the transport between a worker and its server: the extension if possible, else grpc.aio."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Protocol

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.config import LHConfig, has_own_channels, has_own_credentials
from littlehorse.connection.proxies import proxy_of
from littlehorse.connection.trust_roots import trusted_roots
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import PollTaskRequest, PollTaskResponse, ReportTaskRun
from littlehorse.worker.grpc_transport import GrpcTransport
from littlehorse.worker.slots import Slots

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker.connection", former="LHConnection")

_TLS_REFUSED = "the TLS handshake was refused"
"""Part of the extension's errors (rust/lh_core/src/worker_client/tls.rs)."""

TLS_PAUSE_SECONDS = 60.0
"""Time for which gRPC makes the calls after such an error. The server may get another certificate meanwhile."""


class Transport(Protocol):
    """Sends the polls and reports of one connection, within one event loop."""

    async def serve(self) -> None:
        """Opens a PollTask stream with one poll for each free slot, and passes on the responses.

        Returns when the stream ends or is aborted, raises when it breaks.
        """

    def use(self, client: LittleHorseAsyncStub) -> None:
        """Sets the client for the next stream and later reports: its certificates may have been renewed."""

    def abort(self) -> None:
        """Ends the stream. Pending claims are lost."""

    def report(self, report: ReportTaskRun) -> Awaitable[None]:
        """Makes one attempt to send a report. Errors are raised immediately or by the awaitable.

        Raises ReportTooLarge for a report of more than REPORT_MAX_BYTES, which no server accepts.
        """

    def close(self) -> None:
        """Releases all resources. The transport cannot be used afterwards."""


def open_transport(
    server: str,
    config: LHConfig,
    client: LittleHorseAsyncStub,
    poll: PollTaskRequest,
    slots: Slots,
    on_response: Callable[[PollTaskResponse, float], None],
) -> Transport:
    """Returns the fastest transport that supports the configuration. Must be called in the event loop.

    Parameters: `poll` is the request of every poll; `on_response` gets each response, which owns the slot of its poll,
    and the `time.monotonic` at which the oldest pending poll was sent.
    """
    # With TLS, only sessions use the extension: this transport would outlive its token and its certificates.
    if not config.is_secure() and can_use_extension(server, config):
        try:
            from littlehorse.worker.extension_transport import ExtensionTransport  # the extension may not be installed

            return ExtensionTransport(server, config, poll, slots, on_response)
        except ImportError:
            _log.info("Connecting to %s without the extension, which is not installed", server)
        except (NotImplementedError, ValueError, OSError) as error:
            # No `add_reader` in the event loop, an address that only gRPC supports, or no descriptor.
            _log.info("Connecting to %s without the extension: %s", server, error)
    return GrpcTransport(client, poll, slots, on_response)


def can_use_extension(server: str, config: LHConfig) -> bool:
    """Returns whether calls need no proxy, and may take the extension at present."""
    return is_extension_allowed(server, config) and proxy_of(server) is None


def is_extension_allowed(server: str, config: LHConfig) -> bool:
    """Returns whether neither the program nor a refused handshake requires gRPC. It is cheap enough for each call."""
    is_paused = server in config._tls_pauses and time.monotonic() < config._tls_pauses[server]
    return settings.USE_EXTENSION and not (is_paused or has_own_channels(config))


def pause_if_refused(server: str, config: LHConfig, error: str) -> None:
    """Leaves a server to gRPC if the extension has refused its certificate. gRPC accepts it, or explains why not."""
    if _TLS_REFUSED in error and is_extension_allowed(server, config):
        _log.info("Connecting to %s without the extension: %s", server, error[error.rindex(_TLS_REFUSED) :])
        config._tls_pauses[server] = time.monotonic() + TLS_PAUSE_SECONDS


def _certificates(config: LHConfig) -> tuple[bytes, tuple[bytes, bytes] | None]:
    if has_own_credentials(config):
        raise ValueError("the program creates its credentials itself")
    key, certificate = config.client_key, config.client_cert
    return trusted_roots(config.ca_cert), (key or b"", certificate or b"") if key or certificate else None


def extension_settings(config: LHConfig) -> dict[str, Any]:
    """Returns the keywords with which a connection of the extension is created.

    Raises ValueError for TLS settings that only gRPC can follow, and OSError if a certificate cannot be read.
    """
    return {
        **({"tls": _certificates(config)} if config.is_secure() else {}),
        "tenant": config.tenant_id or None,
        "keepalive_ms": config.grpc_keepalive_time_ms,
        "keepalive_timeout_ms": config.grpc_keepalive_timeout_ms,
        "waits_when_exhausted": config.grpc_resource_exhausted_retry,
    }
