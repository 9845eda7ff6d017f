"""Builds the WfSpec of a workflow: a node for each place, and a variable for each local of its function."""

from __future__ import annotations

import itertools
import json
import re
from dataclasses import dataclass
from typing import Any

from littlehorse.definitions import spec_extensions as names
from littlehorse.durable.compat import task_of_workflow
from littlehorse.durable.compiler.spec.flow import ENTRY, Flow
from littlehorse.durable.compiler.spec.interfaces import Interfaces
from littlehorse.durable.compiler.spec.places import WAIT, Place
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.machine.operations import (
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
    TASK,
)
from littlehorse.durable.machine.operations import START as INDEPENDENT
from littlehorse.durable.options import Backoff
from littlehorse.durable.values.assignments import UNSET, call, literal
from littlehorse.model import PutWfSpecRequest, TaskNode, VariableValue
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.worker.task_definition import input_name

ENTRYPOINT, START = "entrypoint", ENTRY

_HAND_BACKS_MAX = 50
"""Number of retries of an activation after which the next one gets a NodeRun of its own."""

_DRAWN_EDGES_MAX = 4_000
"""Number of edges of a diagram, of which the shortest are kept. Consecutive conditions need quadratically many."""

_HAND_BACK_DELAY = Backoff(initial=0.05, multiplier=1.2, maximum=10)
"""It grows slowly, because an activation must pass the waiting polls of all workers of earlier releases."""
_MARKS = {
    CHILD: [],
    HANDLE: [names.AWAITED, names.REPEATED],
    INDEPENDENT: [names.AWAITED, names.DETACHED],
    RENEW: [names.AWAITED, names.RENEWING],
    SEND: [names.AWAITED, names.SENDING],
    REPLY: [names.AWAITED, names.REPLYING],
}
_LABELS = {INDEPENDENT: "start {}", RENEW: "continue as new", SEND: "send {}", REPLY: "reply to {}"}
_LATEST = -1
"""Major version that the server replaces by the child's latest one when the parent is registered (03/E-481)."""


@dataclass(eq=False)
class Step:
    """The node of a place and one of its targets. A child workflow has a second one, at which the thread waits."""

    place: Place
    target: Any
    name: str
    label: str
    awaited: str
    """Name of the node that has the outcome."""


