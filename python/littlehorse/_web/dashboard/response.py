"""Defines HTTP responses and errors of the dashboard."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from typing import Any

import grpc

from littlehorse._connection.trouble import is_connection_failure
from littlehorse._runs.fallback.refusals import refusal_reason

# HTTP status for each status of the server. All others become 502, because the browser did not cause them.
_ACTIONS = {"READ": "read", "RUN": "run", "WRITE_METADATA": "write", "ALL_ACTIONS": "all"}
_GRANT = re.compile(rf"\b({'|'.join(_ACTIONS)}) over ACL_([A-Z_]+)")
_UNNAMED_REQUEST = re.compile(r"and \w{1,60} names no definition")
_REQUEST_OF_RPC = re.compile(r"does not allow this request of \w+")
_STATUS = {
    grpc.StatusCode.INVALID_ARGUMENT: 400,
    grpc.StatusCode.OUT_OF_RANGE: 400,
    grpc.StatusCode.UNAUTHENTICATED: 401,
    grpc.StatusCode.PERMISSION_DENIED: 403,
    grpc.StatusCode.NOT_FOUND: 404,
    grpc.StatusCode.ALREADY_EXISTS: 409,
    grpc.StatusCode.FAILED_PRECONDITION: 409,
    grpc.StatusCode.ABORTED: 409,
    grpc.StatusCode.RESOURCE_EXHAUSTED: 429,
    grpc.StatusCode.UNIMPLEMENTED: 501,
    grpc.StatusCode.UNAVAILABLE: 503,
    grpc.StatusCode.DEADLINE_EXCEEDED: 504,
}


class RequestError(Exception):
    """A request failed. `reason` is for programs, the message a sentence for people.

    `fields` has a sentence for each invalid field of a form, by its path.
    """

    def __init__(self, status: int, reason: str, message: str, fields: dict[str, str] | None = None) -> None:
        super().__init__(message)
        self.fields = fields
        self.status = status
        self.reason = reason


@dataclass(frozen=True, slots=True)
class Response:
    """A complete HTTP response."""

    status: int
    content_type: str
    body: bytes
    headers: dict[str, str] = field(default_factory=dict)


def as_json(content: Any) -> bytes:
    """Returns compact JSON with unescaped text."""
    return json.dumps(content, ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode("utf-8", "replace")


def error_response(status: int, reason: str, message: str, fields: dict[str, str] | None = None) -> Response:
    """Returns the response for an error."""
    content = {"error": reason, "message": message}
    return Response(status, "application/json", as_json({**content, "fields": fields} if fields else content))


def server_error_response(error: grpc.RpcError) -> Response:
    """Returns the response for an error of the server, with the server's message."""
    code = error.code()
    message = error.details() or "The server gave no reason."
    if code is grpc.StatusCode.UNAVAILABLE and is_connection_failure(error.details() or ""):
        message = f"The server cannot be reached: {message}"
    elif (reason := refusal_reason(error)).code == "NOT_FOUND" and reason.parameters.get("kind") == "WfRun":
        message = f"There is no run {reason.parameters.get('id', 'with this id')}."
    elif reason.code == "SIGNED_VALUES":
        message = message.replace("WfRun ", "the run ", 1)
        if code is grpc.StatusCode.FAILED_PRECONDITION:  # the page then offers to force the change
            return error_response(_STATUS[code], reason.code, message)
    if code is grpc.StatusCode.PERMISSION_DENIED:
        message = _with_names_of_rights(message)
    return error_response(_STATUS.get(code, 502), code.name, message)


def _with_names_of_rights(refusal: str) -> str:
    """Names rights as `lh principals put --acl` takes them, and leaves out the name of the RPC."""

    def right(found: re.Match[str]) -> str:
        resource = found[2].lower().replace("_", "-").removesuffix("-resources")
        return f"the right {resource}:{_ACTIONS[found[1]]}"

    refusal = _UNNAMED_REQUEST.sub("and this needs it for all", _GRANT.sub(right, refusal))
    return _REQUEST_OF_RPC.sub("does not allow this", refusal)
