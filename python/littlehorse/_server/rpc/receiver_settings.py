"""Checks the settings that PutWebhook and PutNotificationChannel have in common."""

from __future__ import annotations

from littlehorse._server.delivery.retry_loop import Receiver
from littlehorse._server.delivery.signature import Signature, is_standard_secret
from littlehorse._server.errors import invalid
from littlehorse._server.rpc.definitions.store_definition import earlier_members, require_upgraded_members
from littlehorse._server.services import Services

# Machine version of the first release that reads the signature and the format of a stored receiver.
SETTINGS_SINCE = 9


def choose_signature(services: Services, requested: str, before: Receiver | None, secret: str = "") -> str:
    """Returns the requested scheme, else that which the receiver has, else the default for a new one.

    The default is Standard Webhooks, except with a `secret` in another form.
    Raises INVALID_ARGUMENT, or FAILED_PRECONDITION during an upgrade.
    """
    if requested and requested not in list(Signature):
        raise invalid(f"{requested[:50]!r} is not a signature scheme: choose from {', '.join(Signature)}.")
    if requested == Signature.STANDARD:
        require_upgraded_members(services, SETTINGS_SINCE, "The signature of Standard Webhooks cannot be used")
    if requested:
        return requested
    if secret and not is_standard_secret(secret):
        return Signature.HEX
    if before is not None:
        return before.signature
    return Signature.HEX if earlier_members(services, SETTINGS_SINCE) else Signature.STANDARD
