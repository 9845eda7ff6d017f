"""Finds out which variables a thread of a run has declared, for values that clients enter."""

from __future__ import annotations

from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse._runs.fallback.names import named_variables
from littlehorse._runs.story.run_data import archived_thread
from littlehorse.model import (
    ListVariablesRequest,
    VariableDef,
    VariableType,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
)

_VARIABLES_MAX = 1_000
_TYPES = {name: VariableType.Value(name.upper()) for name in ("bool", "int", "double", "str", "json_arr", "json_obj")}


def declared_variables(call: Call, wf_run_id: WfRunId, thread: int = 0) -> dict[str, VariableDef]:
    """Returns the definitions of the variables of a thread by name, in the version that it is bound to."""
    wf_run: WfRun = call(RPC.GetWfRun, wf_run_id)
    thread_run = next((it for it in wf_run.thread_runs if it.number == thread), None)
    thread_run = thread_run or archived_thread(call, wf_run, thread)
    wf_spec: WfSpec = call(RPC.GetWfSpec, thread_run.wf_spec_id)
    declared = named_variables(wf_spec, thread_run.thread_spec_name)
    found = {variable.var_def.name: variable.var_def for variable in declared}
    own = {it.var_def.name for it in declared if not (it.required or it.var_def.HasField("default_value"))}
    if own and is_resumable(wf_spec):
        request = ListVariablesRequest(wf_run_id=wf_run_id, limit=_VARIABLES_MAX)
        values = {it.id.name: it.value for it in call(RPC.ListVariables, request).results if not it.masked}
        found |= {name: _as_present(found[name], values.get(name, VariableValue())) for name in own}
    return found


def _as_present(local: VariableDef, value: VariableValue) -> VariableDef:
    """Returns a local of a Python workflow with the type of its value, because the declared one is a guess.

    Without a value, JSON_OBJ stands for an unknown type, which the result leaves unset.
    """
    # A text such as `<class Order>` only describes an object, so it says nothing about the local's type.
    is_description = value.str.startswith("<") and value.str.endswith(">")
    present = None if is_description else _TYPES.get(value.WhichOneof("value") or "")
    declared = local.type_def.primitive_type
    if present is None or (present, declared) == (VariableType.INT, VariableType.DOUBLE):
        present = declared or None
    return VariableDef(name=local.name, type_def={"primitive_type": present, "masked": local.type_def.masked})
