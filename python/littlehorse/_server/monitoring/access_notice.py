"""Logs where a server listens and what callers may do there, so that it is not exposed by accident."""

from __future__ import annotations

from collections.abc import Sequence

from littlehorse._process.loggers import logger_of
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.errors import RpcError
from littlehorse._server.permissions import ANONYMOUS, is_admin
from littlehorse._server.settings.listeners import Listener
from littlehorse.model import Principal

logger = logger_of(__name__)


def log_access(listeners: Sequence[Listener], services: DataServices) -> None:
    """Logs the access rules of these listeners, which must have their actual addresses."""
    if len(listeners) > 1 or not listeners[0].is_plain:
        logger.info("listening on %s", ", ".join(map(str, listeners)))
    try:
        if not _anonymous_is_admin(services):
            return
    except (RpcError, RuntimeError) as error:
        # A busy engine may respond too late. The server works nevertheless.
        logger.info("the log does not say whether everyone has full access: %s", error)
        return
    for listener in listeners:
        if listener.is_open:
            settings = "--client-ca, --oauth-issuer or --oauth-introspect-url"
            if listener.name is not None:
                settings = f"{listener.name}:MTLS or {listener.name}:OAUTH in --listeners-authentication-map"
            logger.warning(
                "Anyone who can reach %s has full access; set %s to authenticate callers", listener.address, settings
            )


def _anonymous_is_admin(services: DataServices) -> bool:
    # From this server's own copy of the metadata: a member of a cluster also starts while there is no leader.
    stored = services.engine.known_metadata(services.definitions.key(Kind.PRINCIPAL, CLUSTER_SCOPE, ANONYMOUS))
    return any(is_admin(Principal.FromString(value)) for value in stored)
