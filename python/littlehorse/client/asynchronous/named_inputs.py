"""Prepares the values that a program gives by name, so that the client does not know their annotations."""

from __future__ import annotations

import copy
from collections.abc import Mapping
from typing import Any

from littlehorse._connection.reads import ABSENT_CODES, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.declared.schemas import fetch_input_schema, fetch_version
from littlehorse._runs.declared.variables import declared_variables
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.converter.unions import WRAPPER
from littlehorse._values.readers.schema_values import is_wrapper, looks_wrapped, unambiguous_input
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.other_versions import (
    adapt_corrections,
    adapt_scheduled,
    records_schema,
    records_schema_of_values,
)
from littlehorse.client.values import to_request_value, to_sent_value
from littlehorse.model import GetLatestWfSpecRequest, VariableDef, VariableValue, WfRunId, WfSpec


async def corrections(
    connection: AsyncConnection, run: WfRunId, values: Mapping[str, object], migrates: bool = False
) -> dict[str, VariableValue]:
    """Converts new values for the variables of a run to its types and field names. Raises InvalidRequest."""
    declared = await connection.fetch_with(lambda call: declared_variables(call, run))
    protected = await unambiguous(connection, run, values)
    written = {
        name: copy.deepcopy(to_sent_value(value, name, declared.get(name, VariableDef()).type_def, has_schema=False))
        for name, value in protected.items()
    }  # a VariableValue of the caller must stay as it is
    await connection.fetch_with(lambda call: adapt_corrections(call, run, written, values, migrates))
    return written


async def scheduled_inputs(
    connection: AsyncConnection, workflow: str, inputs: Mapping[str, object], target: Any = None
) -> Mapping[str, object]:
    """Returns the inputs of a schedule with the field names of the latest version (09/E-1396). Raises InvalidRequest.

    `target` is the decorated workflow or task, if the caller has it.
    """
    signature = getattr(target, "signature", None)
    own = records_schema(signature.parameters.values()) if signature else records_schema_of_values(inputs)
    protected = await unambiguous(connection, workflow, inputs)
    if not (own and inputs):
        return protected
    return {**protected, **await connection.fetch_with(lambda call: adapt_scheduled(call, workflow, own, protected))}


async def unambiguous(
    connection: AsyncConnection, receiver: str | WfRunId, inputs: Mapping[str, object]
) -> Mapping[str, object]:
    """Protects the dicts and records among some inputs from being taken for the stored form of a union (03/E-5301).

    A value of a union is stored as `{"value": ...}`, so a user's dict with just that key is ambiguous. `receiver` is
    the name of a workflow, or the id of a run.
    """
    written = {
        name: to_request_value(value, name)
        for name, value in inputs.items()
        if is_wrapper(value) or hasattr(value, WRAPPER)
    }
    return {**inputs, **await wrapped_inputs(connection, receiver, written)} if written else inputs


async def wrapped_inputs(
    connection: AsyncConnection, receiver: str | WfRunId, written: Mapping[str, VariableValue]
) -> dict[str, VariableValue]:
    """Returns the inputs that `unambiguous_input` changes. It reads the receiver's schema only if there may be any."""
    if not any(map(looks_wrapped, written.values())):
        return {}
    schema = await connection.fetch_with(lambda call: _input_schema(call, receiver))
    values = {name: unambiguous_input(value, name, schema) for name, value in written.items()}
    return {name: value for name, value in values.items() if value is not written[name]}


def _input_schema(call: Call, receiver: str | WfRunId) -> Schema:
    if isinstance(receiver, WfRunId):
        return fetch_input_schema(call, fetch_version(call, receiver))
    latest = find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=receiver), *ABSENT_CODES)
    return fetch_input_schema(call, latest or WfSpec())
