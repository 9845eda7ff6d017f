"""Gives the HTTP responses of all libraries one form, without the credentials of their requests (03/E-2214)."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable, Iterator, Mapping
from datetime import timedelta
from typing import Any, NamedTuple, Protocol
from urllib.parse import unquote, urlsplit

SECRET_HEADERS = ("auth", "cookie", "key", "location", "secret", "session", "signature", "token")
"""Parts of the names of the headers that stay in the task."""

_SECRET_PARAMETERS = (*SECRET_HEADERS, "appid", "credential", "pass", "sig")
_PUBLIC_PHRASES = re.compile(
    r"(continuation|next|page)[-_]?(token|key)|(cache|idempotency|partition|row|surrogate)[-_]?key"
    r"|-authenticate|keyword|(limit|remaining|reset|input|output)-tokens"
)
"""The phrases for cursors, identifiers, challenges and quotas. The rest of a name may still suggest a secret."""

_GRANT_PARAMETERS = ("code", "hmac", "jwt", "otp", "samlart", "samlresponse", "ticket")
"""Whole names of further parameters with which a redirection grants access."""

_CREDENTIAL_LENGTH_MIN = 8
"""Length from which a credential is searched in the headers of a response. A shorter text may occur by chance."""


class Request(Protocol):
    """The request of any library."""

    method: Any
    url: Any
    headers: Any


def shown_url(url: object, public_text: str = "") -> str:
    """Returns a URL without its user and query. Its path may be a secret too, unless a public text has it anyway."""
    parts = urlsplit(str(url))
    path = parts.path if parts.path in public_text else "/…"
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{path}"


def _is_secret(name: str, secret_parts: tuple[str, ...]) -> bool:
    rest = _PUBLIC_PHRASES.sub(" ", name.lower())
    return any(part in rest for part in secret_parts)


def _credentials(request: Request) -> Iterator[str]:
    url = urlsplit(str(request.url))
    yield url.password or url.username or ""
    for parameter in url.query.split("&"):
        name, _, text = parameter.partition("=")
        if _is_secret(name, _SECRET_PARAMETERS):
            yield from (text, unquote(text))
    for name, text in (request.headers or {}).items():
        if _is_secret(name, SECRET_HEADERS):
            yield (text.decode("latin-1") if isinstance(text, bytes) else text).rpartition(" ")[2]


def _is_public_location(url: str) -> bool:
    """Returns whether a URL has no user, fragment or secret parameter, not even in a URL within its query."""
    address, _, query = url.partition("?")
    authority = address.partition("//")[2].partition("/")[0]
    if "@" in authority or "#" in url:
        return False
    names = (parameter.partition("=")[0] for parameter in re.split("[?&;#]", unquote(query).lower()))
    return not any(name in _GRANT_PARAMETERS or _is_secret(name, _SECRET_PARAMETERS) for name in names)


def _public_headers(headers: Iterable[tuple[str, str]], request: Request | None) -> Iterator[list[str]]:
    """Yields the headers that may leave the task. A server may repeat a credential in any of them, as in a link."""
    credentials = [] if request is None else list(_credentials(request))
    for name, text in headers:
        is_plain_location = name.lower().endswith("location") and _is_public_location(text)
        if is_plain_location or not _is_secret(name, SECRET_HEADERS):
            for credential in credentials:
                if len(credential) >= _CREDENTIAL_LENGTH_MIN:
                    text = text.replace(credential, "*****")
            yield [name, text]


class ResponseParts(NamedTuple):
    """What a response consists of, apart from its request and its history."""

    status_code: int
    reason: str
    headers: list[tuple[str, str]]
    content: bytes | None
    """The decompressed body; None for a stream that was not kept."""
    encoding: str | None
    elapsed: timedelta

    def to_data(self, request: Request | None) -> dict[str, Any]:
        """Returns the JSON that other programs see."""
        data = {
            "status_code": self.status_code,
            "reason": self.reason,
            "method": None if request is None else request.method,
            "url": None if request is None else shown_url(request.url, "/"),
            "headers": list(_public_headers(self.headers, request)),
            "encoding": self.encoding,
            "elapsed_us": self.elapsed // timedelta.resolution,
        }
        if self.content is None:
            return data
        try:
            return data | {"text": self.content.decode()}
        except UnicodeDecodeError:
            return data | {"base64": base64.b64encode(self.content).decode()}

    @classmethod
    def from_data(cls, data: Mapping[str, Any]) -> ResponseParts:
        """Reverses `to_data`. Only the status is required, so that an operator can supply a response."""
        content = data["text"].encode() if "text" in data else None
        return cls(
            data["status_code"],
            data.get("reason", ""),
            [(name, text) for name, text in data.get("headers", ())],
            base64.b64decode(data["base64"]) if "base64" in data else content,
            data.get("encoding"),
            timedelta(microseconds=data.get("elapsed_us", 0)),
        )
