"""Chooses which attributes of a library's object reach the workflow as a part of an exception (03/E-2220).

An HTTP error, for example, refers to its request, which may hold credentials. So by default, only the numbers, flags
and enums of such an object are sent. A response also gives its body and its public headers, and a request gives its
method and a shortened URL.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Any

from littlehorse._text.truncation import truncate_text
from littlehorse._values.notes.credentials import SECRET_HEADERS, suggests_secret
from littlehorse._values.notes.responses import (
    WITHHELD_HEADER,
    shown_url,
)
from littlehorse._values.registry import encoding_of
from littlehorse._values.registry.hooks import load_library
from littlehorse.utils import sendable

RESPONSE_MARK = "lh_is_response"
"""An attribute that marks an HTTP response, so that the workflow's copy gets `json()` and `content`."""

_BODY_BYTES_MAX = 8 * 1024
_HEADER_LENGTH_MAX = 200

_RESPONSE_ATTRIBUTES = (
    "reason", "reason_phrase", "encoding", "ok", "is_success", "is_error", "is_client_error", "is_server_error",
    "is_redirect",
)  # fmt: skip
_SIMPLE = (int, float, enum.Enum, type(None))


def library_attributes(value: object, attributes: Mapping[str, object], error_text: str) -> dict[str, Any]:
    """Returns those `attributes` of an object that may leave the task.

    `error_text` is the text of the exception. The path of a URL is kept only if that text shows it anyway.
    """
    sent = {name: part for name, part in attributes.items() if not name.startswith("_") and isinstance(part, _SIMPLE)}
    own_attributes = load_library(type(value).__module__.partition(".")[0]).error_attributes
    if own_attributes is not None and (found := own_attributes(value)) is not None:
        return found
    if isinstance(attributes.get("status_code"), int) and hasattr(value, "headers"):
        return sent | _response_attributes(value, error_text)
    if isinstance(attributes.get("method"), str) and "url" in attributes:
        return sent | {"method": attributes["method"], "url": shown_url(attributes["url"], error_text)}
    return sent


def _response_attributes(response: Any, error_text: str) -> dict[str, object]:
    """Returns the attributes of a response of httpx or requests. A body that has not been read is not fetched."""
    found = {name: getattr(response, name) for name in _RESPONSE_ATTRIBUTES if hasattr(response, name)}
    encoding = encoding_of(type(response.headers))  # that of a passed response refuses to list what has stayed behind
    headers = response.headers if encoding is None else encoding.to_data(response.headers)
    found["headers"] = {
        name.lower(): WITHHELD_HEADER
        if len(text) > _HEADER_LENGTH_MAX or suggests_secret(name, SECRET_HEADERS)
        else text
        for name, text in headers.items()
    }
    if (request := vars(response).get("_request") or vars(response).get("request")) is not None:
        found |= {"request": request, "url": shown_url(request.url, error_text)}
    has_body = isinstance(vars(response).get("_content"), bytes)
    found["text"] = truncate_text(sendable(response.text), _BODY_BYTES_MAX) if has_body else ""
    return {RESPONSE_MARK: True, **found}
