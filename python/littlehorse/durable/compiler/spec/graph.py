"""Builds the nodes of a WfSpec: one for each call site, and those at which runs begin, end and are activated.

    0-entrypoint-ENTRYPOINT    1-charge-TASK    2-sleep-SLEEP    ...    @return    @end    @raise    @activation

In the contract, edges decide which node comes next. In a Python workflow an activation decides, so the contract's
messages get additional meanings, which `_definitions/spec_extensions.py` defines:

* The arguments of a node are `UNSET`, because an activation supplies them.
* The *marks* of a node are failure handlers with reserved names, which serve as flags.
* The edges have the condition false. They exist for the diagram, and because every node must be reachable. Only
  `shortcuts/` adds edges that the server takes by itself.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable
from dataclasses import dataclass
from types import NoneType

from littlehorse._definitions import spec_extensions as names
from littlehorse._definitions.calls import BINDING_INPUT, PLAIN_CALLS, USUAL_BINDING
from littlehorse._definitions.spec_extensions import task_of_workflow
from littlehorse.durable.applications import shares_event
from littlehorse.durable.compiler.freezing.constants import call_rules
from littlehorse.durable.compiler.spec.call_sites import CallSite, Target
from littlehorse.durable.compiler.spec.flow import ENTRY_NODE, Stop
from littlehorse.durable.compiler.spec.interfaces import Interfaces
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyDefinition, AnyWorkflow, TaskDefinition
from littlehorse.durable.format.nodes import (
    ASK,
    CHILD,
    DEADLINE,
    EMIT,
    HANDLE,
    RECEIVE,
    RENEW,
    REPLY,
    SEND,
    SLEEP,
    START,
    TASK,
    WAIT,
    NodeKind,
)
from littlehorse.durable.format.units import unit_index
from littlehorse.durable.options import Backoff
from littlehorse.durable.values.assignments import UNSET, argument_binding, call, literal
from littlehorse.model import PutWfSpecRequest, TaskNode, VariableValue
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.worker.task_definition import input_name

MAIN_THREAD = "entrypoint"

_HAND_BACKS_MAX = 50
"""Number of retries of an activation after which the next one gets a NodeRun of its own."""

_HAND_BACK_DELAY = Backoff(initial=0.05, multiplier=1.2, maximum=10)
"""The delay between these retries.

It grows slowly, because an activation may have to be handed back by each waiting worker of an earlier release.
"""

_DRAWN_EDGES_MAX = 4_000
"""Maximum number of edges in a diagram. The shortest are kept.

A series of `if` statements would otherwise need a quadratic number of edges.
"""

_MARKS: dict[NodeKind, list[str]] = {
    CHILD: [],
    HANDLE: [names.AWAITED, names.REPEATED],
    START: [names.AWAITED, names.DETACHED],
    RENEW: [names.AWAITED, names.RENEWING],
    SEND: [names.AWAITED, names.SENDING],
    REPLY: [names.AWAITED, names.REPLYING],
}
"""The marks of each kind of node, besides GUARDED. Kinds that are not listed have the mark AWAITED."""
_LABELS: dict[NodeKind, str] = {START: "start {}", RENEW: "continue as new", SEND: "send {}", REPLY: "reply to {}"}
_LATEST = -1
"""Major version that the server replaces by the child's latest one when the parent is registered (03/E-481)."""


@dataclass(eq=False)
class Step:
    """The node for one target of a call site. A child workflow has a second node, at which the thread waits."""

    call_site: CallSite
    kind: NodeKind
    target: Target
    name: str
    label: str
    awaited: str
    """Name of the node that has the outcome."""

    @property
    def definition(self) -> AnyDefinition:
        """The target of a step that calls a task or a workflow."""
        assert isinstance(self.target, DEFINITION_CLASSES)
        return self.target


def is_void(definition: AnyDefinition) -> bool:
    """Returns whether a function is annotated to return nothing."""
    return definition.signature.return_annotation in (None, NoneType)


