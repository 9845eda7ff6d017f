"""Finds out whether the `LHC_` settings of a member let it call the others, as it must to replace itself."""

from __future__ import annotations

from collections.abc import Sequence

import grpc

from littlehorse._connection import trouble
from littlehorse._server.errors import StartError
from littlehorse._server.settings.listeners import TOKEN, Listener
from littlehorse.config import LHConfig


def lacking_settings(listeners: Sequence[Listener]) -> str | None:
    """Returns what this process lacks to call a server with listeners like its own; None if it could use one."""
    try:
        config = LHConfig()
        lacking = min((_lacking_for(listener, config) for listener in listeners), key=len, default=[])
    except (OSError, ValueError) as error:
        return f"its LHC_ settings are invalid ({error})"
    return f"its environment lacks {', '.join(lacking)}, for a client with all rights" if lacking else None


def _lacking_for(listener: Listener, config: LHConfig) -> list[str]:
    lacking = []
    if listener.certificate and not config.is_secure():
        lacking.append("LHC_API_PROTOCOL=TLS")
        if not config.ca_cert:
            lacking.append("LHC_CA_CERT (unless the system trusts the servers' certificates)")
    if listener.client_ca and not config.client_cert:
        lacking += ["LHC_CLIENT_CERT", "LHC_CLIENT_KEY"]
    if listener.authentication == TOKEN and not config.has_authentication():
        lacking += ["LHC_OAUTH_CLIENT_ID", "LHC_OAUTH_CLIENT_SECRET", "LHC_OAUTH_ACCESS_TOKEN_URL"]
    return lacking


def refusal(address: str, error: Exception, listeners: Sequence[Listener]) -> str | None:
    """Returns why the `LHC_` settings have made a call of `CopySource` fail; None for any other cause."""
    if not isinstance(error, StartError):
        return f"its LHC_ settings are invalid ({error})"
    cause = error.__cause__
    if not isinstance(cause, grpc.RpcError):
        return None
    details, lacking = cause.details() or "", lacking_settings(listeners)
    if cause.code() in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED):
        return lacking or f"its LHC_ settings are not those of a client with all rights ({details.rstrip('.')})"
    if trouble.is_tls_refusal(details):
        return lacking or f"its LHC_ settings do not fit ({trouble.explained(details, address)})"
    # A connection that is closed at once is blamed on the settings only if they lack something. Otherwise the cause is
    # a server that stops, or a proxy without its server.
    return lacking if trouble.is_closed_at_once(details) else None
