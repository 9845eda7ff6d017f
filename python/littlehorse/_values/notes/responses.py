"""Gives the HTTP responses of all libraries one encoding, without the credentials of their requests (03/E-2214)."""

from __future__ import annotations

import base64
from collections.abc import Iterable, Iterator, Mapping
from datetime import timedelta
from typing import Any, NamedTuple, Protocol
from urllib.parse import unquote, urlsplit

from littlehorse._values.notes.credentials import SECRET_HEADERS, SECRET_PARAMETERS, is_public_url, suggests_secret
from littlehorse._values.notes.stand_ins import refuse_withheld, withheld

_CREDENTIAL_LENGTH_MIN = 8
"""Length from which a credential is searched in the headers of a response. A shorter text may occur by chance."""


WITHHELD_PATH = "/…"
WITHHELD_HEADER = "*****"
"""Replaces the text of a withheld header, or the part of it that repeats a credential."""

URL_REST = "The path and query of a response's URL"


class Request(Protocol):
    """The request of any library."""

    method: Any
    url: Any
    headers: Any


def shown_url(url: object, public_text: str = "") -> str:
    """Returns a URL without its user and query.

    The path may be a secret too, as that of a webhook is. It is kept only if `public_text` contains it anyway.
    """
    parts = urlsplit(f"{url}")
    is_shown = parts.path in public_text and not (parts.query and public_text == "/")
    path = parts.path if is_shown else WITHHELD_PATH
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{path}"


def url_text(shown: str) -> str:
    """Returns a `shown_url`. If its path was withheld, the result is a stand-in that can only be printed."""
    text: str = withheld(URL_REST, shown) if shown.endswith(WITHHELD_PATH) else shown
    return text


def readable_header(name: str, text: str) -> str:
    """Returns the text of a header. Refuses the use of a header that was withheld."""
    if WITHHELD_HEADER in text:
        refuse_withheld(f"The header {name}")
    return text


def _credentials(request: Request) -> Iterator[str]:
    url = urlsplit(f"{request.url}")
    yield url.password or url.username or ""
    for parameter in url.query.split("&"):
        name, _, text = parameter.partition("=")
        if suggests_secret(name, SECRET_PARAMETERS):
            yield from (text, unquote(text))
    for name, text in request.headers.items() if isinstance(request.headers, Mapping) else ():
        if suggests_secret(name, SECRET_HEADERS):
            yield (text.decode("latin-1") if isinstance(text, bytes) else text).rpartition(" ")[2]


def _public_headers(headers: Iterable[tuple[str, str]], request: Request | None) -> Iterator[list[str]]:
    """Yields the headers of a response that may leave the task.

    A server may repeat a credential of the request in any header, as in a link, so these credentials are replaced.
    """
    credentials = [] if request is None else list(_credentials(request))
    for name, text in headers:
        is_plain_location = name.lower().endswith("location") and is_public_url(text) and text != WITHHELD_HEADER
        if is_plain_location or not suggests_secret(name, SECRET_HEADERS):
            for credential in credentials:
                if len(credential) >= _CREDENTIAL_LENGTH_MIN:
                    text = text.replace(credential, WITHHELD_HEADER)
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
        headers = list(_public_headers(self.headers, request))
        data: dict[str, object] = {
            "status_code": self.status_code,
            "reason": self.reason,
            "method": None if request is None else request.method,
            "url": None if request is None else shown_url(request.url, "/"),
            "headers": headers,
            "encoding": self.encoding,
            "elapsed_us": self.elapsed // timedelta.resolution,
        }
        if names := {name for name, _ in self.headers} - {name for name, _ in headers}:
            data["withheld"] = sorted(names)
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
            [(name, text) for name, text in data.get("headers", ())]
            + [(name, WITHHELD_HEADER) for name in data.get("withheld", ())],
            base64.b64decode(data["base64"]) if "base64" in data else content,
            data.get("encoding"),
            timedelta(microseconds=data.get("elapsed_us", 0)),
        )