class Graph:
    """The request that registers a workflow. All branches use the nodes of its one ThreadSpec."""

    def __init__(self, definition: WorkflowDefinition[..., Any], places: list[Place], interfaces: Interfaces) -> None:
        self.request = PutWfSpecRequest(name=definition.name, entrypoint_thread_name=ENTRYPOINT)
        names.use_python_rules(self.request)
        self.thread = self.request.thread_specs[ENTRYPOINT]
        self.steps: list[Step] = []
        self._interfaces = interfaces
        self._add(START, Node(entrypoint={}), names.AWAITED)
        for place in sorted(places, key=lambda it: (it.unit is None, it.unit and int(it.unit.name[2:]), it.line)):
            for target in place.targets if place.kind else ():
                self._add_step(place, target)
        is_void = definition.signature.return_annotation in (None, type(None))  # all EXIT nodes must agree on that
        self._add(names.RETURN_NODE, Node(exit={"return_content": None if is_void else UNSET}))
        self._add(names.END_NODE, Node(exit={"return_content": None if is_void else literal(VariableValue())}))
        self._add(names.RAISE, Node(exit={"failure_def": {"failure_name": names.RAISE, "content": UNSET}}))

    def _add(self, name: str, node: Node, *marks: str) -> str:
        self.thread.nodes[name].CopyFrom(node)
        for mark in marks:
            self.thread.nodes[name].failure_handlers.add(specific_failure=mark)
        return name

    def _add_named(self, label: str, node: Node, *marks: str) -> str:
        title = re.sub(r"[^A-Za-z0-9]+", "-", label).strip("-") or "step"
        # The start of a child run that is awaited at another node is no step of its own.
        kind = "internal" if node.HasField("run_child_wf") and names.AWAITED not in marks else node.WhichOneof("node")
        return self._add(f"{len(self.thread.nodes)}-{title}-{str(kind).upper()}", node, *marks)

    def _add_step(self, place: Place, target: Any) -> None:
        label, node = self._node(place, target)
        label = _LABELS.get(place.kind, "{}").format(label)
        marks = [names.GUARDED, *_MARKS.get(place.kind, [names.AWAITED])]
        name = awaited = self._add_named(label, node, *marks)
        if place.kind == CHILD:
            waiting = {"child_wf_run_id": {"node_output": {"node_name": name}}, "child_wf_run_source_node": name}
            awaited = self._add_named(label, Node(wait_for_child_wf=waiting), names.AWAITED, names.GUARDED)
            self.thread.nodes[name].outgoing_edges.add(sink_node_name=awaited)
        self.steps.append(Step(place, target, name, label, awaited))

    def _node(self, place: Place, target: Any) -> tuple[str, Node]:
        """Returns the label and the node. An activation supplies the arguments that are UNSET here."""
        if place.kind == TASK:
            return target.name, Node(task=target.node([UNSET] * len(target.signature.parameters)))
        if place.kind in (CHILD, INDEPENDENT, RENEW):
            inputs = {input_name(each): UNSET for each in target.signature.parameters.values()}
            return target.name, Node(
                run_child_wf={"wf_spec_name": target.name, "major_version": _LATEST, "inputs": inputs}
            )
        if place.kind in (SLEEP, DEADLINE):
            return "sleep" if place.kind == SLEEP else "timeout", Node(sleep={"timestamp": UNSET})
        if place.kind in (RECEIVE, HANDLE):
            key = {"correlation_key": UNSET} if self._interfaces.add_event(place, target) else {}
            return target, Node(external_event={"external_event_def_id": {"name": target}, **key})
        if place.kind in (EMIT, SEND, REPLY):
            self._interfaces.add_emitted(target)
            return target, Node(throw_event={"event_def_id": {"name": target}, "content": UNSET})
        if place.kind == ASK:
            name = self._interfaces.add_form(place, target)
            cancelled = literal(VariableValue(str="user-task-cancelled"))
            return name, Node(
                user_task={"user_task_def_name": name, "user_id": UNSET, "on_cancellation_exception_name": cancelled}
            )
        assert place.kind == WAIT
        return place.label or "wait", Node(wait_for_condition={"condition": call("bool", UNSET)})

    def draw(self, flow: Flow) -> None:
        """Adds the edges of the diagram. They follow the shortcuts of their nodes."""
        steps: dict[Any, list[Step]] = {}
        for step in self.steps:
            steps.setdefault(step.place, []).append(step)
            if site := step.place.site:  # the last await of a `with` statement is its regular end
                steps[site.operand] = steps[site.statement] = [step]

        def nodes(stop: Any, attribute: str) -> list[str]:
            return [stop] if isinstance(stop, str) else [getattr(step, attribute) for step in steps.get(stop, ())]

        pairs = {pair for a, b in flow.edges for pair in itertools.product(nodes(a, "awaited"), nodes(b, "name"))}
        ranks = {name: at for at, step in enumerate(self.steps, 1) for name in (step.name, step.awaited)} | {START: 0}
        lengths = {pair: abs(ranks[pair[0]] - ranks.get(pair[1], len(self.steps))) for pair in sorted(pairs)}
        for source, sink in sorted(sorted(lengths, key=lengths.__getitem__)[:_DRAWN_EDGES_MAX]):
            self._draw(source, sink)

    def _draw(self, source: str, sink: str) -> None:
        """Adds an edge that only an activation can take."""
        self.thread.nodes[source].outgoing_edges.add(sink_node_name=sink, condition=literal(VariableValue(bool=False)))

    def finish(self, code: str, data: str) -> None:
        """Adds the node of the activations, which has the digests of the frozen code and of its computed constants."""
        header = VariableValue(str=json.dumps({"code": code, "data": data}))
        task = TaskNode(
            task_def_id={"name": task_of_workflow(self.request.name)},
            variables=[literal(header), literal(VariableValue(json_arr="[]"))],
            retries=_HAND_BACKS_MAX,
            exponential_backoff=_HAND_BACK_DELAY.to_message(),
        )
        self._add(names.ACTIVATION_NODE, Node(task=task))
        self._draw(START, names.ACTIVATION_NODE)
        reached: set[str] = set()
        for name in (START, *(step.name for step in self.steps), *sorted(self.thread.nodes)):
            if name not in reached and name != START:
                self._draw(names.ACTIVATION_NODE, name)
            pending = [name]
            while pending:
                if (each := pending.pop()) not in reached:
                    reached.add(each)
                    pending += (edge.sink_node_name for edge in self.thread.nodes[each].outgoing_edges)
        for name, node in self.thread.nodes.items():
            if not (node.outgoing_edges or node.HasField("exit")):
                self._draw(name, names.ACTIVATION_NODE)
