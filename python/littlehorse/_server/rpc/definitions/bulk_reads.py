"""ReadDefinitions: answers one read RPC for many names, so that a deployment needs few calls (02/E-6120)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from littlehorse._connection.admin.client import request_class
from littlehorse._connection.admin.definition_owners_pb2 import ReadDefinitionsRequest, ReadDefinitionsResponse
from littlehorse._server.data_services import Call
from littlehorse._server.errors import Code, RpcError, invalid
from littlehorse._server.permissions import has_grant
from littlehorse._server.rpc.definitions import task_def, task_def_schema, wf_spec, wf_spec_code
from littlehorse._server.services import Services

NAMES_MAX = 1_000
"""Number of the names that one call reads, which bounds the time for which it occupies a thread."""

RESPONSE_BYTES_MAX = 2 << 20
"""Maximum size of the definitions in a response. Most clients accept 4 MiB."""

_HANDLERS: dict[str, Callable[[Services, Call, Any], Message]] = {
    "GetLatestWfSpec": wf_spec.get_latest,
    "GetTaskDef": task_def.get,
    "GetTaskDefSchema": task_def_schema.get,
    "ListWfSpecCode": wf_spec_code.list_all,
}

_SAME_GRANTS = {"GetTaskDefSchema": "GetTaskDef", "ListWfSpecCode": "PutWfSpec"}
"""For each administrative RPC, one of the contract that needs the same right. `has_grant` knows only those."""


def read(services: Services, call: Call, request: ReadDefinitionsRequest) -> ReadDefinitionsResponse:
    """Returns the answers for the first names; none unless the caller may call the RPC for every possible name."""
    if request.rpc not in _HANDLERS:
        raise invalid(f"{request.rpc[:100]!r} is not one of {', '.join(_HANDLERS)}.")
    single_request = request_class(request.rpc)
    response = ReadDefinitionsResponse()
    granted = _SAME_GRANTS.get(request.rpc, request.rpc)
    if not has_grant(services, call, granted, request_class(granted)()):  # no right for certain names covers ""
        return response
    total_bytes = 0
    for name in request.names[:NAMES_MAX]:
        answer = ReadDefinitionsResponse.Answer()
        try:
            answer.response = _HANDLERS[request.rpc](services, call, single_request(name=name)).SerializeToString()
        except RpcError as error:
            if error.code != Code.NOT_FOUND:
                raise
            answer.not_found = error.message
        total_bytes += answer.ByteSize()
        if total_bytes > RESPONSE_BYTES_MAX:
            break
        response.answers.append(answer)
    return response
