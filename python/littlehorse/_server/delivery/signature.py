"""Signs requests, so that receivers can check their origin and age."""

from __future__ import annotations

import base64
import hashlib
import hmac
import secrets
from enum import StrEnum

SECRET_PREFIX = "whsec_"
# Standard Webhooks prescribes this length of a key.
KEY_BYTES_MIN, KEY_BYTES_MAX = 24, 64
_NEW_KEY_BYTES = 32


class Signature(StrEnum):
    """Signature schemes: STANDARD follows Standard Webhooks, and HEX is what receivers of earlier releases check."""

    STANDARD = "standard"
    HEX = "hex"


def new_secret(signature: str) -> str:
    """Returns a random secret in the form that the scheme needs."""
    key = secrets.token_bytes(_NEW_KEY_BYTES)
    return SECRET_PREFIX + base64.b64encode(key).decode() if signature == Signature.STANDARD else key.hex()


def is_standard_secret(secret: str) -> bool:
    """Returns whether the libraries of Standard Webhooks can use a secret."""
    try:
        return secret.startswith(SECRET_PREFIX) and KEY_BYTES_MIN <= len(_key(secret)) <= KEY_BYTES_MAX
    except ValueError:
        return False


def message_id(*parts: object) -> str:
    """Returns an id that is the same for the same parts, so that a receiver can recognise a repeated message."""
    return "msg_" + hashlib.sha256(repr(parts).encode()).hexdigest()[:32]


def signed_headers(signature: str, secret: str, id: str, timestamp_s: int, body: bytes) -> dict[str, str]:
    """Returns the headers that identify and sign a message."""
    if signature == Signature.STANDARD:
        digest = hmac.digest(_key(secret), f"{id}.{timestamp_s}.".encode() + body, "sha256")
        value = f"v1,{base64.b64encode(digest).decode()}"
    else:
        value = "v1=" + hmac.digest(secret.encode(), f"{timestamp_s}.".encode() + body, "sha256").hex()
    return {"Webhook-Id": id, "Webhook-Timestamp": str(timestamp_s), "Webhook-Signature": value}


def _key(secret: str) -> bytes:
    text = secret.removeprefix(SECRET_PREFIX)
    return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
