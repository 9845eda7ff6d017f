"""Separates assignments from the steps whose failures are handled.

The server skips the mutations of an edge if the node before it has failed, even if a handler has handled the failure
(03/E-321). An assignment that needs nothing of the node must be executed in both cases, so it moves behind a NOP node.
"""

from __future__ import annotations

from typing import NamedTuple

from littlehorse.model.common_wfspec_pb2 import VariableMutation
from littlehorse.model.wf_spec_pb2 import Edge, NopNode
from littlehorse.workflow.nodes import NodeCase, WorkflowNode
from littlehorse.workflow.references import outputs_in, variables_in


class _Use(NamedTuple):
    """The names that a mutation uses."""

    written: str
    read: frozenset[str]
    nodes: frozenset[str]

    def depends_on(self, earlier: _Use) -> bool:
        """Returns whether the order of the two mutations matters."""
        return earlier.written in self.read or self.written in earlier.read or self.written == earlier.written


def _use_of(mutation: VariableMutation) -> _Use:
    return _Use(mutation.lhs_name, variables_in(mutation), outputs_in(mutation))


def _split(mutations: list[VariableMutation], node_name: str) -> tuple[list[VariableMutation], list[VariableMutation]]:
    """Returns the mutations that need the output of the node, and the mutations that can follow behind a NOP node.

    An independent mutation also stays on the first edge if it must precede a mutation that needs the output.
    """
    uses = [_use_of(mutation) for mutation in mutations]
    stays = [node_name in use.nodes for use in uses]
    for later in reversed(range(len(uses))):
        if stays[later]:
            for earlier in range(later):
                stays[earlier] = stays[earlier] or uses[later].depends_on(uses[earlier])
    needing = [mutation for mutation, stay in zip(mutations, stays, strict=True) if stay]
    independent = [mutation for mutation, stay in zip(mutations, stays, strict=True) if not stay]
    return needing, independent


def separate_assignments(nodes: dict[str, WorkflowNode]) -> None:
    """Adds a NOP node behind each node with failure handlers whose next edge has assignments without its output.

    Other nodes and edges stay unchanged, so that an unchanged workflow remains the same version.
    """
    for node in [node for node in nodes.values() if node.failure_handlers]:
        for edge in node.outgoing_edges:
            needing, independent = _split(list(edge.variable_mutations), node.name)
            if not independent:
                continue
            nop = WorkflowNode(f"{len(nodes)}-nop-{NodeCase.NOP.name}", NodeCase.NOP, NopNode())
            nop.outgoing_edges.append(Edge(sink_node_name=edge.sink_node_name, variable_mutations=independent))
            nodes[nop.name] = nop
            edge.sink_node_name = nop.name
            del edge.variable_mutations[:]
            edge.variable_mutations.extend(needing)
