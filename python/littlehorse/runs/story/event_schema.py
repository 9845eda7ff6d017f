"""Finds the schema for the content of an event, for a variable of a run, or for the inputs of a job."""

from __future__ import annotations

from typing import Any

from littlehorse.connection.reads import ABSENT_CODES, Call, find
from littlehorse.definitions.spec_schemas import schemas_of, task_of_jobs
from littlehorse.model import GetLatestWfSpecRequest, SearchWfSpecRequest, WfRunId, WfSpec

_VERSIONS_MAX = 1000
"""Number of versions of workflows among which the receivers of an event are sought."""


def fetch_event_schema(call: Call, run: WfRunId, event: str) -> dict[str, Any] | None:
    """Returns None if the run's version stores no such schema, or if the caller cannot read the run or the version."""
    schema: dict[str, Any] | None = _fetch_schemas(call, run).get("events", {}).get(event)
    return schema


def fetch_common_event_schema(call: Call, event: str) -> dict[str, Any] | None:
    """Returns the schema of an event without a run, if the latest versions of the workflows that have one agree."""
    page = find(call, "SearchWfSpec", SearchWfSpecRequest(limit=_VERSIONS_MAX), *ABSENT_CODES)
    names = {id.name for id in page.results} if page and not page.bookmark else set()
    latest = (find(call, "GetLatestWfSpec", GetLatestWfSpecRequest(name=name), *ABSENT_CODES) for name in names)
    found = [it for each in latest if each and (it := schemas_of(each).get("events", {}).get(event))]
    return found[0] if found and all(each == found[0] for each in found) else None


def fetch_task_schemas(call: Call, wf_spec: WfSpec) -> str:
    """Returns the schemas of the task whose jobs are the runs of a workflow; empty if the caller can read none."""
    task = task_of_jobs(wf_spec)
    stored = task and find(call, "GetTaskDefSchema", task, *ABSENT_CODES)
    return str(stored.json) if stored else ""


def fetch_variable_schema(call: Call, run: WfRunId, name: str) -> dict[str, Any] | None:
    """Like `fetch_event_schema`, for an input or a local."""
    schemas: dict[str, dict[str, dict[str, Any]]] = _fetch_schemas(call, run)
    inputs = schemas.get("inputs", {})
    own = inputs.get("properties", {}).get(name)
    return schemas.get("variables", {}).get(name) if own is None else own | {"$defs": inputs.get("$defs", {})}


def _fetch_schemas(call: Call, run: WfRunId) -> dict[str, Any]:
    found = find(call, "GetWfRun", run, *ABSENT_CODES)
    wf_spec = found and find(call, "GetWfSpec", found.wf_spec_id, *ABSENT_CODES)
    return schemas_of(wf_spec) if wf_spec else {}
