"""Writes a control-flow graph as the request that registers its WfSpec, and as the map from nodes to source lines."""

from __future__ import annotations

import contextlib
from pathlib import Path

from littlehorse.connection.admin.admin_pb2 import WfSpecSource
from littlehorse.definitions.spec_extensions import use_python_rules
from littlehorse.durable.compiler.expression import fill, untyped
from littlehorse.durable.compiler.graph import Graph, Node, Thread
from littlehorse.durable.compiler.parse.source import Source
from littlehorse.model.service_pb2 import PutWfSpecRequest


def _reachable(thread: Thread) -> list[Node]:
    """Returns the nodes that an edge leads to. Code behind a statement that always raises has others."""
    found = {thread.nodes[0]}
    pending = [thread.nodes[0]]
    while pending:
        sinks = {edge.sink for edge in pending.pop().edges if edge.sink is not None} - found
        found |= sinks
        pending += sinks
    return [node for node in thread.nodes if node in found]


def emit_request(name: str, graph: Graph) -> PutWfSpecRequest:
    """Returns the request."""
    request = PutWfSpecRequest(name=name, entrypoint_thread_name=graph.threads[0].name)
    use_python_rules(request)
    for thread in graph.threads:
        spec = request.thread_specs[thread.name]
        spec.variable_defs.extend(thread.variables.values())
        spec.interrupt_defs.extend(thread.interrupts)
        for node in _reachable(thread):
            message = spec.nodes[node.name]
            message.CopyFrom(node.message)
            for edge in node.edges:
                assert edge.sink is not None, f"an edge of line {node.lines[-1].first} leads nowhere"
                written = message.outgoing_edges.add(sink_node_name=edge.sink.name)
                if edge.condition is not None:
                    fill(written.condition, edge.condition)
                for variable, expr in edge.assignments:
                    fill(written.variable_mutations.add(lhs_name=variable).rhs_assignment, untyped(expr))
    return request


def emit_source(workflow: Source, graph: Graph) -> WfSpecSource:
    """Returns the text of the functions, and the lines and names of nodes and variables."""
    message = WfSpecSource()
    numbers: dict[object, int] = {}

    def number_of(source: Source) -> int:
        if source.tree not in numbers:
            numbers[source.tree] = len(numbers)
            file = Path(source.file)
            with contextlib.suppress(ValueError):  # a file outside the working directory keeps its whole path
                file = file.relative_to(Path.cwd())
            name = source.function.__name__
            message.functions.add(name=name, file=file.as_posix(), first_line=source.first_line, text=source.text)
        return numbers[source.tree]

    number_of(workflow)
    for thread in graph.threads:
        mapped = message.threads[thread.name]
        mapped.label = thread.label
        for node in _reachable(thread)[1:]:
            entry = mapped.nodes[node.name]
            entry.label, entry.is_hidden = node.label, not node.label
            for source, first, last in node.lines:
                entry.frames.add(function=number_of(source), line=first, end_line=last)
    for stored, (name, source) in graph.visible.items():
        message.variables[stored].name = name
        message.variables[stored].function = number_of(source)
    return message
