"""Decides whether the calls to a server take the extension or gRPC, and defines the errors of a session."""

from __future__ import annotations

import time
from typing import Any, Self

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.proxies import proxy_of
from littlehorse._connection.trust_roots import trusted_roots
from littlehorse.config import LHConfig, has_own_channels, has_own_credentials
from littlehorse.logs import Log

_log = Log("worker.connection", former="LHConnection")

_CODES = {code.value[0]: code for code in grpc.StatusCode}

HEARTBEAT_CHANNEL = "heartbeat"
"""Name of the channel for the calls that concern no single task."""

TLS_PAUSE_SECONDS = 60.0
"""Time for which gRPC makes the calls after the extension has refused a certificate. The server may get another one."""


class SessionError(grpc.RpcError):
    """The status with which a session, or a stream or call in it, has failed."""

    def __init__(self, code: grpc.StatusCode, details: str) -> None:
        super().__init__(f"{code.name}: {details}")
        self._code = code
        self._details = details

    @classmethod
    def from_status(cls, number: int, details: str) -> Self:
        """Returns the error for the number of a status code."""
        return cls(_CODES.get(number, grpc.StatusCode.UNKNOWN), details)

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return self._details


def can_use_extension(server: str, config: LHConfig) -> bool:
    """Returns whether calls need no proxy, and may take the extension at present."""
    return is_extension_allowed(server, config) and proxy_of(server) is None


def is_extension_allowed(server: str, config: LHConfig) -> bool:
    """Returns whether neither the program nor a refused handshake requires gRPC. It is cheap enough for each call."""
    is_paused = server in config._tls_pauses and time.monotonic() < config._tls_pauses[server]
    return settings.USE_EXTENSION and not (is_paused or has_own_channels(config))


def leave_to_grpc(server: str, config: LHConfig, reason: str) -> None:
    """Leaves a server to gRPC after the extension has refused its certificate. gRPC accepts it, or explains why not."""
    if is_extension_allowed(server, config):
        _log.info("Connecting to %s without the extension: %s", server, reason)
        config._tls_pauses[server] = time.monotonic() + TLS_PAUSE_SECONDS


def _certificates(config: LHConfig) -> tuple[bytes, tuple[bytes, bytes] | None]:
    if has_own_credentials(config):
        raise ValueError("the program creates its credentials itself")
    authority, key, certificate = config._tls_files()
    return trusted_roots(authority), (key or b"", certificate or b"") if key or certificate else None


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
