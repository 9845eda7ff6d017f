"""Finds the schema for the content of an event, for a variable of a run, or for the inputs of a job.

A job is a task that a client starts on its own, as the run of a generated workflow with that one task. Its schemas are
stored with the TaskDef, whereas those of other workflows are in the WfSpec.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from littlehorse._connection.reads import ABSENT_CODES, UNIMPLEMENTED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_schemas import schemas_of, task_of_jobs
from littlehorse.model import ExternalEventNode, GetLatestWfSpecRequest, SearchWfSpecRequest, TaskDefId, WfRunId, WfSpec

if TYPE_CHECKING:
    from littlehorse._values.converter.json_schema import Schema

_VERSIONS_MAX = 1000
"""Number of versions of workflows among which the receivers of an event are sought."""


def event_schema_in(wf_spec: WfSpec, event: str) -> dict[str, Any] | None:
    """Returns the schema by which a version reads an event, which is empty if it takes any value.

    Returns None if the version stores no schemas or has no such event.
    """
    schemas: dict[str, dict[str, dict[str, Any]]] = schemas_of(wf_spec) if event_waits(wf_spec, event) else {}
    return schemas.get("events", {}).get(event, {}) if schemas else None


def event_waits(wf_spec: WfSpec, event: str) -> list[ExternalEventNode]:
    """Returns the nodes at which a version takes an event."""
    nodes = (node.external_event for thread in wf_spec.thread_specs.values() for node in thread.nodes.values())
    return [node for node in nodes if node.external_event_def_id.name == event]


def fetch_receivers(call: Call, event: str) -> list[WfSpec]:
    """Returns the latest versions that take an event; none if there are too many workflows to find out."""
    page = find(call, RPC.SearchWfSpec, SearchWfSpecRequest(limit=_VERSIONS_MAX), *ABSENT_CODES)
    names = {id.name for id in page.results} if page and not page.bookmark else set()
    latest = (find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name), *ABSENT_CODES) for name in names)
    return [wf_spec for wf_spec in latest if wf_spec and event_waits(wf_spec, event)]


def common_event_schema(receivers: Iterable[WfSpec], event: str) -> dict[str, Any] | None:
    """Returns the schema of an event without a run, if all its receivers agree on it."""
    found = [schema for wf_spec in receivers if (schema := event_schema_in(wf_spec, event)) is not None]
    # A receiver that takes any value has an empty schema, which does not contradict the other receivers.
    found = [schema for schema in found if schema] or found
    return found[0] if found and all(schema == found[0] for schema in found) else None


def fetch_task_schemas(call: Call, wf_spec: WfSpec) -> str:
    """Returns the schemas of the task whose jobs are the runs of a workflow; empty if the caller can read none."""
    task = task_of_jobs(wf_spec)
    stored = task and find(call, RPC.GetTaskDefSchema, task, *ABSENT_CODES, UNIMPLEMENTED)
    return str(stored.json) if stored else ""


def fetch_input_schema(call: Call, wf_spec: WfSpec) -> Schema:
    """Returns the schema of all inputs of a workflow or a job; an empty one if the caller can read none."""
    schemas: dict[str, Schema] = schemas_of(wf_spec) or json.loads(fetch_task_schemas(call, wf_spec) or "{}")
    return schemas.get("inputs", {})


def fetch_result_schema(call: Call, task: str) -> Schema:
    """Returns the schema by which a supplied result of a task is read; an empty one if the caller can read none."""
    stored = find(call, RPC.GetTaskDefSchema, TaskDefId(name=task), *ABSENT_CODES, UNIMPLEMENTED)
    result = json.loads(stored.json).get("result", {}) if stored and stored.json else {}
    return _unchecked(result, result)


def _unchecked(part: Schema, root: Schema) -> Schema:
    """Returns a part of a TaskDef's schema that only says how to read a value. An open run may expect other fields."""
    from littlehorse._values.converter.json_schema import UNCHECKED  # slow to import

    return part | {"$defs": root.get("$defs", {}), UNCHECKED: True} if part else {}


def fetch_variable_schema(call: Call, run: WfRunId, name: str) -> dict[str, Any] | None:
    """Like `variable_schema`, for the version of a run."""
    return variable_schema(call, fetch_version(call, run), name)


def variable_schema(call: Call, wf_spec: WfSpec, name: str) -> dict[str, Any] | None:
    """Returns the schema of an input or a local in a version; None if no schemas are stored or readable."""
    if not (schemas := schemas_of(wf_spec)):
        of_job = fetch_input_schema(call, wf_spec)
        return _unchecked(of_job["properties"].get(name, {}), of_job) if of_job else None
    return variable_in(schemas, name)


def variable_in(schemas: dict[str, dict[str, dict[str, Schema]]], name: str) -> Schema:
    """Returns the schema of an input or a local among the schemas of a version; an empty one if it has none."""
    inputs = schemas.get("inputs", {})
    own = inputs.get("properties", {}).get(name)
    return schemas.get("variables", {}).get(name, {}) if own is None else own | {"$defs": inputs.get("$defs", {})}


def fetch_version(call: Call, run: WfRunId) -> WfSpec:
    """Returns the version of a run; an empty one if the caller cannot read it."""
    found = find(call, RPC.GetWfRun, run, *ABSENT_CODES)
    return (found and find(call, RPC.GetWfSpec, found.wf_spec_id, *ABSENT_CODES)) or WfSpec()
