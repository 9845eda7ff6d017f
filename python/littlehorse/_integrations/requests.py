"""Registers the responses of requests, and the parts of them that a run may hold.

A header that may be a credential is not passed with a response. It *stays behind* in the task, and the receiver's copy
raises an error if code reads it (`_values/notes/responses.py`).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import requests
from requests.structures import CaseInsensitiveDict

from littlehorse._values.notes.responses import (
    WITHHELD_HEADER,
    ResponseParts,
    readable_header,
    shown_url,
    url_text,
)
from littlehorse._values.notes.stand_ins import withheld
from littlehorse._values.registry.encodings import TypeEncoding, add_encoding, add_state_encoding


class _PartialHeaders(CaseInsensitiveDict):  # type: ignore[type-arg]
    """Headers of which some have stayed behind."""

    def __getitem__(self, name: str) -> str:
        return readable_header(name, super().__getitem__(name))

    def __contains__(self, name: object) -> bool:
        return str(name).lower() in map(str.lower, self)

    def copy(self) -> _PartialHeaders:
        return _PartialHeaders(_header_data(self))

    def __repr__(self) -> str:
        return repr(_header_data(self))


def _header_data(headers: Mapping[str, str]) -> dict[str, str]:
    if isinstance(headers, _PartialHeaders):
        return {name: CaseInsensitiveDict.__getitem__(headers, name) for name in headers}
    return dict(headers)


def _headers(data: dict[str, str]) -> CaseInsensitiveDict[str]:
    is_partial = any(WITHHELD_HEADER in str(text) for text in data.values())
    return _PartialHeaders(data) if is_partial else CaseInsensitiveDict(data)


def _own_data(response: requests.Response) -> dict[str, Any]:
    # requests keeps False here while the body has not been read.
    content = vars(response)["_content"]  # the property would download a stream in the worker's event loop
    parts = ResponseParts(
        response.status_code,
        response.reason,
        list(_header_data(response.headers).items()),
        None if content is False else content or b"",
        response.encoding,
        response.elapsed,
    )
    return parts.to_data(response.request)


def _response_data(response: requests.Response) -> dict[str, Any]:
    return _own_data(response) | {"history": list(map(_own_data, response.history))}


def _response(data: dict[str, Any]) -> requests.Response:
    parts = ResponseParts.from_data(data)
    response = requests.Response()
    response.status_code = parts.status_code
    response.reason = parts.reason
    response.headers = _headers(dict(parts.headers))
    if "set-cookie" in response.headers:
        response.cookies = withheld("A cookie of a response")
    response.encoding = parts.encoding
    response.elapsed = parts.elapsed
    response.history = list(map(_response, data.get("history", ())))
    vars(response).update(_content=False if parts.content is None else parts.content, _content_consumed=True)
    if data.get("url"):
        response.url = url_text(data["url"])
        response.request = _request([data.get("method"), data["url"]])
    return response


def _request_data(request: requests.PreparedRequest) -> list[str | None]:
    return [request.method, shown_url(request.url, "/")]


def _request(data: list[str | None]) -> requests.PreparedRequest:
    request = requests.PreparedRequest()
    request.method = data[0]
    request.url = url_text(data[1] or "")
    request.headers = withheld("A header of a response's request")
    request.body = withheld("The body of a response's request")
    return request


add_encoding(
    TypeEncoding(
        "requests.Response", requests.Response, _response_data, _response, dict[str, Any], is_working_object=True
    )
)
add_state_encoding("requests.PreparedRequest", requests.PreparedRequest, _request_data, _request)
add_encoding(
    TypeEncoding(
        "requests.CaseInsensitiveDict",
        CaseInsensitiveDict,
        _header_data,
        _headers,
        dict[str, Any],
        is_working_object=True,
    )
)
