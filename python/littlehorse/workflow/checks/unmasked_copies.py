"""Finds the steps of a workflow that pass a masked value to a place where readers see it (01/MSK-3).

The server masks inputs, variables and results by itself (01/MSK-4). It cannot mask what is there to be read, e.g. the
notes of a user task. The search goes backwards from these places, so a workflow without them needs no definitions.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from google.protobuf.message import Message

from littlehorse._connection.rpc import Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse.model.common_wfspec_pb2 import VariableAssignment
from littlehorse.model.service_pb2 import GetLatestWfSpecRequest
from littlehorse.model.type_definition_pb2 import TypeDefinition
from littlehorse.model.wf_spec_pb2 import Node, WfSpec
from littlehorse.workflow.references import reads_copied_by


# Calls an RPC that gets a definition; None if it is not available.
class GetDefinition(Protocol):
    """A function that reads a definition. It returns None if that fails."""

    def __call__[Request: Message, Response](
        self, rpc: Rpc[Request, Response], request: Request, /
    ) -> Response | None: ...


# Depth up to which child workflows are examined: they may start each other.
_CHILDREN_DEPTH_MAX = 4


def unmasked_copies(wf_spec: WfSpec, get: GetDefinition) -> Iterator[tuple[str, str]]:
    """Yields descriptions of a masked value, and of the place that shows it."""
    yield from _Flow(wf_spec, get).shown_values()


class _NamedNode(NamedTuple):
    """A node with its name and that of its thread."""

    thread: str
    name: str
    node: Node


class _Parent(NamedTuple):
    """The workflow that starts a child, and the node with which it does."""

    flow: _Flow
    thread: str
    start: Node


@dataclass(frozen=True)
class _Flow:
    """The flow of values in one workflow. A child workflow has the flow of its parent, and the step that starts it."""

    wf_spec: WfSpec
    get: GetDefinition
    parent: _Parent | None = None
    depth: int = 0

    def shown_values(self) -> Iterator[tuple[str, str]]:
        of_child = f" of the child workflow {self.wf_spec.id.name}" if self.parent else ""
        for thread, name, node in self._nodes():
            for place, source in _unmaskable_values(node):
                for origin in sorted(set(self._origins(thread, source, set()))):
                    yield origin, f"{place} of step {name}{of_child}"
            has_reads = any(reads_copied_by(source) for source in node.run_child_wf.inputs.values())
            if has_reads and (child := self._child(thread, node)) is not None:
                yield from child.shown_values()

    def _nodes(self) -> Iterator[_NamedNode]:
        for thread_name, thread in sorted(self.wf_spec.thread_specs.items()):
            for name, node in sorted(thread.nodes.items()):
                yield _NamedNode(thread_name, name, node)

    def _child(self, thread: str, node: Node) -> _Flow | None:
        start = node.run_child_wf
        if not start.wf_spec_name or self.depth == _CHILDREN_DEPTH_MAX:
            return None
        major = start.major_version if start.major_version >= 0 else None
        wf_spec = self.get(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=start.wf_spec_name, major_version=major))
        return None if wf_spec is None else _Flow(wf_spec, self.get, _Parent(self, thread, node), self.depth + 1)

    def _origins(self, thread: str, source: Message, seen: set[object]) -> Iterator[str]:
        """Yields descriptions of the masked values from which a thread computes `source`. `seen` ends cycles."""
        for read in reads_copied_by(source):
            key = (self.depth, self.wf_spec.id.name, thread, read.SerializeToString(deterministic=True))
            if key in seen:
                continue
            seen.add(key)
            if read.HasField("variable_name"):
                yield from self._of_variable(thread, read, seen)
            else:
                yield from self._of_output(thread, read, seen)

    def _of_variable(self, thread: str, read: VariableAssignment, seen: set[object]) -> Iterator[str]:
        name = read.variable_name
        # Only INPUT is declared by several threads.
        declared = {
            owner: it.var_def.type_def
            for owner, spec in self.wf_spec.thread_specs.items()
            for it in spec.variable_defs
            if it.var_def.name == name
        }
        owners = {thread: declared[thread]} if thread in declared else declared
        if any(self._is_masked(type_def, _fields_of(read)) for type_def in owners.values()):
            yield f"variable {name}"
            return
        for writer, _, node in self._nodes():
            mutations = (it for edge in node.outgoing_edges for it in edge.variable_mutations if it.lhs_name == name)
            for source in (*mutations, *_thread_inputs(node, name, owners)):
                yield from self._origins(writer, source, seen)
        for spec in self.wf_spec.thread_specs.values() if name == "INPUT" else []:
            for interrupt in (it for it in spec.interrupt_defs if it.handler_spec_name in owners):
                yield from self._of_event(interrupt.external_event_def_id, read)
        if self.parent is not None:
            parent, parent_thread, start = self.parent
            if name in start.run_child_wf.inputs:
                yield from parent._origins(parent_thread, start.run_child_wf.inputs[name], seen)

    def _of_output(self, thread: str, read: VariableAssignment, seen: set[object]) -> Iterator[str]:
        nodes = self.wf_spec.thread_specs[thread].nodes
        node = nodes.get(read.node_output.node_name, Node())
        if node.task.HasField("task_def_id"):
            task_def = self.get(RPC.GetTaskDef, node.task.task_def_id)
            if task_def is not None and self._is_masked(task_def.return_type.return_type, _fields_of(read)):
                yield f"result of task {node.task.task_def_id.name}"
        elif node.HasField("external_event"):
            yield from self._of_event(node.external_event.external_event_def_id, read)
        elif node.HasField("wait_for_child_wf"):
            # If the id is in a variable, the child can be any of this thread.
            named = nodes.get(node.wait_for_child_wf.child_wf_run_id.node_output.node_name)
            for start in nodes.values() if named is None else [named]:
                if (child := self._child(thread, start)) is not None:
                    entrypoint = child.wf_spec.entrypoint_thread_name
                    for step in child.wf_spec.thread_specs[entrypoint].nodes.values():
                        yield from child._origins(entrypoint, step.exit.return_content, seen)

    def _of_event(self, id: Any, read: VariableAssignment) -> Iterator[str]:
        event_def = self.get(RPC.GetExternalEventDef, id)
        if event_def is not None and self._is_masked(event_def.type_information.return_type, _fields_of(read)):
            yield f"event {id.name}"

    def _is_masked(self, type_def: TypeDefinition, fields: Sequence[str]) -> bool:
        """Returns whether the part of a value under these fields is masked, or contains a masked field."""
        if type_def.masked:
            return True
        if type_def.HasField("inline_array_def"):
            return self._is_masked(type_def.inline_array_def.array_type, fields)
        if type_def.HasField("inline_map_def"):
            return self._is_masked(type_def.inline_map_def.value_type, ())
        schema = type_def.inline_struct_def
        if type_def.HasField("struct_def_id"):
            struct_def = self.get(RPC.GetStructDef, type_def.struct_def_id)
            schema = schema if struct_def is None else struct_def.struct_def
        selected = (field for name, field in schema.fields.items() if not fields or name == fields[0])
        return any(self._is_masked(field.field_type, fields[1:]) for field in selected)


def _fields_of(read: VariableAssignment) -> list[str]:
    return [selector.key for selector in read.lh_path.path if selector.HasField("key")]


def _thread_inputs(node: Node, name: str, owners: Mapping[str, object]) -> Iterator[Message]:
    """Yields what the node passes to this variable of a thread that it starts."""
    for start in (node.start_thread, node.start_multiple_threads):
        if start.thread_spec_name in owners and name in start.variables:
            yield start.variables[name]
    if name == "INPUT" and node.start_multiple_threads.thread_spec_name in owners:
        yield node.start_multiple_threads.iterable


def _unmaskable_values(node: Node) -> Iterator[tuple[str, Message]]:
    """Yields the values of a node that cannot be masked; those that the node lacks are empty."""
    yield "the failure", node.exit.failure_def
    yield "the event", node.throw_event
    yield "the notes", node.user_task.notes
    for assignee in (
        node.user_task.user_id,
        node.user_task.user_group,
        *(it.reassign for it in node.user_task.actions),
    ):
        yield "the assignee", assignee
    yield "the name of the exception", node.user_task.on_cancellation_exception_name
    yield "the name of the task", node.task.dynamic_task
    yield "the name of the child workflow", node.run_child_wf.wf_spec_var
    yield "the id of the child run", node.run_child_wf.child_id
    yield "the end of the sleep", node.sleep
