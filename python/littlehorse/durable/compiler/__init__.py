"""Translates a workflow function to a WfSpec (decision 041).

A run does what CPython does with the same function, or `compile_workflow` raises CompileError.

| Part | Job |
|---|---|
| `parse/` | finds the syntax tree of a function, its names, and what it changes |
| `lower/` | infers types, and builds the control-flow graph of `graph.py` with the expressions of `expression.py` |
| `waits/` | adds concurrency, timeouts, events, user tasks and child workflows to `lower/` |
| `emit.py` | writes the graph as a request and a source map |
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from littlehorse.connection.admin.admin_pb2 import WfSpecSource
from littlehorse.durable.compat import BUILT_IN_STEPS, step_function
from littlehorse.durable.compiler import waits  # noqa: F401  # it registers its constructs
from littlehorse.durable.compiler.emit import emit_request, emit_source
from littlehorse.durable.compiler.lower import lower_workflow
from littlehorse.durable.compiler.names import UserCode
from littlehorse.durable.compiler.parse.source import source_of
from littlehorse.durable.compiler.refusal import CompileError, Location
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.values.signature import signature_text
from littlehorse.model.service_pb2 import PutWfSpecRequest
from littlehorse.worker.task_definition import input_name

__all__ = ["CompileError", "CompiledWorkflow", "compile_workflow"]


@dataclass(frozen=True)
class CompiledWorkflow:
    """A WfSpec with everything that it needs."""

    request: PutWfSpecRequest
    source: WfSpecSource | None
    tasks: list[TaskDefinition[..., Any]]
    steps: dict[str, Callable[..., Any]]
    """The task functions that evaluate its expressions, by the names of their TaskDefs."""
    children: list[WorkflowDefinition[..., Any]]
    definitions: list[Any]
    """Requests that register its events and forms."""


def compile_workflow(definition: WorkflowDefinition[..., Any]) -> CompiledWorkflow:
    """Compiles a workflow. Raises CompileError if the server could not run it exactly as Python does."""
    source = source_of(definition.function)
    if source is None or hasattr(definition.function, "__wrapped__"):
        code = definition.function.__code__
        reason = "@workflow must be directly above `async def`" if source else "its source is not in a file"
        raise CompileError(
            f"{definition.name} cannot be compiled: {reason}", Location(code.co_filename, code.co_firstlineno)
        )
    graph = lower_workflow(definition, source, UserCode())
    described = emit_source(source, graph)
    inputs = {input_name(each): each.annotation for each in definition.signature.parameters.values()}
    described.signature = signature_text(inputs, definition.signature.return_annotation)
    return CompiledWorkflow(
        request=emit_request(definition.name, graph),
        source=described,
        tasks=graph.tasks,
        steps={name: BUILT_IN_STEPS.get(name) or step_function(definition) for name in sorted(graph.step_tasks)},
        children=graph.children,
        definitions=graph.definitions,
    )
