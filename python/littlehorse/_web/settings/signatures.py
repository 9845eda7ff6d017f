"""Authenticates deliveries, and identifies each by signed data only: anything else can be changed in a replay.

A delivery is one request of an inbound webhook. A replay is here a captured delivery that is sent again.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote_to_bytes

TOLERANCE_SECONDS = 300
"""How far the signed time may be from ours, as in the providers' own libraries."""

_SECONDS = re.compile("[0-9]{1,12}")

Headers = Mapping[str, str]
"""Headers by their names in lower case, decoded as Latin-1."""


class SignatureError(Exception):
    """The request is not authentic, or is too old. The message says nothing that depends on a secret."""


@dataclass(frozen=True)
class Provider:
    """The rules of one kind of sender."""

    verify: Callable[[Headers, bytes, Sequence[bytes], float], None]
    """Checks headers and body with any of the keys, at a time in seconds since 1970. Raises SignatureError."""
    delivery_id: Callable[[Headers, bytes, Any], str]
    """Returns the id of an authentic delivery, given its headers, JSON text and payload. Raises ValueError."""
    key_of: Callable[[str], bytes] = str.encode
    """Returns the key for a secret as the provider shows it. Raises ValueError."""
    json_in: Callable[[bytes], bytes] = bytes
    """Returns the JSON text in a body."""
    is_ping: Callable[[Any], bool] = lambda payload: False
    """Returns whether a payload only tests the address."""


def _header(headers: Headers, name: str) -> str:
    if not headers.get(name):
        raise SignatureError(f"The header {name} is missing")
    return headers[name]


def _require_signature(
    given: Iterable[str], content: bytes, keys: Sequence[bytes], encode: Callable[[bytes], bytes]
) -> None:
    expected = [encode(hmac.digest(key, content, "sha256")) for key in keys]
    if not any(hmac.compare_digest(each.encode("latin-1"), own) for each in given for own in expected):
        raise SignatureError("The signature does not match: the secret is different, or the request was changed")


def _require_recent(timestamp: str, now: float) -> None:
    if not _SECONDS.fullmatch(timestamp) or abs(now - int(timestamp)) > TOLERANCE_SECONDS:
        raise SignatureError(
            f"The signed time is more than {TOLERANCE_SECONDS} s from ours: this is a replay, or a clock is wrong"
        )


def _hex(digest: bytes) -> bytes:
    return digest.hex().encode()


def _standard_header(headers: Headers, name: str) -> str:
    """Returns a header of Standard Webhooks. Svix, from which the standard comes, uses the prefix `svix-`."""
    return headers.get(f"svix-{name}", "") if "webhook-id" not in headers else headers.get(f"webhook-{name}", "")


def _verify_standard(headers: Headers, body: bytes, keys: Sequence[bytes], now: float) -> None:
    id, timestamp, signatures = (_standard_header(headers, name) for name in ("id", "timestamp", "signature"))
    if not (id and timestamp and signatures):
        raise SignatureError("One of the headers webhook-id, webhook-timestamp and webhook-signature is missing")
    given = [each.removeprefix("v1,") for each in signatures.split() if each.startswith("v1,")]
    _require_signature(given, f"{id}.{timestamp}.".encode("latin-1") + body, keys, base64.b64encode)
    _require_recent(timestamp, now)


def _standard_key(secret: str) -> bytes:
    digits = secret.removeprefix("whsec_")
    try:
        key = base64.b64decode(digits + "=" * (-len(digits) % 4), validate=True)
    except ValueError:
        key = b""
    if not key:
        raise ValueError("a secret of Standard Webhooks is whsec_ and base64")
    return key


def _verify_stripe(headers: Headers, body: bytes, keys: Sequence[bytes], now: float) -> None:
    parts = [part.strip().partition("=") for part in _header(headers, "stripe-signature").split(",")]
    timestamp = next((value for name, _, value in parts if name == "t"), "")
    given = [value for name, _, value in parts if name == "v1"]
    _require_signature(given, f"{timestamp}.".encode("latin-1") + body, keys, _hex)
    _require_recent(timestamp, now)


def _stripe_id(headers: Headers, text: bytes, payload: Any) -> str:
    id = payload.get("id") if isinstance(payload, dict) else None
    if not (isinstance(id, str) and id):
        raise ValueError("An event of Stripe is an object with an id")
    return id


def _verify_github(headers: Headers, body: bytes, keys: Sequence[bytes], now: float) -> None:
    signature = _header(headers, "x-hub-signature-256")
    _require_signature([signature], body, keys, lambda digest: b"sha256=" + _hex(digest))


def _github_json(body: bytes) -> bytes:
    """GitHub sends a form by default. The body decides, because Content-Type is not signed."""
    if not body.startswith(b"payload="):
        return body
    return unquote_to_bytes(body.removeprefix(b"payload=").replace(b"+", b" "))


PROVIDERS = {
    "standard": Provider(
        _verify_standard, lambda headers, text, payload: _standard_header(headers, "id"), key_of=_standard_key
    ),
    "stripe": Provider(_verify_stripe, _stripe_id),
    # GitHub signs neither a time nor X-GitHub-Delivery. A redelivery has the same body, so the body is the identity.
    "github": Provider(
        _verify_github,
        lambda headers, text, payload: hashlib.sha256(text).hexdigest(),
        json_in=_github_json,
        is_ping=lambda payload: isinstance(payload, dict) and "zen" in payload and "hook_id" in payload,
    ),
}
