"""Finds the schema for the content of an event, for a variable of a run, or for the inputs of a job."""

from __future__ import annotations

from typing import Any

from littlehorse.connection.reads import ABSENT_CODES, Call, find
from littlehorse.definitions.spec_schemas import schemas_of, task_of_jobs
from littlehorse.model import GetLatestWfSpecRequest, SearchWfSpecRequest, WfRunId, WfSpec

_VERSIONS_MAX = 1000
"""Number of versions of workflows among which the receivers of an event are sought."""


def fetch_event_schema(call: Call, run: WfRunId, event: str) -> dict[str, Any] | None:
    """Returns the schema by which a run reads an event, which is empty if it takes any value.

    Returns None if its version stores no schemas or has no such event, or if the caller cannot read it.
    """
    return _event_schema(fetch_version(call, run), event)


def _event_schema(wf_spec: WfSpec, event: str) -> dict[str, Any] | None:
    nodes = (node for thread in wf_spec.thread_specs.values() for node in thread.nodes.values())
    is_received = any(node.external_event.external_event_def_id.name == event for node in nodes)
    schemas: dict[str, dict[str, dict[str, Any]]] = schemas_of(wf_spec) if is_received else {}
    return schemas.get("events", {}).get(event, {}) if schemas else None


def fetch_common_event_schema(call: Call, event: str) -> dict[str, Any] | None:
    """Returns the schema of an event without a run, if the latest versions of the workflows that have one agree."""
    page = find(call, "SearchWfSpec", SearchWfSpecRequest(limit=_VERSIONS_MAX), *ABSENT_CODES)
    names = {id.name for id in page.results} if page and not page.bookmark else set()
    latest = (find(call, "GetLatestWfSpec", GetLatestWfSpecRequest(name=name), *ABSENT_CODES) for name in names)
    found = [schema for wf_spec in latest if wf_spec and (schema := _event_schema(wf_spec, event)) is not None]
    found = [schema for schema in found if schema] or found
    return found[0] if found and all(schema == found[0] for schema in found) else None


def fetch_task_schemas(call: Call, wf_spec: WfSpec) -> str:
    """Returns the schemas of the task whose jobs are the runs of a workflow; empty if the caller can read none."""
    task = task_of_jobs(wf_spec)
    stored = task and find(call, "GetTaskDefSchema", task, *ABSENT_CODES)
    return str(stored.json) if stored else ""


def fetch_variable_schema(call: Call, run: WfRunId, name: str) -> dict[str, Any] | None:
    """Like `fetch_event_schema`, for an input or a local."""
    return variable_schema(call, fetch_version(call, run), name)


def variable_schema(call: Call, wf_spec: WfSpec, name: str) -> dict[str, Any] | None:
    """Does the same for all runs of a version."""
    schemas: dict[str, dict[str, dict[str, dict[str, Any]]]] = schemas_of(wf_spec)
    if not schemas:
        return {} if fetch_task_schemas(call, wf_spec) else None  # the server does not check a job's corrections
    inputs = schemas.get("inputs", {})
    own = inputs.get("properties", {}).get(name)
    return schemas.get("variables", {}).get(name, {}) if own is None else own | {"$defs": inputs.get("$defs", {})}


def fetch_version(call: Call, run: WfRunId) -> WfSpec:
    """Returns the version of a run; an empty one if the caller cannot read it."""
    found = find(call, "GetWfRun", run, *ABSENT_CODES)
    return (found and find(call, "GetWfSpec", found.wf_spec_id, *ABSENT_CODES)) or WfSpec()