class Graph:
    """The request that registers a workflow. All branches use the nodes of its one ThreadSpec."""

    def __init__(self, definition: AnyWorkflow, call_sites: list[CallSite], interfaces: Interfaces) -> None:
        self.request = PutWfSpecRequest(name=definition.name, entrypoint_thread_name=MAIN_THREAD)
        names.use_python_rules(self.request)
        self.thread = self.request.thread_specs[MAIN_THREAD]
        self.steps: list[Step] = []
        self._interfaces = interfaces
        self._application = definition.application
        self._add(ENTRY_NODE, Node(entrypoint={}), names.AWAITED)
        for call_site in sorted(call_sites, key=_source_order):
            if call_site.kind is not None:
                self.steps += (self._add_step(call_site, call_site.kind, target) for target in call_site.targets)
        has_result = not is_void(definition)  # all EXIT nodes must agree on that
        self._add(names.RETURN_NODE, Node(exit={"return_content": UNSET if has_result else None}))
        self._add(names.END_NODE, Node(exit={"return_content": literal(VariableValue()) if has_result else None}))
        self._add(names.RAISE, Node(exit={"failure_def": {"failure_name": names.RAISE, "content": UNSET}}))

    def _add(self, name: str, node: Node, *marks: str) -> None:
        self.thread.nodes[name].CopyFrom(node)
        for mark in marks:
            self.thread.nodes[name].failure_handlers.add(specific_failure=mark)

    def _add_numbered(self, label: str, node: Node, *marks: str) -> str:
        """Adds a node with a name such as `3-charge-TASK`, and returns that."""
        title = re.sub(r"[^A-Za-z0-9]+", "-", label).strip("-") or "step"
        # The start of a child run that is awaited at another node is no step of its own.
        is_internal = node.HasField("run_child_wf") and names.AWAITED not in marks
        suffix = "INTERNAL" if is_internal else str(node.WhichOneof("node")).upper()
        name = f"{len(self.thread.nodes)}-{title}-{suffix}"
        self._add(name, node, *marks)
        return name

    def _add_step(self, call_site: CallSite, kind: NodeKind, target: Target) -> Step:
        subject, node = self._node(call_site, kind, target)
        label = _LABELS.get(kind, "{}").format(subject)
        marks = [names.GUARDED, *_MARKS.get(kind, [names.AWAITED])]
        is_shared = node.external_event.HasField("correlation_key") and shares_event(self._application, subject)
        marks += [names.BROADCAST] if self._interfaces.is_broadcast(call_site, default=is_shared) else []
        name = self._add_numbered(label, node, *marks)
        if kind != CHILD:
            return Step(call_site, kind, target, name, label, awaited=name)
        waiting = {"child_wf_run_id": {"node_output": {"node_name": name}}, "child_wf_run_source_node": name}
        awaited = self._add_numbered(label, Node(wait_for_child_wf=waiting), names.AWAITED, names.GUARDED)
        self.thread.nodes[name].outgoing_edges.add(sink_node_name=awaited)
        return Step(call_site, kind, target, name, label, awaited)

    def _node(self, call_site: CallSite, kind: NodeKind, target: Target) -> tuple[str, Node]:
        """Returns the subject of a step's label, such as the name of its task, and its node."""
        if kind == TASK and isinstance(target, TaskDefinition):
            arguments = [UNSET] * len(target.signature.parameters)
            # The input is added even if no argument binding is needed. It keeps the version away from servers that
            # would lose the marks of omitted arguments.
            if call_rules(target) != PLAIN_CALLS and not target.is_external:
                arguments.append(argument_binding(literal(USUAL_BINDING)))
            return target.name, Node(task=target.node(arguments))
        if kind in (CHILD, START, RENEW) and isinstance(target, DEFINITION_CLASSES):
            inputs = {input_name(parameter): UNSET for parameter in target.signature.parameters.values()}
            if call_rules(target).needs_binding:
                inputs[BINDING_INPUT] = literal(USUAL_BINDING)
            child = {"wf_spec_name": target.name, "major_version": _LATEST, "inputs": inputs}
            return target.name, Node(run_child_wf=child)
        if kind == SLEEP:
            return "sleep", Node(sleep={"timestamp": UNSET})
        if kind == DEADLINE:
            return "timeout", Node(sleep={"timestamp": UNSET})
        if kind in (RECEIVE, HANDLE) and isinstance(target, str):
            key = UNSET if self._interfaces.add_event(call_site, target) else None
            return target, Node(external_event={"external_event_def_id": {"name": target}, "correlation_key": key})
        if kind in (EMIT, SEND, REPLY) and isinstance(target, str):
            self._interfaces.add_emitted(target)
            return target, Node(throw_event={"event_def_id": {"name": target}, "content": UNSET})
        if kind == ASK and isinstance(target, type):
            name = self._interfaces.add_form(call_site, target)
            cancelled = literal(VariableValue(str="user-task-cancelled"))
            user_task = {"user_task_def_name": name, "user_id": UNSET, "on_cancellation_exception_name": cancelled}
            return name, Node(user_task=user_task)
        assert kind == WAIT
        return call_site.label or "wait", Node(wait_for_condition={"condition": call("bool", UNSET)})

    def draw(self, edges: Iterable[tuple[Stop, Stop]]) -> None:
        """Adds the edges of the diagram. Call it after adding the shortcuts, whose edges must come first."""
        steps_at: dict[Stop, list[Step]] = {}
        for step in self.steps:
            steps_at.setdefault(step.call_site, []).append(step)
            site = step.call_site.site
            if site is not None:  # the last await of a `with` statement is its regular end
                steps_at[site.operand] = steps_at[site.statement] = [step]
        pairs: set[tuple[str, str]] = set()
        for source, sink in edges:
            sources = [source] if isinstance(source, str) else [step.awaited for step in steps_at.get(source, ())]
            sinks = [sink] if isinstance(sink, str) else [step.name for step in steps_at.get(sink, ())]
            pairs.update(itertools.product(sources, sinks))
        ranks = {ENTRY_NODE: 0}
        for rank, step in enumerate(self.steps, 1):
            ranks[step.name] = ranks[step.awaited] = rank

        def length(pair: tuple[str, str]) -> int:
            return abs(ranks[pair[0]] - ranks.get(pair[1], len(self.steps)))

        shortest = sorted(sorted(pairs), key=length)[:_DRAWN_EDGES_MAX]
        for source_node, sink_node in sorted(shortest):
            self._draw(source_node, sink_node)

    def _draw(self, source: str, sink: str) -> None:
        """Adds an edge that only an activation can take."""
        self.thread.nodes[source].outgoing_edges.add(sink_node_name=sink, condition=literal(VariableValue(bool=False)))

    def finish(self, header: str) -> None:
        """Adds the node of the activations, with the header of the bundle, and connects all nodes that need an edge."""
        task = TaskNode(
            task_def_id={"name": task_of_workflow(self.request.name)},
            variables=[literal(VariableValue(str=header)), literal(VariableValue(json_arr="[]"))],
            retries=_HAND_BACKS_MAX,
            exponential_backoff=_HAND_BACK_DELAY.to_message(),
        )
        self._add(names.ACTIVATION_NODE, Node(task=task))
        self._draw(ENTRY_NODE, names.ACTIVATION_NODE)
        reached: set[str] = set()
        self._reach(ENTRY_NODE, reached)
        for name in (*(step.name for step in self.steps), *sorted(self.thread.nodes)):
            if name not in reached:
                self._draw(names.ACTIVATION_NODE, name)
                self._reach(name, reached)
        for name, node in self.thread.nodes.items():
            if not (node.outgoing_edges or node.HasField("exit")):
                self._draw(name, names.ACTIVATION_NODE)

    def _reach(self, start: str, reached: set[str]) -> None:
        """Adds `start` to `reached`, with all nodes that edges lead to from there."""
        pending = [start]
        while pending:
            name = pending.pop()
            if name not in reached:
                reached.add(name)
                pending += (edge.sink_node_name for edge in self.thread.nodes[name].outgoing_edges)


def _source_order(call_site: CallSite) -> tuple[bool, int, int]:
    """Sorts call sites by their units and lines, and those without a line last."""
    if call_site.unit is None:
        return True, 0, 0
    return False, unit_index(call_site.unit.entry), call_site.line
