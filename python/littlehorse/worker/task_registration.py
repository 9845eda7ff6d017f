"""Registers the TaskDef of a function. If it differs from the existing one, the error explains how, and what to do."""

from __future__ import annotations

from collections.abc import Callable
from inspect import Parameter
from itertools import zip_longest
from typing import TYPE_CHECKING, Any

import grpc

from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.numbers import take_numbers, widened
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import VariableDef
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.model.service_pb2 import PutTaskDefRequest
from littlehorse.model.task_def_pb2 import TaskDef
from littlehorse.model.type_definition_pb2 import ReturnType, TypeDefinition
from littlehorse.worker.task_definition import (
    KnownTask,
    known_task,
    put_task_def_request,
    remember_task,
    request_with_defaults,
    task_inputs,
    task_result,
)

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseStub


class ExplainedRefusal(grpc.RpcError, grpc.Call):
    """A refusal of the server, with other details."""

    def __init__(self, refusal: Any, explanation: str) -> None:
        super().__init__(explanation)
        self._refusal = refusal
        self._explanation = explanation

    def details(self) -> str:
        return self._explanation

    def code(self) -> grpc.StatusCode:
        code: grpc.StatusCode = self._refusal.code()
        return code

    def initial_metadata(self) -> Any:
        return self._refusal.initial_metadata()

    def trailing_metadata(self) -> Any:
        return self._refusal.trailing_metadata()

    def is_active(self) -> bool:
        return False

    def time_remaining(self) -> float:
        return 0

    def cancel(self) -> bool:
        return False

    def add_callback(self, callback: Any) -> bool:
        return False  # the call has ended


class TaskDefDiffers(ExplainedRefusal):
    """The server's refusal of a changed signature, with details that describe the differences."""


def register_task_def(
    stub: LittleHorseStub, function: Callable[..., Any], name: str, timeout: float | None = None
) -> None:
    """Registers a function as a TaskDef, as `put_task_def` does."""
    put_task_def(lambda rpc, request: getattr(stub, rpc)(request, timeout=timeout), function, name)


def put_task_def(call: Call, function: Callable[..., Any], name: str) -> TaskDef:
    """Registers a function as a TaskDef, or adds its optional parameters and defaults to the existing one (PY-28a).

    `call` calls an RPC by its name. Raises ValueError if the function cannot be a task, and grpc.RpcError if the server
    rejects the request.
    """
    known_before = known_task(name)
    request = put_task_def_request(function, name)
    task = KnownTask(function, len(request.input_vars))
    try:
        stored = _put(call, function, request)
    except grpc.RpcError as error:
        if known_task(name) == task:
            remember_task(name, known_before)
        explanation = _explain(error, call, request)
        if explanation is None:
            raise
        raise TaskDefDiffers(error, explanation) from error
    remember_task(name, task)
    return stored


def _put(call: Call, function: Callable[..., Any], request: PutTaskDefRequest) -> TaskDef:
    """Sends the request as published clients do, and then the defaults, which not every server accepts."""
    try:
        stored: TaskDef = call(RPC.PutTaskDef, request)
    except grpc.RpcError as error:
        extension = request_with_defaults(function, request.name, TaskDef())
        if error.code() is not grpc.StatusCode.ALREADY_EXISTS or extension is None:
            raise
        return call(RPC.PutTaskDef, extension)
    if stored.input_vars and (defaults := request_with_defaults(function, request.name, stored)) is not None:
        try:
            stored = call(RPC.PutTaskDef, defaults)
        except grpc.RpcError as error:  # a server with only the contract; the TaskDef works without its defaults
            if error.code() not in (grpc.StatusCode.ALREADY_EXISTS, grpc.StatusCode.FAILED_PRECONDITION):
                raise
    return stored


def _explain(error: Any, call: Call, request: PutTaskDefRequest) -> str | None:
    """Explains an ALREADY_EXISTS error. Returns None for other errors, or if the existing TaskDef cannot be read."""
    if error.code() is not grpc.StatusCode.ALREADY_EXISTS:
        return None
    try:
        registered = call(RPC.GetTaskDef, TaskDefId(name=request.name))
    except grpc.RpcError:  # deleted in the meantime, or no permission to read it: the original error is raised
        return None
    name = request.name
    return (
        f"TaskDef '{name}' already exists with another signature. "
        f"{'; '.join(differences(registered, request)) or error.details()}. A TaskDef can only gain parameters at the "
        "end that have a default, which must be None for a masked one or a struct. Register the changed function under "
        f"a new name, such as '{name}-2', and keep a worker for the old one while runs need it. Or, if no run does, "
        f"delete the old one first: lh task-defs delete {name}"
    )


def differences(registered: TaskDef, request: PutTaskDefRequest) -> list[str]:
    """Returns the differences between a registered TaskDef and a request, one sentence each."""
    found = []
    pairs = zip_longest(registered.input_vars, request.input_vars)
    for position, (old, new) in enumerate(pairs, start=1):
        registered_text, requested_text = _input_text(old), _input_text(new)
        if registered_text != requested_text:
            found.append(f"Input {position} is {registered_text} on the server and {requested_text} in your code")
    registered_text, requested_text = _result_text(registered.return_type), _result_text(request.return_type)
    if registered_text != requested_text:
        found.append(f"The result is {registered_text} on the server and {requested_text} in your code")
    if registered.HasField("description"):
        found.append("It has a description on the server and none in your code")
    return found


def fixed_differences(registered: TaskDef, function: Callable[..., Any]) -> list[str]:
    """Returns the differences that keep a deployment from registering a function as an existing TaskDef."""
    inputs, known = task_inputs(function), TaskDef()
    known.CopyFrom(registered)
    while len(inputs) > len(known.input_vars) and inputs[-1][0].default is not Parameter.empty:
        inputs.pop()
    while len(known.input_vars) > len(inputs) and known.input_vars[-1].HasField("default_value"):
        known.input_vars.pop()
    request = PutTaskDefRequest(input_vars=[each for _, each in inputs], return_type=task_result(function))
    for new, old in zip(request.input_vars, known.input_vars, strict=False):
        # A change between INT and DOUBLE is allowed. An input that differs otherwise is described with its real type.
        if new.name == old.name and type_text(widened(new.type_def)) == type_text(widened(old.type_def)):
            take_numbers(new.type_def, old.type_def)
    return differences(known, request)


def _input_text(variable: VariableDef | None) -> str:
    return "missing" if variable is None else f"'{variable.name}' ({type_text(variable.type_def)})"


def _result_text(result: ReturnType) -> str:
    return type_text(result.return_type) if result.return_type.WhichOneof("defined_type") else "nothing"


def type_text(definition: TypeDefinition) -> str:
    """Returns the name of a type for people. The version of a StructDef is irrelevant (02/TD-3)."""
    kind = definition.WhichOneof("defined_type")
    if kind == "struct_def_id":
        text = f"struct {definition.struct_def_id.name}"
    elif kind == "inline_array_def":
        text = f"ARRAY of {type_text(definition.inline_array_def.array_type)}"
    elif kind == "inline_map_def":
        types = definition.inline_map_def
        text = f"MAP of {type_text(types.key_type)} to {type_text(types.value_type)}"
    else:
        text = VariableType.Name(definition.primitive_type)
    return f"masked {text}" if definition.masked else text
