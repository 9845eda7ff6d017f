"""Finds the schema that a run has for the content of an event, or for a variable."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import grpc

from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.model import WfRunId


def fetch_event_schema(call: Callable[[str, Any], Any], run: WfRunId, event: str) -> dict[str, Any] | None:
    """Returns None if the run's version stores no such schema, or if the caller cannot read the run or the version."""
    schema: dict[str, Any] | None = _fetch_schemas(call, run).get("events", {}).get(event)
    return schema


def fetch_variable_schema(call: Callable[[str, Any], Any], run: WfRunId, name: str) -> dict[str, Any] | None:
    """Like `fetch_event_schema`, for an input or a local."""
    schemas: dict[str, dict[str, dict[str, Any]]] = _fetch_schemas(call, run)
    inputs = schemas.get("inputs", {})
    own = inputs.get("properties", {}).get(name)
    return schemas.get("variables", {}).get(name) if own is None else own | {"$defs": inputs.get("$defs", {})}


def _fetch_schemas(call: Callable[[str, Any], Any], run: WfRunId) -> dict[str, Any]:
    try:
        wf_spec = call("GetWfSpec", call("GetWfRun", run).wf_spec_id)
    except grpc.RpcError as error:
        if error.code() not in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.PERMISSION_DENIED):
            raise
        return {}
    return schemas_of(wf_spec)
