"""Checks the settings that PutWebhook and PutNotificationChannel have in common."""

from __future__ import annotations

import re

from littlehorse.server.data_services import Call
from littlehorse.server.delivery.retry_loop import Receiver
from littlehorse.server.delivery.signature import Signature, is_standard_secret
from littlehorse.server.errors import Code, RpcError, invalid
from littlehorse.server.internal.cluster_pb2 import SERVER_REMOVED
from littlehorse.server.services import Services

_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
# Machine version of the first release that reads the signature and the format of a stored receiver.
_SETTINGS_SINCE = 9


def check_name(name: str, noun: str) -> None:
    """Raises INVALID_ARGUMENT unless the name can be that of a receiver."""
    if not _NAME.fullmatch(name):
        raise invalid(
            f"{name[:100]!r} is not a valid name of a {noun}: use lower-case letters, digits and hyphens, at most 63."
        )


def choose_signature(services: Services, call: Call, requested: str, before: Receiver | None, secret: str = "") -> str:
    """Returns the requested scheme, else that which the receiver has, else the default for a new one.

    The default is Standard Webhooks, except for callers that expect the earlier scheme: those that send a Struct, or a
    `secret` in another form. Raises INVALID_ARGUMENT, or FAILED_PRECONDITION during an upgrade.
    """
    if requested and requested not in list(Signature):
        raise invalid(f"{requested[:50]!r} is not a signature scheme: choose from {', '.join(Signature)}.")
    if requested == Signature.STANDARD:
        require_upgraded_servers(services, "The signature of Standard Webhooks")
    if requested:
        return requested
    if secret and not is_standard_secret(secret):
        return Signature.HEX
    if before is not None:
        return before.signature
    return Signature.HEX if call.uses_struct or _earlier_servers(services) else Signature.STANDARD


def require_upgraded_servers(services: Services, setting: str) -> None:
    """Raises FAILED_PRECONDITION while a server could not read a receiver with this setting."""
    if earlier := _earlier_servers(services):
        text = f"{setting} cannot be used yet: server {earlier[0]} runs an earlier release. Upgrade all servers first."
        raise RpcError(Code.FAILED_PRECONDITION, text)


def _earlier_servers(services: Services) -> list[int]:
    members = {} if services.cluster is None else services.cluster.members.all()
    return [
        number
        for number, entry in members.items()
        if entry.state != SERVER_REMOVED and entry.machine_version < _SETTINGS_SINCE
    ]
