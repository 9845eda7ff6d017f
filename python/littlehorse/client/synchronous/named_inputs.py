"""Prepares the values that a program gives by name, so that the client does not know their annotations.

Made of `asynchronous/named_inputs.py` by `python -m tests.client.make_twin`: change that file, not this one.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from littlehorse.client.connection import Connection
from littlehorse.client.values import to_request_value
from littlehorse.connection.reads import ABSENT_CODES, Call, find
from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.model import GetLatestWfSpecRequest, VariableDef, VariableValue, WfRunId, WfSpec
from littlehorse.runs.story.declared_variables import declared_variables
from littlehorse.runs.story.event_schema import fetch_task_schemas, fetch_version
from littlehorse.values.converter.unions import WRAPPER
from littlehorse.values.readers.schema_values import is_wrapped_any, is_wrapper


def corrections(connection: Connection, run: WfRunId, values: Mapping[str, object]) -> dict[str, VariableValue]:
    """Converts new values for the variables of a run to their declared types. Raises InvalidRequest."""
    declared = connection.fetch_with(lambda call: declared_variables(call, run))
    values = unambiguous(connection, run, values)
    return {
        name: to_request_value(value, name, declared.get(name, VariableDef()).type_def)
        for name, value in values.items()
    }


def unambiguous(connection: Connection, receiver: str | WfRunId, inputs: Mapping[str, object]) -> Mapping[str, object]:
    """Protects the dicts among some inputs from being taken for the stored form of another value (03/E-5301).

    The contract has no type for `Any`, so such an input is stored as `{"value": ...}`. The server adds that object
    around a value, unless the value already looks like it. Only then does this function read the receiver's schemas.
    """
    if not any(map(is_wrapper, inputs.values())):
        return inputs
    protected = dict(inputs)
    for name in connection.fetch_with(lambda call: _untyped_inputs(call, receiver)):
        if is_wrapper(inputs.get(name)):
            value = to_request_value(inputs[name], name)
            value.json_obj = f'{{"{WRAPPER}": {value.json_obj}}}'
            protected[name] = value
    return protected


def _untyped_inputs(call: Call, receiver: str | WfRunId) -> list[str]:
    if isinstance(receiver, WfRunId):
        schemas = schemas_of(fetch_version(call, receiver))
    else:
        latest = find(call, "GetLatestWfSpec", GetLatestWfSpecRequest(name=receiver), *ABSENT_CODES) or WfSpec()
        schemas = schemas_of(latest) or json.loads(fetch_task_schemas(call, latest) or "{}")
    return [name for name, schema in schemas.get("inputs", {}).get("properties", {}).items() if is_wrapped_any(schema)]
