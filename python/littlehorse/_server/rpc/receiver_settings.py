"""Checks the settings that PutWebhook and PutNotificationChannel have in common."""

from __future__ import annotations

from littlehorse._server.delivery.retry_loop import Receiver
from littlehorse._server.delivery.signature import Signature, is_standard_secret
from littlehorse._server.errors import invalid


def choose_signature(requested: str, before: Receiver | None, secret: str = "") -> str:
    """Returns the requested scheme, else that which the receiver has, else the default for a new one.

    The default is Standard Webhooks, except with a `secret` in another form.
    Raises INVALID_ARGUMENT.
    """
    if requested and requested not in list(Signature):
        raise invalid(f"{requested[:50]!r} is not a signature scheme: choose from {', '.join(Signature)}.")
    if requested:
        return requested
    if secret and not is_standard_secret(secret):
        return Signature.HEX
    if before is not None:
        return before.signature
    return Signature.STANDARD
