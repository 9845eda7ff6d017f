"""Writes responses: JSON, and errors as problems of RFC 9457."""

from __future__ import annotations

import json
import math
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from typing import Any

import grpc
from starlette.responses import Response

from littlehorse._connection.trouble import is_connection_failure
from littlehorse._runs.fallback.refusals import is_full_disk, refused_value
from littlehorse._text.digits import dump_with_digits
from littlehorse._values.converter import ValueMismatch
from littlehorse.client.errors import ClientError, Conflict, InvalidRequest, NotFound
from littlehorse.client_interceptors import retry_delay_seconds

JSON = "application/json"
PROBLEM = "application/problem+json"

DETAIL_LENGTH_MAX = 2000
"""Maximum length of an explanation, which may quote a name of any length from the request."""

_STATUS_BY_CODE = {
    grpc.StatusCode.UNAUTHENTICATED: 401,
    grpc.StatusCode.PERMISSION_DENIED: 403,
    grpc.StatusCode.UNIMPLEMENTED: 501,
    grpc.StatusCode.UNAVAILABLE: 503,
    grpc.StatusCode.CANCELLED: 503,
    grpc.StatusCode.DEADLINE_EXCEEDED: 504,
}
_STATUS_BY_CLASS: dict[type, int] = {NotFound: 404, Conflict: 409, InvalidRequest: 422}
_MAY_HAVE_EFFECT = "The change may still have been made; a request with an Idempotency-Key is safe to repeat"
_ENCODER = json.JSONEncoder(allow_nan=False, separators=(",", ":"))


def json_response(
    content: Any, status: int = 200, headers: Mapping[str, str] | None = None, media_type: str = JSON
) -> Response:
    """Returns a response with a line of JSON. NaN and infinities, which JSON lacks, become text."""
    try:
        text = _ENCODER.encode(content)
    except TypeError, ValueError:  # it has a long number, or one that JSON lacks
        text = dump_with_digits(content, separators=(",", ":"))
    return Response(f"{text}\n", status, headers, media_type)


class Problem(Exception):
    """An error with its status. `members` are further members of the problem's object."""

    def __init__(self, status: int, detail: str, headers: Mapping[str, str] | None = None, **members: Any) -> None:
        super().__init__(detail)
        self.status = status
        self.detail = detail if len(detail) <= DETAIL_LENGTH_MAX else f"{detail[:DETAIL_LENGTH_MAX]}…"
        self._headers = {"WWW-Authenticate": "Bearer"} if status == 401 and headers is None else headers
        self._members = members

    def response(self) -> Response:
        """Returns the response."""
        title = HTTPStatus(self.status).phrase
        content = {"type": "about:blank", "title": title, "status": self.status, "detail": self.detail}
        return json_response(content | self._members, self.status, self._headers, PROBLEM)


@contextmanager
def refusals_at(*place: str) -> Iterator[None]:
    """Raises the server's refusal of a value as a ValueMismatch, inside this place of the body."""
    try:
        yield
    except InvalidRequest as error:
        if (mismatch := refused_value(error.__cause__)) is None:
            raise
        raise ValueMismatch(mismatch.reason, (*place, *mismatch.path)) from error


@contextmanager
def mismatches_in(name: str) -> Iterator[None]:
    """Raises a ValueMismatch inside this field of the body."""
    try:
        yield
    except ValueMismatch as mismatch:
        raise mismatch.inside(name) from None


_FULL_DISK_RETRY_SECONDS = 60
"""An operator has to free space, so an earlier attempt would be in vain."""


def problem_of(error: ClientError) -> Problem:
    """Converts an error of the server or of the client."""
    cause = error.__cause__
    if not isinstance(cause, grpc.RpcError) or type(error) in _STATUS_BY_CLASS:
        return Problem(_STATUS_BY_CLASS.get(type(error), 502), error.message)
    details = (cause.details() or "").strip().rstrip(".")
    if cause.code() is grpc.StatusCode.RESOURCE_EXHAUSTED:
        delay = retry_delay_seconds(cause)
        if delay is None and is_full_disk(details):  # a sender would not repeat a request after 413
            return Problem(503, details, {"Retry-After": str(_FULL_DISK_RETRY_SECONDS)})
        if delay is None:  # a message or a record is too large
            return Problem(413, details)
        return Problem(429, details, {"Retry-After": str(max(math.ceil(delay), 1))})
    status = _STATUS_BY_CODE.get(cause.code(), 502)
    if status == 503:
        # The text of a failed connection has internal addresses.
        reason = "cannot be reached" if is_connection_failure(details) else f"is unavailable: {details}"
        return Problem(status, f"The workflow server {reason}. {_MAY_HAVE_EFFECT}", {"Retry-After": "1"})
    if status == 504:
        return Problem(status, f"The workflow server did not answer in time. {_MAY_HAVE_EFFECT}")
    return Problem(status, error.message)
