"""Rebuilds the HTTP response in a task's exception, so that a workflow can read it like the original (03/E-2220)."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import unquote, urlsplit

from littlehorse._values.notes.responses import URL_REST, WITHHELD_PATH, readable_header
from littlehorse._values.notes.stand_ins import add_plain_subclass, refuse_withheld
from littlehorse._values.registry.encodings import add_state_encoding
from littlehorse.durable.machine.copies import Copy
from littlehorse.durable.machine.scope import Fault


class Headers(dict[str, str]):
    """The headers of a response, whose names are stored in lower case."""

    def __getitem__(self, name: str) -> str:
        return readable_header(name, super().__getitem__(name.lower()))

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and super().__contains__(name.lower())

    def get(self, name: str, default: Any = None) -> Any:
        """Returns a header by its name in any case."""
        return self[name] if name in self else default


class Url(str):
    """The text of a URL of httpx, with attributes for its parts. The task omits the user and the query as secrets."""

    __slots__ = ()

    @property
    def scheme(self) -> str:
        """The scheme, such as `https`."""
        return urlsplit(self).scheme

    @property
    def host(self) -> str:
        """The name or the address of the server."""
        return urlsplit(self).hostname or ""

    @property
    def port(self) -> int | None:
        """The port, unless it is the default of the scheme."""
        return urlsplit(self).port

    @property
    def path(self) -> str:
        """The decoded path, if the text of the exception shows it."""
        if self.endswith(WITHHELD_PATH):
            refuse_withheld(URL_REST)
        return unquote(urlsplit(self).path) or "/"

    def __getattr__(self, name: str) -> Any:
        if name in ("params", "query", "raw_path", "username", "password", "userinfo", "fragment"):
            raise Fault(f"url.{name} has not come with the exception, because it may have credentials")
        raise AttributeError(f"the URL in the exception of a task has no attribute {name!r}")


class ResponseCopy(Copy):
    """The stand-in for a response, with its status, the headers that hold no secrets, and the start of its body."""

    @property
    def content(self) -> bytes:
        """The text as UTF-8."""
        return str(self.text).encode()

    def json(self, **options: Any) -> Any:
        """Parses the text. Raises ValueError."""
        return json.loads(self.text, **options)

    def __bool__(self) -> bool:  # type: ignore[override]
        return bool(vars(self).get("ok", True))  # as in requests

    def __repr__(self) -> str:
        return f"<Response [{self.status_code}]>"

    __str__ = __repr__


def response_copy(attributes: dict[str, Any]) -> ResponseCopy:
    """Builds a response from the attributes that have arrived with the exception."""
    response = ResponseCopy()
    vars(response).update(attributes)
    if isinstance(attributes.get("headers"), dict):
        vars(response)["headers"] = Headers(attributes["headers"])
    return response


add_state_encoding("littlehorse.response", ResponseCopy, lambda response: dict(vars(response)), response_copy)
add_plain_subclass(Url)
add_state_encoding("littlehorse.url", Url, str, Url)
add_state_encoding("littlehorse.headers", Headers, dict, Headers)
