"""Has the forms that httpx and its fork httpx2 share."""

from __future__ import annotations

from datetime import timedelta
from functools import partial
from types import ModuleType
from typing import Any

from littlehorse.values.registry.forms import add_later_form, add_state_form
from littlehorse.values.registry.responses import ResponseParts, shown_url


def _response_data(response: Any) -> dict[str, Any]:
    parts = ResponseParts(
        int(response.status_code),
        response.reason_phrase,
        response.headers.multi_items(),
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
        request=httpx.Request(data.get("method") or "GET", data["url"]) if data.get("url") else None,
        extensions={"reason_phrase": parts.reason.encode(), "http_version": data.get("http_version", "").encode()},
        history=[_response(httpx, earlier) for earlier in data.get("history", ())],
    )
    response.headers = httpx.Headers(parts.headers, "utf-8")  # the constructor would decompress the body again
    response.encoding = parts.encoding
    response.elapsed = parts.elapsed
    if parts.content is None:
        del response._content
    return response


def _request_data(request: Any) -> list[str]:
    return [request.method, shown_url(request.url, "/")]


def add_forms(httpx: ModuleType) -> None:
    """Registers the responses of a package, and the parts of them that a run may hold."""
    name = httpx.__name__
    add_later_form(f"{name}.Response", httpx.Response, _response_data, partial(_response, httpx), dict[str, Any])
    add_later_form(f"{name}.URL", httpx.URL, str, httpx.URL, str)
    add_state_form(f"{name}.Request", httpx.Request, _request_data, lambda data: httpx.Request(*data))
    add_state_form(f"{name}.Headers", httpx.Headers, lambda headers: headers.raw, httpx.Headers)
