"""Has the encodings that httpx and its fork httpx2 share.

A header or a part of a URL that may be a credential is not passed with a response. It *stays behind* in the task, and
the receiver's copy raises an error if code reads it (`_values/notes/responses.py`).
"""

from __future__ import annotations

from datetime import timedelta
from functools import cache, partial
from types import ModuleType
from typing import Any
from urllib.parse import unquote

from littlehorse._values.notes.responses import (
    URL_REST,
    WITHHELD_HEADER,
    WITHHELD_PATH,
    ResponseParts,
    readable_header,
    shown_url,
    url_text,
)
from littlehorse._values.notes.stand_ins import refuse_withheld, withheld
from littlehorse._values.registry.encodings import TypeEncoding, add_encoding, add_state_encoding

_URL_PARTS = (
    "path", "raw_path", "query", "params", "fragment", "userinfo", "username", "password", "raw", "join", "copy_with",
)  # fmt: skip


@cache
def _partial_headers(httpx: ModuleType) -> type:
    """Returns the class of the headers of which some may have stayed behind."""
    base: Any = httpx.Headers

    class Headers(base):  # type: ignore[misc]
        def __getitem__(self, name: str) -> str:
            return readable_header(name, super().__getitem__(name))

        def get_list(self, key: str, split_commas: bool = False) -> list[str]:
            return [readable_header(key, text) for text in super().get_list(key, split_commas)]

        def multi_items(self) -> list[tuple[str, str]]:
            return [(name, readable_header(name, text)) for name, text in super().multi_items()]

        def items(self) -> object:
            return dict(self).items()

        def values(self) -> object:
            return dict(self).values()

        def copy(self) -> Headers:
            return Headers(self, self.encoding)

        def __repr__(self) -> str:
            return repr(base(self))

    return Headers


@cache
def _partial_url(httpx: ModuleType) -> type:
    """Returns the class of the URLs that have only their scheme and host."""

    def shown(url: Any, _format: str = "") -> str:
        return f"{url.scheme}://{url.netloc.decode()}{WITHHELD_PATH}"

    members: dict[str, object] = dict.fromkeys(_URL_PARTS, property(lambda _: refuse_withheld(URL_REST)))
    members |= {"__eq__": lambda *_: refuse_withheld(URL_REST), "__hash__": object.__hash__}
    members |= {"__format__": shown, "__str__": lambda url: url_text(shown(url))}
    return type("URL", (httpx.URL,), members)


def _url(httpx: ModuleType, text: str) -> object:
    return (_partial_url(httpx) if unquote(text).endswith(WITHHELD_PATH) else httpx.URL)(text)


def _header_items(headers: Any) -> list[tuple[str, str]]:
    return [(name.decode(headers.encoding).lower(), text.decode(headers.encoding)) for name, text in headers.raw]


def _repeated_headers(headers: Any) -> list[tuple[str, str]] | None:
    return _header_items(headers) if len(headers.raw) > len(headers.keys()) else None


def _headers(httpx: ModuleType, joined: object, items: object = None) -> object:
    headers = httpx.Headers(items or joined, "utf-8" if isinstance(joined, dict) else None)
    is_partial = any(WITHHELD_HEADER in text for text in headers.values())
    return _partial_headers(httpx)(headers) if is_partial else headers


def _request(httpx: ModuleType, data: list[str]) -> object:
    request = httpx.Request(*data)
    request.url = _url(httpx, data[1])
    request.headers = withheld("A header of a response's request")
    request._content = withheld("The body of a response's request")
    return request


def _response_data(response: Any) -> dict[str, Any]:
    parts = ResponseParts(
        int(response.status_code),
        response.reason_phrase,
        _header_items(response.headers),
        vars(response).get("_content"),
        response.encoding,
        _elapsed(response),
    )
    history = list(map(_response_data, response.history))
    return parts.to_data(response._request) | {"http_version": response.http_version, "history": history}


def _elapsed(response: Any) -> timedelta:
    try:
        elapsed: timedelta = response.elapsed
    except RuntimeError:  # no client has measured it
        return timedelta(0)
    return elapsed


def _response(httpx: ModuleType, data: dict[str, Any]) -> Any:
    parts = ResponseParts.from_data(data)
    response = httpx.Response(
        parts.status_code,
        content=parts.content,
        request=_request(httpx, [data.get("method") or "GET", data["url"]]) if data.get("url") else None,
        extensions={"reason_phrase": parts.reason.encode(), "http_version": data.get("http_version", "").encode()},
        history=[_response(httpx, earlier) for earlier in data.get("history", ())],
    )
    response.headers = _partial_headers(httpx)(
        parts.headers, "utf-8"
    )  # the constructor would decompress the body again
    response.encoding = parts.encoding
    response.elapsed = parts.elapsed
    if parts.content is None:
        del response._content
    return response


def _request_data(request: Any) -> list[str]:
    return [request.method, shown_url(request.url, "/")]


def add_encodings(httpx: ModuleType) -> None:
    """Registers the responses of a package, and the parts of them that a run may hold."""
    name = httpx.__name__
    add_encoding(
        TypeEncoding(
            f"{name}.Response",
            httpx.Response,
            _response_data,
            partial(_response, httpx),
            dict[str, Any],
            is_working_object=True,
        )
    )
    add_encoding(TypeEncoding(f"{name}.URL", httpx.URL, format, partial(_url, httpx), str, is_working_object=True))
    add_state_encoding(f"{name}.Request", httpx.Request, _request_data, partial(_request, httpx))
    build = partial(_headers, httpx)
    retained = TypeEncoding(f"{name}.Headers", httpx.Headers, lambda headers: headers.raw, build, is_passed=False)
    add_encoding(retained)
    add_encoding(
        TypeEncoding(
            f"{name}.HeaderMap",
            httpx.Headers,
            lambda headers: dict(httpx.Headers.items(headers)),
            build,
            dict[str, Any],
            _repeated_headers,
            retained_as=retained,
            is_working_object=True,
        )
    )
