"""Describes for people which line each node and each await of a workflow stands for."""

from __future__ import annotations

import ast
from collections.abc import Mapping, Sequence

from littlehorse._connection.admin.admin_pb2 import SourceNode, WfSpecSource
from littlehorse._definitions.spec_extensions import PYTHON_RULES
from littlehorse._definitions.workflow_source import shown_path
from littlehorse.durable.analysis.names import Definition, NamedFunction, first_line
from littlehorse.durable.analysis.trees import line_of
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.spec.call_sites import CallSite
from littlehorse.durable.compiler.spec.flow import ENTRY_NODE
from littlehorse.durable.compiler.spec.graph import MAIN_THREAD, Graph, Step
from littlehorse.durable.format.nodes import CHILD, DEADLINE, HANDLE, WAIT

_ROLES = {WAIT: SourceNode.JOIN, HANDLE: SourceNode.HANDLER, DEADLINE: SourceNode.DEADLINE}

InlinedCalls = Mapping[ast.AST, Sequence[int]]
"""The calls in helpers that were inlined into the workflow function, each with the lines that have called these."""


def map_source(
    main: Unit, graph: Graph, call_sites: list[CallSite], variables: Mapping[str, str], inlined: InlinedCalls
) -> WfSpecSource:
    """Returns the functions' text with the lines of nodes and call sites. `variables` has the names in the WfSpec."""
    assert main.tree is not None
    source = _SourceMap(main, inlined)
    source.function_number(main, line_of(main.tree))
    for call_site in call_sites:
        source.add_call_site(call_site)
    source.add_nodes(graph)
    for stored, name in variables.items():
        source.message.variables[stored].name = name
    return source.message


class _SourceMap:
    def __init__(self, main: Unit, inlined: InlinedCalls) -> None:
        self.message = WfSpecSource()
        self._main = main
        self._inlined = inlined
        self._numbers: dict[tuple[Unit, int], int] = {}
        """The numbers of the functions, by their units and first lines."""

    def function_number(self, unit: Unit, line: int) -> int:
        """Returns the number of the function around a line, and adds its text if it is new."""
        assert unit.source is not None
        tree = _function_around(unit, line)
        first = first_line(tree) if isinstance(tree, Definition) else line_of(tree) or line
        if (unit, first) not in self._numbers:
            self._numbers[unit, first] = len(self._numbers)
            text = "".join(unit.source.lines[first - 1 : getattr(tree, "end_lineno", line)])
            name = tree.name if isinstance(tree, NamedFunction) else "<lambda>"
            self.message.functions.add(name=name, file=shown_path(unit.file), first_line=first, text=text)
        return self._numbers[unit, first]

    def add_call_site(self, call_site: CallSite) -> None:
        frame = self.message.places.add()
        if call_site.unit is not None:
            frame.function = self.function_number(call_site.unit, call_site.line)
            frame.line = call_site.line
            frame.end_line = call_site.end_line

    def add_nodes(self, graph: Graph) -> None:
        thread = self.message.threads[MAIN_THREAD]
        thread.label = graph.request.name
        for name in graph.thread.nodes.keys() - {ENTRY_NODE}:
            thread.nodes[name].is_hidden = True
        for step in graph.steps:
            for name in {step.name, step.awaited}:
                self._describe(thread.nodes[name], step, is_start=name == step.name)
        # The other threads are those of a `gather` that needs no worker. Their nodes are copies.
        for thread_name in graph.request.thread_specs.keys() - {MAIN_THREAD, PYTHON_RULES}:
            fan_out = self.message.threads[thread_name]
            fan_out.label = "gather"
            for name in graph.request.thread_specs[thread_name].nodes.keys() - {ENTRY_NODE}:
                fan_out.nodes[name].CopyFrom(thread.nodes.get(name, SourceNode(is_hidden=True)))

    def _describe(self, node: SourceNode, step: Step, is_start: bool) -> None:
        """Describes a node of a step. Of the two nodes of a child run, people see the one that waits."""
        node.is_hidden = is_start and step.kind == CHILD
        if not node.is_hidden:
            node.label = step.label
            is_condition = step.kind == WAIT and step.label == "until"
            node.role = SourceNode.CONDITION if is_condition else _ROLES.get(step.kind, SourceNode.OPERATION)
        call = step.call_site.call
        if call is not None and is_start:
            node.call_end_line = call.end_lineno or 0
            node.call_end_column = call.end_col_offset or 0
        if call is not None:
            for line in self._inlined.get(call, ()):
                node.frames.add(function=self.function_number(self._main, line), line=line, end_line=line)
        if step.call_site.unit is not None:
            node.frames.append(self.message.places[step.call_site.number])


def _function_around(unit: Unit, line: int) -> ast.AST:
    """Returns the outermost function of a unit that contains a line, or else the tree of the unit.

    The line may be in another function of the module, because a standalone workflow has its helpers inlined.
    """
    assert unit.source is not None
    assert unit.tree is not None
    functions = [tree for trees in unit.source.functions.values() for tree in trees if isinstance(tree, NamedFunction)]
    around = [tree for tree in functions if first_line(tree) <= line <= (tree.end_lineno or 0)]
    inside = [tree for tree in around if tree.lineno >= line_of(unit.tree)]
    return min(inside or around, key=first_line) if around else unit.tree
