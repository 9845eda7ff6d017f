"""Registers a task with the JSON Schemas of its parameters and its result."""

from __future__ import annotations

import json
from typing import Any

import grpc

from littlehorse.config import LHConfig
from littlehorse.connection.admin.client import rpc_on
from littlehorse.connection.admin.task_schema_pb2 import PutTaskDefWithSchemaRequest
from littlehorse.definitions.spec_extensions import stable_module_name
from littlehorse.durable.definitions import TaskDefinition
from littlehorse.worker.task_registration import put_task_def


def function_path(task: TaskDefinition[..., Any]) -> str:
    """Returns the name of the function of a task with its module."""
    return f"{stable_module_name(str(task.__module__))}.{getattr(task, '__qualname__', task.name)}"


def put_with_schemas(task: TaskDefinition[..., Any], config: LHConfig, timeout: float) -> None:
    """Registers the TaskDef; without its schemas while a server runs an earlier release. Raises as `put_task_def`."""
    schema = {"json": json.dumps(task.schemas() | {"function": function_path(task)})}

    def call(rpc: str, request: Any) -> Any:
        if rpc == "PutTaskDef":
            put = PutTaskDefWithSchemaRequest(name=request.name, task_def=request, schema=schema)
            try:
                return rpc_on(config.channel(), "PutTaskDefWithSchema")(put, timeout=timeout)
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                    raise
        return getattr(config.stub(), rpc)(request, timeout=timeout)

    put_task_def(call, task.implementation, task.name)
