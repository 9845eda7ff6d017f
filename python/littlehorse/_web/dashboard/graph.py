"""Converts a version of a workflow to the data of its page: threads with their nodes and variables."""

from __future__ import annotations

from typing import Any

from littlehorse._definitions.spec_extensions import INPUT_SCHEMAS
from littlehorse._runs.fallback.names import (
    child_title,
    is_generated,
    is_node_name,
    is_python,
    named_variables,
    node_title,
)
from littlehorse._runs.search.declared import DeclaredValue, declared_values
from littlehorse._runs.step_order import nodes_in_order, steps_of
from littlehorse._runs.story.program import Program, thread_title
from littlehorse._values.schemas.annotations import annotation_text
from littlehorse._web.dashboard.expressions import condition_of, mutation_text, text_of
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value, version
from littlehorse._web.dashboard.source_graph import python_nodes, source_of
from littlehorse.model import FailureHandlerDef, Node, ThreadVarDef, TypeDefinition, VariableDef, VariableType, WfSpec


def workflow(wf_spec: WfSpec, program: Program | None = None) -> dict[str, Any]:
    """Returns the threads, the entrypoint first, with the creation time, the parent and the source of the version."""
    shown = wf_spec.thread_specs.keys() - {INPUT_SCHEMAS}
    names = sorted(shown, key=lambda name: (name != wf_spec.entrypoint_thread_name, name))
    return {
        "name": wf_spec.id.name,
        "version": version(wf_spec.id),
        "created": to_json_value(wf_spec.created_at),
        "parent": wf_spec.parent_wf_spec.wf_spec_name,
        "threads": [
            _thread(wf_spec, name, program)
            for name in names
            if name == names[0]
            or not is_python(wf_spec)
            or not is_generated(name)
            or steps_of(wf_spec.thread_specs[name])
        ],
        "isPython": is_python(wf_spec),
        "source": source_of(program),
    }


def inputs_of(wf_spec: WfSpec) -> list[ThreadVarDef]:
    """Returns the variables that a run has from its start; an empty list if the version was deleted."""
    return named_variables(wf_spec, wf_spec.entrypoint_thread_name)


def type_name(declared: VariableDef) -> str:
    """Returns the type of a variable under its name in the contract. Composite types include their element types."""
    if declared.HasField("type_def"):
        return _type(declared.type_def)
    return VariableType.Name(declared.type)


def _type(declared: TypeDefinition) -> str:
    case = declared.WhichOneof("defined_type")
    if case == "struct_def_id":
        return f"STRUCT {declared.struct_def_id.name}"
    if case == "inline_array_def":
        return f"ARRAY of {_type(declared.inline_array_def.array_type)}"
    if case == "inline_map_def":
        return f"MAP of {_type(declared.inline_map_def.value_type)}"
    return "STRUCT" if case == "inline_struct_def" else VariableType.Name(declared.primitive_type)


def _thread(wf_spec: WfSpec, name: str, program: Program | None) -> dict[str, Any]:
    spec = wf_spec.thread_specs[name]
    if is_python(wf_spec):
        nodes = python_nodes(name, spec, program)
    else:
        nodes = [_node(it, spec.nodes[it]) for it in nodes_in_order(spec)]
    parameters = None if program is None else program.parameters()
    declared = declared_values(wf_spec) if name == wf_spec.entrypoint_thread_name else {}
    return {
        "name": name,
        "title": thread_title(program, name),
        "nodes": nodes,
        "variables": [
            _variable(it)
            | {"isLocal": parameters is not None and it.var_def.name not in parameters}
            | {"annotation": _annotation(it.var_def, declared.get(it.var_def.name), is_python(wf_spec))}
            for it in named_variables(wf_spec, name)
        ],
        "interrupts": [
            {"event": defined.external_event_def_id.name, "thread": thread_title(program, defined.handler_spec_name)}
            for defined in spec.interrupt_defs
        ],
    }


def is_masked(declared: ThreadVarDef) -> bool:
    """Returns whether readers see a mask in place of the whole variable."""
    return declared.var_def.masked_value or declared.var_def.type_def.masked


def _annotation(variable: VariableDef, declared: DeclaredValue | None, is_of_python: bool) -> str:
    """Returns a type in the words of its author; empty for a local that a Python workflow has not annotated."""
    if declared is not None and declared.schema:
        return annotation_text(declared.schema)
    return "" if is_of_python else type_name(variable)


def _variable(declared: ThreadVarDef) -> dict[str, Any]:
    variable = declared.var_def
    return {
        "name": variable.name,
        "type": type_name(variable),
        "isRequired": declared.required,
        "isSearchable": declared.searchable,
        "isMasked": is_masked(declared),
        "isInherited": declared.access_level == 2,  # INHERITED_VAR
        "default": to_json_value(variable.default_value, LIST_TEXT_MAX) if variable.HasField("default_value") else None,
    }


def _node(name: str, node: Node) -> dict[str, Any]:
    kind = node.WhichOneof("node") or "nop"
    return {
        "name": name,
        "kind": kind,
        "title": title_of(name, kind, node),
        "lines": [],
        "facts": _facts(kind, node),
        "handlers": [
            {"thread": thread_title(None, handler.handler_spec_name), "of": caught_failures(handler)}
            for handler in node.failure_handlers
        ],
        "edges": [
            {
                "when": condition_of(edge),
                "sets": [mutation_text(it) for it in edge.variable_mutations if not is_node_name(it.lhs_name)],
            }
            for edge in node.outgoing_edges
        ],
    }


def caught_failures(handler: FailureHandlerDef) -> str:
    """Returns the failures that a handler catches, e.g. `any error`."""
    if handler.HasField("any_failure_of_type"):
        # The contract's enum has 0 for errors and 1 for exceptions.
        return "any exception" if handler.any_failure_of_type else "any error"
    return handler.specific_failure or "any failure"


def title_of(name: str, kind: str, node: Node) -> str:
    """Returns the subject of the node, such as the name of its task."""
    if kind == "task":
        return node.task.task_def_id.name or text_of(node.task.dynamic_task)
    if kind == "external_event":
        return node.external_event.external_event_def_id.name
    if kind == "user_task":
        return node.user_task.user_task_def_name
    if kind == "throw_event":
        return node.throw_event.event_def_id.name
    if kind in ("start_thread", "start_multiple_threads"):
        return str(getattr(node, kind).thread_spec_name)
    if kind == "run_child_wf":
        return node.run_child_wf.wf_spec_name or text_of(node.run_child_wf.wf_spec_var)
    if kind == "wait_for_child_wf":
        return child_title(node.wait_for_child_wf.child_wf_run_source_node)
    return node_title(name)


def _facts(kind: str, node: Node) -> list[list[str]]:
    """Returns name and text of the settings of a node."""
    facts: list[list[str]] = []
    if kind == "task":
        facts += [["input", text_of(value)] for value in node.task.variables]
        if node.task.retries:
            facts.append(["retries", str(node.task.retries)])
        if node.task.timeout_seconds:
            facts.append(["timeout", f"{node.task.timeout_seconds} s"])
    if kind == "user_task":
        facts += [
            [name, text_of(getattr(node.user_task, field))]
            for name, field in (("user", "user_id"), ("group", "user_group"), ("notes", "notes"))
            if node.user_task.HasField(field)
        ]
    if kind == "sleep":
        case = node.sleep.WhichOneof("sleep_length")
        facts.append(
            ["until" if case != "raw_seconds" else "seconds", text_of(getattr(node.sleep, case or "raw_seconds"))]
        )
    return facts
