"""Reads one version of a workflow for a migration: its steps in the order of the program, and what follows each."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE, is_resumable
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.step_order import nodes_in_order, steps_of
from littlehorse._runs.story.program import Program
from littlehorse.model import Node, WfSpec

# Name of the ThreadSpec, name of the node.
NodeKey = tuple[str, str]


def started_thread(node: Node) -> str:
    """Returns the ThreadSpec that a node starts; empty if it starts none."""
    return str(node.start_thread.thread_spec_name or node.start_multiple_threads.thread_spec_name)


class Version:
    """A WfSpec with its source. `steps` has its steps by the labels that people see, e.g. `charge:12`."""

    def __init__(self, wf_spec: WfSpec, program: Program | None) -> None:
        self.wf_spec, self.program = wf_spec, program
        self._orders = {name: nodes_in_order(thread) for name, thread in wf_spec.thread_specs.items()}
        self._ranks: dict[NodeKey, int] = {}
        for name in (wf_spec.entrypoint_thread_name, *sorted(wf_spec.thread_specs)):
            self._rank(name)
        steps = {(name, step) for name, thread in wf_spec.thread_specs.items() for step in steps_of(thread)}
        if is_resumable(wf_spec):
            steps = {it for it in steps if it[0] == wf_spec.entrypoint_thread_name and it[1] != ACTIVATION_NODE}
            steps = {it for it in steps if program is None or program.frames_of(*it)}
        self.steps: dict[str, NodeKey] = {}
        self._copies = Counter(self._lines(key) for key in steps)
        seen: Counter[str] = Counter()
        for key in sorted(steps, key=self._ranks.__getitem__):
            label = node_title(key[1]) if program is None else program.label(*key)
            seen[label] += 1
            self.steps[label if seen[label] == 1 else f"{label}#{seen[label]}"] = key

    def node(self, key: NodeKey) -> Node:
        """Returns a node."""
        node: Node = self.wf_spec.thread_specs[key[0]].nodes[key[1]]
        return node

    def copies(self, step: NodeKey) -> int:
        """Returns the number of steps with the same title and lines."""
        return self._copies[self._lines(step)]

    def nodes(self, thread: str) -> list[NodeKey]:
        """Returns the nodes of a ThreadSpec in the order of the program, its ENTRYPOINT first."""
        return [(thread, name) for name in self._orders[thread]]

    def threads_below(self, thread: str) -> set[str]:
        """Returns a ThreadSpec, and all that it may start."""
        found, pending = {thread}, [thread]
        while pending:
            started = {started_thread(self.node(key)) for key in self.nodes(pending.pop())} - found - {""}
            found |= started
            pending += started
        return found

    def future(self, start: NodeKey, *, with_loops: bool) -> set[NodeKey]:
        """Returns the nodes that can follow `start`, in its thread and in the threads that it has still to start."""
        found: set[NodeKey] = set()
        pending = [start]
        while pending:
            key = pending.pop()
            following = {it for it in self._following(key) if with_loops or self._ranks[it] > self._ranks[key]} - found
            found |= following
            pending += following
        return found

    def _lines(self, step: NodeKey) -> str:
        return "/".join(step) if self.program is None else self.program.label(*step)

    def _following(self, key: NodeKey) -> Iterator[NodeKey]:
        node = self.node(key)
        yield from ((key[0], edge.sink_node_name) for edge in node.outgoing_edges)
        if thread := started_thread(node):
            yield self.nodes(thread)[0]

    def _rank(self, thread: str) -> None:
        """Numbers the nodes of a thread. The nodes of a child thread directly follow the node that starts it."""
        for key in self.nodes(thread):
            if key in self._ranks:
                return
            self._ranks[key] = len(self._ranks)
            if started := started_thread(self.node(key)):
                self._rank(started)
