"""Infers the types of expressions in a compiled workflow, from its variables and from the definitions on the server."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from littlehorse._connection.rpc_table import RPC
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import LHPath, VariableAssignment, VariableMutationType
from littlehorse.model.service_pb2 import GetLatestWfSpecRequest, PutWfSpecRequest
from littlehorse.model.type_definition_pb2 import TypeDefinition
from littlehorse.model.wf_spec_pb2 import Node, ThreadSpec, WfSpec
from littlehorse.workflow.checks.unmasked_copies import GetDefinition
from littlehorse.workflow.expressions import primitive

_LITERALS = {
    "int": VariableType.INT,
    "double": VariableType.DOUBLE,
    "json_arr": VariableType.JSON_ARR,
    "json_obj": VariableType.JSON_OBJ,
}


def kind_of(type_def: TypeDefinition | None) -> str | None:
    """Returns the name of a primitive type, such as `INT`, or the field of another one, such as `inline_array_def`."""
    kind = None if type_def is None else type_def.WhichOneof("defined_type")
    return VariableType.Name(type_def.primitive_type) if type_def is not None and kind == "primitive_type" else kind


class TypedNode(NamedTuple):
    """A node, and the types of its thread."""

    types: StaticTypes
    name: str
    node: Node


@dataclass(frozen=True)
class StaticTypes:
    """The types that one thread sees. None is a type that only a run knows."""

    spec: WfSpec | PutWfSpecRequest
    thread: ThreadSpec
    get: GetDefinition

    @classmethod
    def of_nodes(cls, spec: WfSpec | PutWfSpecRequest, get: GetDefinition) -> Iterator[TypedNode]:
        """Yields the nodes of all threads."""
        for _, thread in sorted(spec.thread_specs.items()):
            for name, node in sorted(thread.nodes.items()):
                yield TypedNode(cls(spec, thread, get), name, node)

    def of(self, value: VariableAssignment) -> TypeDefinition | None:
        """Returns the type of an expression."""
        if value.HasField("target_type"):
            return value.target_type
        return None if value.HasField("json_path") else self._of_part(self._of_source(value), value.lh_path)

    def of_variable(self, name: str, path: LHPath) -> TypeDefinition | None:
        """Returns the type of a variable, or of a part of it."""
        threads = [self.thread] if name == "INPUT" else self.spec.thread_specs.values()
        found = (it.var_def.type_def for thread in threads for it in thread.variable_defs if it.var_def.name == name)
        return self._of_part(next(found, None), path)

    def inputs(self, node: Node) -> list[tuple[VariableAssignment, TypeDefinition]]:
        """Returns the values that a node passes to a task, a thread or a child run, with the types that these take."""
        if node.task.HasField("task_def_id") and node.task.variables:
            task_def = self.get(RPC.GetTaskDef, node.task.task_def_id)
            declared = [] if task_def is None else [it.type_def for it in task_def.input_vars]
            return list(zip(node.task.variables, declared, strict=False))
        if node.run_child_wf.wf_spec_name:
            child = self.get(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=node.run_child_wf.wf_spec_name))
            given, thread = (
                node.run_child_wf.inputs,
                child.thread_specs[child.entrypoint_thread_name] if child else None,
            )
        else:
            start = node.start_thread if node.HasField("start_thread") else node.start_multiple_threads
            given, thread = start.variables, self.spec.thread_specs.get(start.thread_spec_name)
        variables = [] if thread is None else [it.var_def for it in thread.variable_defs]
        return [(given[it.name], it.type_def) for it in variables if it.name in given]

    def _of_source(self, value: VariableAssignment) -> TypeDefinition | None:
        match value.WhichOneof("source"):
            case "variable_name":
                return self.of_variable(value.variable_name, LHPath())
            case "literal_value":
                kind = _LITERALS.get(value.literal_value.WhichOneof("value") or "")
                return None if kind is None else primitive(kind)
            case "node_output":
                return self._of_output(self.thread.nodes.get(value.node_output.node_name, Node()))
            case "size_of":
                return primitive(VariableType.INT)
            case "expression" if value.expression.HasField("mutation_type"):
                left, right = self.of(value.expression.lhs), self.of(value.expression.rhs)
                is_logical = value.expression.mutation_type in (VariableMutationType.AND, VariableMutationType.OR)
                is_double = kind_of(right) == "DOUBLE" and kind_of(left) == "INT"
                return None if is_logical else right if is_double else left
        return None

    def _of_output(self, node: Node) -> TypeDefinition | None:
        if node.task.HasField("task_def_id"):
            task_def = self.get(RPC.GetTaskDef, node.task.task_def_id)
            returned = task_def.return_type if task_def else None
        elif node.HasField("external_event"):
            event_def = self.get(RPC.GetExternalEventDef, node.external_event.external_event_def_id)
            returned = event_def.type_information if event_def else None
        elif node.HasField("wait_for_child_wf"):
            start = self.thread.nodes.get(node.wait_for_child_wf.child_wf_run_source_node, Node()).run_child_wf
            return self._of_result(start.wf_spec_name) if start.wf_spec_name else None
        else:
            return None
        return returned.return_type if returned and returned.HasField("return_type") else None

    def _of_result(self, name: str) -> TypeDefinition | None:
        """Returns the type of a child workflow's result, unless that comes from a further child."""
        child = self.get(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name))
        if child is None:
            return None
        thread = child.thread_specs[child.entrypoint_thread_name]
        types = StaticTypes(
            child, thread, lambda rpc, request: None if rpc == "GetLatestWfSpec" else self.get(rpc, request)
        )
        return next(filter(None, (types.of(node.exit.return_content) for node in thread.nodes.values())), None)

    def _of_part(self, whole: TypeDefinition | None, path: LHPath) -> TypeDefinition | None:
        for selector in path.path:
            if whole is None:
                break
            if whole.HasField("struct_def_id"):
                struct_def = self.get(RPC.GetStructDef, whole.struct_def_id)
                field = struct_def.struct_def.fields.get(selector.key) if struct_def else None
                whole = field.field_type if field else None
            elif whole.HasField("inline_array_def"):
                whole = whole.inline_array_def.array_type
            else:
                whole = whole.inline_map_def.value_type if whole.HasField("inline_map_def") else None
        return whole
