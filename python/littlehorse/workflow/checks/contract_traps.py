"""Finds the places of a workflow at which the contract does something other than Python, and corrects what it can."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from littlehorse._definitions.spec_extensions import FAILURE_VARIABLE
from littlehorse._values.converter.type_hints import to_typed_value
from littlehorse.model.common_enums_pb2 import LHErrorType
from littlehorse.model.common_wfspec_pb2 import VariableAssignment, VariableMutation, VariableMutationType
from littlehorse.model.service_pb2 import PutWfSpecRequest
from littlehorse.model.type_definition_pb2 import TypeDefinition
from littlehorse.model.wf_spec_pb2 import FailureHandlerDef, Node, WfSpec
from littlehorse.utils import extract_value, with_escaped_json
from littlehorse.workflow.checks.static_types import StaticTypes, kind_of
from littlehorse.workflow.checks.unmasked_copies import GetDefinition
from littlehorse.workflow.references import assignments_in

_NATIVE_TYPES = {
    ("JSON_ARR", "inline_array_def"),
    ("JSON_OBJ", "inline_map_def"),
    ("JSON_OBJ", "struct_def_id"),
}
"""The pairs of a JSON type and a native type between which values can be converted."""
_QUOTED = re.compile(r"''|'\{(?:[^']|'')*(?:'|$)")
"""The quoted parts of a format string, in which braces are no placeholders."""
_PLAIN_PLACEHOLDER = re.compile(r"\{(\d+)\}")


def adapt_containers(request: PutWfSpecRequest, get: GetDefinition) -> bool:
    """Corrects uses of lists and dicts that the server has rejected (PY-53). Returns whether there were any.

    Python has one kind of list, and the contract two: JSON and native arrays. The same holds for objects.
    """
    before = request.SerializeToString(deterministic=True)
    for types, _, node in StaticTypes.of_nodes(request, get):
        for value in assignments_in(node):
            is_addition = value.expression.mutation_type == VariableMutationType.ADD
            if is_addition and kind_of(types.of(value.expression.lhs)) == "inline_array_def":
                value.expression.mutation_type = VariableMutationType.EXTEND
        assigned = [(it.rhs_assignment, _target(types, it)) for it in _assignments(node)]
        for value, target in [*types.inputs(node), *assigned]:
            if target is not None:
                _convert(value, types.of(value), target)
    return request.SerializeToString(deterministic=True) != before


def _convert(value: VariableAssignment, source: TypeDefinition | None, target: TypeDefinition) -> None:
    kinds = kind_of(source), kind_of(target)
    if kinds in _NATIVE_TYPES and value.HasField("literal_value") and not target.HasField("struct_def_id"):
        value.literal_value.CopyFrom(with_escaped_json(to_typed_value(extract_value(value.literal_value), target)))
    elif kinds in _NATIVE_TYPES or kinds[::-1] in _NATIVE_TYPES:
        value.target_type.CopyFrom(target)
        value.target_type.masked = False


def _assignments(node: Node) -> list[VariableMutation]:
    mutations = (it for edge in node.outgoing_edges for it in edge.variable_mutations)
    return [it for it in mutations if it.operation == VariableMutationType.ASSIGN]


def _target(types: StaticTypes, mutation: VariableMutation) -> TypeDefinition | None:
    return None if mutation.HasField("lhs_json_path") else types.of_variable(mutation.lhs_name, mutation.lhs_lh_path)


class Trap(NamedTuple):
    """A place at which a run gets an unexpected value."""

    text: str
    loses_digits: bool = False


def traps(wf_spec: WfSpec, get: GetDefinition) -> Iterator[Trap]:
    """Yields each place at which a run gets another value than the program suggests (PY-54)."""
    for types, name, node in StaticTypes.of_nodes(wf_spec, get):
        for value in assignments_in(node):
            if value.HasField("format_string"):
                yield from _changed_numbers(types, value.format_string)
        for mutation in (it for edge in node.outgoing_edges for it in edge.variable_mutations):
            if kind_of(_target(types, mutation)) == "INT" and kind_of(types.of(mutation.rhs_assignment)) == "DOUBLE":
                yield Trap(
                    f"the INT variable {mutation.lhs_name} drops the fraction of the DOUBLE that it gets after step "
                    f"{name}, so that 9.99 becomes 9. Use declare_double, or value.cast_to_int() if you mean that",
                    loses_digits=True,
                )
        for handler in [*node.failure_handlers, *node.wait_for_threads.per_thread_failure_handlers]:
            if _misses_error(wf_spec, handler):
                yield Trap(
                    f"INPUT in the handler of step {name} is None after a technical error: it has only the content of "
                    'a business exception. handler.failure["text"] has the text of any failure'
                )


def _changed_numbers(types: StaticTypes, text: VariableAssignment.FormatString) -> Iterator[Trap]:
    pattern = text.format.literal_value.str
    for index in map(int, _PLAIN_PLACEHOLDER.findall(_QUOTED.sub("", pattern))):
        kind = kind_of(types.of(text.args[index])) if index < len(text.args) else None
        if kind in ("INT", "DOUBLE"):
            effect = "1234567 as 1,234,567" if kind == "INT" else "1234.5 as 1,234.5 and 0.00049 as 0"
            yield Trap(
                f"{{{index}}} in the format {pattern!r} writes {effect}. Use {{{index},exact}} for the number as it "
                f"is, or {{{index},number}} if you mean that",
                loses_digits=kind == "DOUBLE",
            )


def _misses_error(wf_spec: WfSpec, handler: FailureHandlerDef) -> bool:
    """Returns whether a handler of technical errors declares INPUT, and does not read its failure."""
    if handler.HasField("specific_failure"):
        catches_errors = handler.specific_failure in LHErrorType.keys()  # noqa: SIM118
    else:
        catches_errors = handler.any_failure_of_type == FailureHandlerDef.FAILURE_TYPE_ERROR  # also if it is unset
    thread = wf_spec.thread_specs.get(handler.handler_spec_name)
    names = [] if thread is None else [it.var_def.name for it in thread.variable_defs]
    return catches_errors and "INPUT" in names and not any(name.startswith(FAILURE_VARIABLE) for name in names)
