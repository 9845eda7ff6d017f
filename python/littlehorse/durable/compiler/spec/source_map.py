"""Describes for people which line each node and each await of a workflow stands for."""

from __future__ import annotations

import ast
from typing import Any

from littlehorse.connection.admin.admin_pb2 import SourceNode, WfSpecSource
from littlehorse.definitions.spec_extensions import PYTHON_RULES
from littlehorse.definitions.workflow_source import shown_path
from littlehorse.durable.compiler.freezing.sources import first_line
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.spec.graph import ENTRYPOINT, START, Graph
from littlehorse.durable.compiler.spec.places import WAIT, Place
from littlehorse.durable.machine.operations import CHILD, DEADLINE, HANDLE

_ROLES = {WAIT: SourceNode.JOIN, HANDLE: SourceNode.HANDLER, DEADLINE: SourceNode.DEADLINE}


def map_source(main: Unit, graph: Graph, places: list[Place], variables: dict[str, str]) -> WfSpecSource:
    """Returns the text of the functions with the lines of nodes and places. `variables` has the names in the WfSpec."""
    message = WfSpecSource()
    numbers: dict[tuple[Unit, int], int] = {}

    def number_of(unit: Unit, line: int) -> int:
        assert unit.source is not None
        trees = [it for same in unit.source.functions.values() for it in same if not isinstance(it, ast.Lambda)]
        around = [it for it in trees if first_line(it) <= line <= (it.end_lineno or 0)]
        inside = [it for it in around if it.lineno >= getattr(unit.tree, "lineno", 0)]
        tree: Any = min(inside or around, key=first_line, default=unit.tree)  # a standalone function contains helpers
        first = first_line(tree) if hasattr(tree, "lineno") else line
        if (unit, first) not in numbers:
            numbers[unit, first] = len(numbers)
            text = "".join(unit.source.lines[first - 1 : getattr(tree, "end_lineno", line)])
            message.functions.add(
                name=getattr(tree, "name", "<lambda>"), file=shown_path(unit.file), first_line=first, text=text
            )
        return numbers[unit, first]

    number_of(main, main.tree.lineno)
    for place in places:
        frame = message.places.add()
        if place.unit is not None:
            frame.function, frame.line, frame.end_line = number_of(place.unit, place.line), place.line, place.end_line
    thread = message.threads[ENTRYPOINT]
    thread.label = graph.request.name
    for name in graph.thread.nodes.keys() - {START}:
        thread.nodes[name].is_hidden = True
    for step in graph.steps:
        for name in {step.name, step.awaited}:
            entry = thread.nodes[name]
            entry.is_hidden = step.place.kind == CHILD and name == step.name
            entry.label = "" if entry.is_hidden else step.label
            role = SourceNode.CONDITION if step.label == "until" and step.place.kind == WAIT else None
            entry.role = SourceNode.UNKNOWN if entry.is_hidden else role or _ROLES.get(step.place.kind, entry.OPERATION)
            if (call := step.place.call) is not None and name == step.name:
                entry.call_end_line, entry.call_end_column = call.end_lineno or 0, call.end_col_offset or 0
            for line in getattr(call, "callers_", ()):
                entry.frames.add(function=number_of(main, line), line=line, end_line=line)
            entry.frames.extend([message.places[step.place.number]] if step.place.unit else [])
    for name in graph.request.thread_specs.keys() - {ENTRYPOINT, PYTHON_RULES}:  # a `gather` that needs no worker
        message.threads[name].label = "gather"
        for node in graph.request.thread_specs[name].nodes.keys() - {START}:
            message.threads[name].nodes[node].CopyFrom(thread.nodes.get(node, SourceNode(is_hidden=True)))
    for stored, name in variables.items():
        message.variables[stored].name = name
    return message
