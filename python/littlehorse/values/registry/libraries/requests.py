"""Registers the responses of requests, and the parts of them that a run may hold."""

from __future__ import annotations

from typing import Any

import requests
from requests.structures import CaseInsensitiveDict

from littlehorse.values.registry.forms import add_later_form, add_state_form
from littlehorse.values.registry.responses import ResponseParts, shown_url


def _own_data(response: requests.Response) -> dict[str, Any]:
    content = vars(response)["_content"]  # the property would download a stream in the worker's event loop
    parts = ResponseParts(
        response.status_code,
        response.reason,
        list(response.headers.items()),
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
    response.headers.update(parts.headers)
    response.encoding = parts.encoding
    response.elapsed = parts.elapsed
    response.history = list(map(_response, data.get("history", ())))
    vars(response).update(_content=False if parts.content is None else parts.content, _content_consumed=True)
    if data.get("url"):
        response.url = data["url"]
        response.request = _request([data.get("method"), data["url"]])
    return response


def _request_data(request: requests.PreparedRequest) -> list[str | None]:
    return [request.method, shown_url(request.url, "/")]


def _request(data: list[str | None]) -> requests.PreparedRequest:
    request = requests.PreparedRequest()
    request.method, request.url = data
    request.headers = CaseInsensitiveDict()
    return request


add_later_form("requests.Response", requests.Response, _response_data, _response, dict[str, Any])
add_state_form("requests.PreparedRequest", requests.PreparedRequest, _request_data, _request)
add_state_form("requests.CaseInsensitiveDict", CaseInsensitiveDict, dict, CaseInsensitiveDict)
