"""Fetches the input with which a run was started (03/E-2600)."""

from __future__ import annotations

from dataclasses import dataclass

import grpc

from littlehorse._connection.admin.admin_pb2 import WfRunMoment
from littlehorse._connection.reads import Call, all_results, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.fallback.names import named_variables
from littlehorse._values.notes.secrets import has_replaced_fields
from littlehorse.model import ListVariablesRequest, NodeRunId, ThreadVarDef, VariableValue, WfRunId, WfSpec


@dataclass(frozen=True, slots=True)
class RunInputs:
    """The complete inputs, and the names of those that are masked or no longer known.

    An input without a value is there only if the caller had to give it, because None may differ from its default.
    """

    values: dict[str, VariableValue]
    unknown: list[str]
    masked: frozenset[str] = frozenset()
    partly_masked: tuple[tuple[str, VariableValue], ...] = ()

    def shown(self) -> list[tuple[str, VariableValue]]:
        """Returns the inputs as people see them, with the mask in place of a masked one."""
        return [
            *self.values.items(),
            *self.partly_masked,
            *((name, VariableValue(str="*****")) for name in sorted(self.masked)),
        ]


def fetch_inputs(call: Call, id: WfRunId, wf_spec: WfSpec) -> RunInputs:
    """Returns the inputs of a run in the order of their declaration."""
    declared = _declared_inputs(wf_spec)
    start = _at_start(call, id, wf_spec)
    variables = {each.id.name: each for each in start.variables if each.id.thread_run_number == 0}
    values: dict[str, VariableValue] = {}
    unknown: list[str] = []
    masked: set[str] = set()
    partly_masked = []
    for name, definition in declared.items():
        variable = variables.get(name)
        is_masked = definition.var_def.masked_value or definition.var_def.type_def.masked
        if is_masked or (variable is not None and variable.masked):
            masked.add(name)
        if variable is None or name in masked or name in start.unknown_variables:
            unknown.append(name)
        elif has_replaced_fields(variable.value):
            unknown.append(name)
            partly_masked.append((name, variable.value))
        elif definition.required or variable.value.WhichOneof("value"):
            values[name] = variable.value
    return RunInputs(values, unknown, frozenset(masked), tuple(partly_masked))


def _declared_inputs(wf_spec: WfSpec) -> dict[str, ThreadVarDef]:
    """Returns the parameters of a Python workflow, and all variables of the first thread of any other."""
    declared = {each.var_def.name: each for each in named_variables(wf_spec, wf_spec.entrypoint_thread_name)}
    parameters = schemas_of(wf_spec).get("inputs", {}).get("properties", declared)
    return {name: definition for name, definition in declared.items() if name in parameters}


def _at_start(call: Call, id: WfRunId, wf_spec: WfSpec) -> WfRunMoment:
    """Returns the variables at the start. If the server lacks them, returns those that cannot have changed."""
    with ignoring(grpc.StatusCode.FAILED_PRECONDITION):
        start: WfRunMoment = call(RPC.GetWfRunMoment, NodeRunId(wf_run_id=id))
        return start
    if is_resumable(wf_spec):  # an activation may change any variable
        return WfRunMoment()
    nodes = (node for thread in wf_spec.thread_specs.values() for node in thread.nodes.values())
    changed = {each.lhs_name for node in nodes for edge in node.outgoing_edges for each in edge.variable_mutations}
    variables = all_results(call, RPC.ListVariables, ListVariablesRequest(wf_run_id=id))
    return WfRunMoment(variables=variables, unknown_variables=sorted(changed))
