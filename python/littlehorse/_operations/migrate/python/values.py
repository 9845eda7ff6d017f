"""Finds out which variables a thread still needs at a node, which it has set, and what generated variables hold.

The compiler of earlier releases generated variables for intermediate values. In a migration, the server carries
variables over by name, but an edit can give the name of a generated variable to another value. So equal names prove
nothing, and `equal_values` compares how the values are computed.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from typing import NamedTuple

from google.protobuf.message import Message

from littlehorse._definitions.spec_extensions import FUNCTION_TAG, cancel_by, stored_variable
from littlehorse._operations.migrate.python.version import NodeKey, Version, started_thread
from littlehorse._runs.fallback.names import is_generated, is_internal, without_internal_nodes
from littlehorse.model import Node, VariableMutation, VariableMutationType

_REFERENCE = re.compile(r'^ *(variable_name|node_name|lhs_name|thread_spec_name): "([^"]*)"$', re.MULTILINE)
OUTPUT = "output of "
"""Prefix of the name under which the output of a node counts as a variable."""
# In the text form of a message, the rest of the line is the rest of the literal.
_FUNCTION = re.compile(f"{FUNCTION_TAG}.*")
_CANCEL_PREFIX = cancel_by("")

# A variable, or the output of a node.
Value = str | NodeKey
# The text of an expression without the names of generated values, and these values in its order.
Definition = tuple[str, tuple[Value, ...]]


def _reads(message: Message) -> set[str]:
    found = _REFERENCE.findall(str(message))
    outputs = {OUTPUT + name for field, name in found if field == "node_name"}
    return outputs | {name for field, name in found if field == "variable_name"}


def _replaces(mutation: VariableMutation) -> bool:
    has_path = mutation.lhs_json_path or mutation.lhs_lh_path.path
    return mutation.operation == VariableMutationType.ASSIGN and not has_path


def action_of(node: Node) -> Message:
    """Returns what a node does, without its edges and handlers."""
    action: Message = getattr(node, node.WhichOneof("node") or "nop")
    return action


def failure_variables(node: Node) -> set[str]:
    """Returns the variables in which a node stores its failure. They are empty while no edge reads them."""
    return {name for handler in node.failure_handlers if (name := stored_variable(handler))}


class Values:
    """The flow of values through one version."""

    def __init__(self, version: Version) -> None:
        self._version = version
        threads = version.wf_spec.thread_specs
        self._declared = {name: {it.var_def.name for it in thread.variable_defs} for name, thread in threads.items()}
        self._live: dict[NodeKey, set[str]] = {}
        self._assigned: dict[NodeKey, set[str]] = {}
        self._shared: dict[str, set[str]] = {}

    def live(self, key: NodeKey) -> set[str]:
        """Returns the variables whose present values a thread may read after it has entered a node."""
        if key not in self._live:
            self._find_live(key[0])
        return self._live[key]

    def assigned(self, key: NodeKey) -> set[str]:
        """Returns the variables that a thread has set on every path to a node."""
        if key not in self._assigned:
            self._find_assigned(key[0])
        return self._assigned.get(key, set())

    def shared(self, thread: str) -> set[str]:
        """Returns the generated variables of its ancestors that a thread, or one below it, reads or sets."""
        if thread not in self._shared:
            below = self._version.threads_below(thread)
            nodes = [self._version.node(key) for name in below for key in self._version.nodes(name)]
            used = {name for node in nodes for name in _inputs(node) | failure_variables(node)}
            edges = (edge for node in nodes for edge in node.outgoing_edges)
            used |= {name for edge in edges for field, name in _REFERENCE.findall(str(edge)) if field != "node_name"}
            self._shared[thread] = set(filter(is_generated, used)).difference(*(self._declared[it] for it in below))
        return self._shared[thread]

    def functions(self) -> dict[str, set[NodeKey]]:
        """Returns the texts by which variables refer to functions, each with the nodes that have it."""
        found: dict[str, set[NodeKey]] = defaultdict(set)
        for thread in self._version.wf_spec.thread_specs:
            for key in self._version.nodes(thread):
                for text in _FUNCTION.findall(str(self._version.node(key))):
                    found[text].add(key)
        return found

    def definitions(self, pairs: Mapping[NodeKey, int]) -> dict[Value, list[Definition]]:
        """Returns the expressions that set each generated variable, and what each internal node computes.

        `pairs` numbers the steps so that a step and its counterpart in the other version have the same number.
        """
        found: dict[Value, list[Definition]] = defaultdict(list)
        for thread in self._version.wf_spec.thread_specs:
            for key in self._version.nodes(thread):
                node = self._version.node(key)
                for name, source in _writes(node):
                    if is_generated(name):
                        found[name].append(_definition(source, thread, pairs))
                if is_internal(key[1]):
                    found[key].append(_definition(action_of(node), thread, pairs))
                if started := started_thread(node):
                    below, shared = self._version.threads_below(started), sorted(self.shared(started))
                    steps = sorted(number for step, number in pairs.items() if step[0] in below)
                    found[key].append((f"{steps} {shared}", tuple(shared)))
        return found

    def _find_live(self, thread: str) -> None:
        keys = self._version.nodes(thread)
        live: dict[NodeKey, set[str]] = {key: set() for key in keys}
        self._live |= live
        inputs = {key: self._all_inputs(self._version.node(key)) for key in keys}
        edges = {key: list(_edge_effects(self._version.node(key))) for key in keys}
        # The handler of an event can start at any step.
        interrupts = self._version.wf_spec.thread_specs[thread].interrupt_defs
        always = {name for it in interrupts for name in self._outer_reads(it.handler_spec_name)}
        is_changed = True
        while is_changed:
            is_changed = False
            for key in reversed(keys):
                later = (reads | (live[thread, sink] - sets) for sink, reads, sets in edges[key])
                needed = inputs[key] | (always.union(*later) - {OUTPUT + key[1]})
                is_changed |= len(needed) > len(live[key])
                live[key] |= needed

    def _all_inputs(self, node: Node) -> set[str]:
        thread = started_thread(node)
        return _inputs(node) | (self._outer_reads(thread) if thread else set())

    def _outer_reads(self, thread: str) -> set[str]:
        return self.live(self._version.nodes(thread)[0]) - self._declared[thread]

    def _find_assigned(self, thread: str) -> None:
        first = self._version.nodes(thread)[0]
        self._assigned[first] = set()
        pending = [first]
        while pending:
            key = pending.pop()
            for sink, _, sets in _edge_effects(self._version.node(key)):
                known, arriving = self._assigned.get((thread, sink)), self._assigned[key] | sets
                if known is None or not known <= arriving:
                    self._assigned[thread, sink] = arriving if known is None else known & arriving
                    pending.append((thread, sink))


def _inputs(node: Node) -> set[str]:
    """Returns the variables that a node reads before it takes an edge."""
    failures = (it.specific_failure for it in node.failure_handlers)
    flags = {it.removeprefix(_CANCEL_PREFIX) for it in failures if it.startswith(_CANCEL_PREFIX)}
    return _reads(action_of(node)) | flags


class _EdgeEffect(NamedTuple):
    """An edge, with the variables that it reads before it sets them, and those that it replaces."""

    sink: str
    reads: set[str]
    replaces: set[str]


def _edge_effects(node: Node) -> Iterator[_EdgeEffect]:
    """Yields for each edge its sink, the variables that it reads before it sets them, and those that it replaces."""
    for edge in node.outgoing_edges:
        reads, sets = _reads(edge.condition) | _reads(edge.legacy_condition), set[str]()
        for mutation in edge.variable_mutations:
            reads |= (_reads(mutation) | (set() if _replaces(mutation) else {mutation.lhs_name})) - sets
            sets |= {mutation.lhs_name} if _replaces(mutation) else set()
        yield _EdgeEffect(edge.sink_node_name, reads, sets)


def _writes(node: Node) -> Iterator[tuple[str, Message]]:
    """Yields the variables that a node sets, each with the message that says how."""
    yield from ((it.lhs_name, it) for edge in node.outgoing_edges for it in edge.variable_mutations)
    yield from (*node.start_thread.variables.items(), *node.start_multiple_threads.variables.items())


def _definition(message: Message, thread: str, pairs: Mapping[NodeKey, int]) -> Definition:
    values: list[Value] = []

    def replace(found: re.Match[str]) -> str:
        field, name = found.groups()
        if field == "node_name" and (thread, name) in pairs:
            return f"step {pairs[thread, name]}"
        if field == "node_name" or (field == "variable_name" and is_generated(name)):
            values.append((thread, name) if field == "node_name" else name)
            return field
        return found[0] if field == "variable_name" else field

    return without_internal_nodes(_REFERENCE.sub(replace, str(message))), tuple(values)


def equal_values(old: Mapping[Value, list[Definition]], new: Mapping[Value, list[Definition]]) -> set[Value]:
    """Returns the names that hold the same in both versions: their definitions are equal, and so are all they read.

    All values begin in one class. Each round splits the classes by the definitions, until none splits.
    """
    sides = (old, new)
    classes: dict[tuple[int, Value], int] = {(side, name): 0 for side in (0, 1) for name in sides[side]}
    count = 0
    while True:
        numbers: dict[Hashable, int] = {}
        refined = {}
        for (side, name), before in classes.items():
            # A value without a definition, such as the result of a step without a pair, equals only its own name.
            texts = frozenset(
                (text, tuple(classes.get((side, it), it if isinstance(it, str) else (side, it)) for it in values))
                for text, values in sides[side][name]
            )
            refined[side, name] = numbers.setdefault((before, texts), len(numbers))
        classes = refined
        if len(numbers) == count:
            return {name for name in old if classes[0, name] == classes.get((1, name))}
        count = len(numbers)
