"""Registers a task with the JSON Schemas of its parameters and its result."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

from littlehorse._connection.admin.client import calls_on, rpc_on
from littlehorse._connection.admin.key_proofs import key_proofs
from littlehorse._connection.admin.task_schema_pb2 import PutTaskDefWithSchemaRequest, TaskDefSchema
from littlehorse._connection.reads import ABSENT_CODES, Call, ignoring
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_schemas import REFUSES_LOSSES, REVEALING
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.schemas.comparison import Kind, differences
from littlehorse.config import LHConfig
from littlehorse.durable.definitions import AnyTask
from littlehorse.durable.deploying.check.exceptions import current_names, raised_by
from littlehorse.durable.deploying.job_workflow import stored_options
from littlehorse.durable.deploying.stored_definitions import StoredDefinitions
from littlehorse.durable.deploying.task_origins import origin_of
from littlehorse.model import TaskDef, TaskDefId
from littlehorse.worker.task_definition import put_task_def_request, request_with_defaults
from littlehorse.worker.task_registration import TaskDefDiffers, put_task_def

FOR_ALL_WORKERS = "+"
"""A suffix for the id of a task's schemas that makes the id differ from that of every worker.

The server passes the schemas to each worker with another id, so it then passes them to all workers.
"""


def put_with_schemas(
    task: AnyTask, config: LHConfig, timeout: float, release: int | None, may_replace: bool = False, digest: bytes = b""
) -> None:
    """Registers the TaskDef with its schemas, unless a later deployment has replaced the code with this `digest`.

    With `may_replace`, it replaces a TaskDef that has another signature (02/E-2440). Raises the same errors as
    `put_task_def`.
    """
    stored = stored_schemas(task.name, config, timeout)
    known = _deployment_facts(task, release, stored)
    try:
        _put(task, _next_schemas(task, stored) | known, config, timeout, digest, replaces=False)
    except TaskDefDiffers:
        if not may_replace:
            raise
        _put(task, _next_schemas(task, {}) | known, config, timeout, digest, replaces=True)


def is_unchanged(task: AnyTask, release: int | None, stored: StoredDefinitions) -> bool:
    """Returns whether the server is known to have exactly what `put_with_schemas` would send."""
    schema = stored.known(RPC.GetTaskDefSchema, task.name)
    if schema is None or not has_task_def(task.implementation, task.name, stored):
        return False
    earlier = json.loads(schema.json or "{}")
    return bool(schema.json == json.dumps(_next_schemas(task, earlier) | _deployment_facts(task, release, earlier)))


def has_task_def(function: Callable[..., Any], name: str, stored: StoredDefinitions) -> bool:
    """Returns whether the server is known to have exactly the TaskDef of a function, with its defaults."""
    task_def = stored.known(RPC.GetTaskDef, name)
    if task_def is None or task_def.HasField("description"):
        return False
    request = put_task_def_request(function, name)
    request = request_with_defaults(function, name, TaskDef()) or request
    return bool(request.input_vars == task_def.input_vars and request.return_type == task_def.return_type)


def _deployment_facts(task: AnyTask, release: int | None, stored: Mapping[str, Any]) -> dict[str, object]:
    """Returns the keys that a deployment adds to the schemas of a task."""
    known: dict[str, object] = dict(origin_of(task, stored))
    if release is not None:
        known["release"] = release
    if task.application:
        known["application"] = task.application
        known["exceptions"] = raised = raised_by(task)
        if aliases := current_names(raised):
            known["exception_aliases"] = {task.name: aliases}
    known |= stored_options(task.job_options, with_defaults=bool(task.application))
    return known


def _put(
    task: AnyTask, schemas: Mapping[str, Any], config: LHConfig, timeout: float, digest: bytes, replaces: bool
) -> None:
    schema = TaskDefSchema(json=json.dumps(schemas))

    def call(rpc: AnyRpc, request: Any) -> Any:
        if rpc == "PutTaskDef":
            put = PutTaskDefWithSchemaRequest(
                name=request.name,
                task_def=request,
                schema=schema,
                replaces=replaces,
                digest=digest,
                application=task.application,
                key_proofs=key_proofs(config.code_keys),
            )
            return rpc_on(config.channel(), RPC.PutTaskDefWithSchema)(put, timeout=timeout)
        return getattr(config.stub(), rpc)(request, timeout=timeout)

    put_task_def(call, task.implementation, task.name)


def function_id(stored: Mapping[str, Any]) -> str:
    """Returns the id of the schemas of the function that was deployed last."""
    return str(stored.get("id", "")).removesuffix(FOR_ALL_WORKERS)


def _next_schemas(task: AnyTask, stored: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the schemas that replace the stored ones."""
    rules = {REFUSES_LOSSES: True, REVEALING: [task.name] if task.reveals else []}
    return _with_earlier(task.task_def_schemas() | rules, stored)


def _with_earlier(schemas: dict[str, Any], stored: Mapping[str, Any]) -> dict[str, Any]:
    """Adds to a task's schemas the input schemas of earlier deployments that had fields which are gone now.

    A job, which is a call of the task from outside any workflow, may still arrive with such a field. The earlier
    schemas let a worker decline that job instead of dropping the field (04/E-1405).
    """
    deployed = filter(None, (stored.get("inputs"), *stored.get("earlier", ())))
    earlier = [inputs for inputs in deployed if _has_further_fields(inputs, schemas["inputs"])]
    if not earlier:
        return schemas
    return schemas | {"earlier": earlier, "id": schemas["id"] + FOR_ALL_WORKERS}


def _has_further_fields(old: Schema, new: Schema) -> bool:
    # A path with one part is a whole parameter, and not a field.
    return any(found.kind is Kind.DROPPED and len(found.path) > 1 for found in differences(old, new))


def stored_schemas(name: str, config: LHConfig, timeout: float) -> dict[str, Any]:
    """Returns the schemas of a TaskDef; none if they are unknown."""
    return read_schemas(calls_on(config.channel(), timeout), name)


def read_schemas(call: Call, name: str) -> dict[str, Any]:
    """Does the same with a `Call`."""
    with ignoring(*ABSENT_CODES):
        return dict(json.loads(call(RPC.GetTaskDefSchema, TaskDefId(name=name)).json or "{}"))
    return {}
