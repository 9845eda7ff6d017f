"""Finds the schema that a run has for the content of an event."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import grpc

from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.model import WfRunId


def fetch_event_schema(call: Callable[[str, Any], Any], run: WfRunId, event: str) -> dict[str, Any] | None:
    """Returns None if the run's version stores no such schema, or if the caller cannot read the run or the version."""
    try:
        wf_spec = call("GetWfSpec", call("GetWfRun", run).wf_spec_id)
    except grpc.RpcError as error:
        if error.code() not in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.PERMISSION_DENIED):
            raise
        return None
    schema: dict[str, Any] | None = schemas_of(wf_spec).get("events", {}).get(event)
    return schema
