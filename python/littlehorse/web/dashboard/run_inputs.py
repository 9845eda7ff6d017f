"""Finds the inputs with which a run was started, for the form that starts another one like it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

import grpc

from littlehorse.connection.admin.admin_pb2 import WfRunMoment
from littlehorse.connection.reads import ignoring
from littlehorse.definitions.spec_extensions import is_resumable
from littlehorse.model import Node, NodeRunId, ThreadSpec, VariableValue, WfRun, WfRunId
from littlehorse.web.dashboard.graph import inputs_of
from littlehorse.web.dashboard.server_client import ServerClient


@dataclass(frozen=True, slots=True)
class RunInputs:
    """The complete inputs that have a value, and the names of those that are masked or no longer known."""

    values: dict[str, VariableValue]
    unknown: list[str]


def inputs_of_run(client: ServerClient, id: WfRunId) -> RunInputs:
    """Returns the inputs of a run. Those that may have changed come from the run as it was at its first step."""
    run: WfRun = client.call("GetWfRun", id)
    spec = client.wf_spec(run.wf_spec_id)
    changed = _changed_after(node for thread in spec.thread_specs.values() for node in thread.nodes.values())
    declared = {it.var_def.name: it.var_def for it in inputs_of(spec)}
    # An activation may change any variable.
    changed |= declared.keys() if is_resumable(spec) else set()
    changed_late = changed - _changed_after(_before_first_step(spec.thread_specs[spec.entrypoint_thread_name]))
    listed = client.variables(id)
    variables = [it for it in listed if it.id.name not in changed]
    if changed_late & declared.keys():
        start = _at_first_step(client, id)
        restored = changed_late.difference(start.unknown_variables)
        variables += [it for it in start.variables if it.id.name in restored]
    known = {
        it.id.name: it.value
        for it in variables
        if it.id.thread_run_number == 0
        and (definition := declared.get(it.id.name)) is not None
        and not (definition.masked_value or definition.type_def.masked)
    }
    values = {name: value for name, value in known.items() if value.WhichOneof("value") is not None}
    return RunInputs(values, [name for name in declared if name not in known])


def _changed_after(nodes: Iterable[Node]) -> set[str]:
    return {it.lhs_name for node in nodes for edge in node.outgoing_edges for it in edge.variable_mutations}


def _before_first_step(thread: ThreadSpec) -> list[Node]:
    """Returns the nodes that a thread may pass before its second NodeRun (03/E-1004)."""
    names = [name for name, node in thread.nodes.items() if node.HasField("entrypoint")]
    seen = set(names)
    for name in names:
        for edge in thread.nodes[name].outgoing_edges:
            if edge.sink_node_name not in seen and thread.nodes[edge.sink_node_name].HasField("nop"):
                seen.add(edge.sink_node_name)
                names.append(edge.sink_node_name)
    return [thread.nodes[name] for name in names]


def _at_first_step(client: ServerClient, id: WfRunId) -> WfRunMoment:
    """Returns the run as it was then; without variables if it has no step yet, or too many (03/E-757)."""
    step = NodeRunId(wf_run_id=id, position=1)
    with ignoring(grpc.StatusCode.FAILED_PRECONDITION):
        moment: WfRunMoment = client.call_admin("GetWfRunMoment", step)
        return moment
    return WfRunMoment()
