"""Lowers the call of a workflow by another one: it starts a child run, and waits for its end."""

from __future__ import annotations

import ast
import inspect
from typing import Any

from littlehorse.durable.compiler.expression import to_assignment
from littlehorse.durable.compiler.lower import aliases, hooks
from littlehorse.durable.compiler.lower.conversion import from_contract, to_contract
from littlehorse.durable.compiler.lower.functions import arguments_of, bind
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import add_step, add_wait
from littlehorse.durable.compiler.lower.value import NO_VALUE, Value
from littlehorse.durable.compiler.parse.changes import changed_parameters
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.model import wf_spec_pb2
from littlehorse.worker.task_definition import input_name

_LATEST = -1
"""Major version that the server replaces by the child's latest one when the parent is registered (03/E-481)."""


@hooks.awaited(instances_of=WorkflowDefinition)
def _child(code: Lowering, node: ast.Call) -> Value:
    child: WorkflowDefinition[..., Any] = code.static(node.func)
    arguments = arguments_of(code, node)
    if not code.path.edges:
        return NO_VALUE
    bound, parameters = bind(code, child.signature, arguments, child.__name__), child.signature.parameters
    if not all(isinstance(value, Value) for value in bound.values()):
        raise code.refusal(f"{child.__name__} has a variable number of parameters: name each one", node)
    inputs = {
        input_name(parameters[name]): to_contract(
            code, value, parameters[name].annotation, f"the parameter {name} of {child.__name__}"
        )
        for name, value in bound.items()
    }
    if child not in code.graph.children:
        code.graph.children.append(child)
    start = wf_spec_pb2.RunChildWfNode(
        wf_spec_name=child.name,
        major_version=_LATEST,
        inputs={name: code.assignment(it) for name, it in inputs.items()},
    )
    for name in changed_parameters(child.function) & bound.keys():
        for share in aliases.expand(code.path.state, bound[name].shares):
            code.path.state.outdated[share.name] = f"by the workflow {child.__name__} in line {node.lineno}"
    run_id = add_step(code, wf_spec_pb2.Node(run_child_wf=start))
    wait = wf_spec_pb2.WaitForChildWfNode(child_wf_run_id=to_assignment(run_id), child_wf_run_source_node=run_id.data)
    output, annotation = (
        add_wait(code, wf_spec_pb2.Node(wait_for_child_wf=wait), child.name),
        child.signature.return_annotation,
    )
    if annotation is inspect.Signature.empty and code.unused is node:
        return NO_VALUE
    return from_contract(code, output, annotation, f"the result of {child.__name__}")
