"""Defines the operands of a workflow: variables, outputs, literals, and expressions over them (spec 09 section 8).

Every class here is an `Operand`. `to_variable_assignment` converts operands and plain Python values to messages of the
contract. `operators.py` implements Python's operators for operands.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.json_format import MessageToJson
from google.protobuf.message import Message

from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import VariableAssignment, VariableMutationType
from littlehorse.model.type_definition_pb2 import Comparator, TypeDefinition
from littlehorse.utils import negate_comparator
from littlehorse.workflow.literals import literal, track_description
from littlehorse.workflow.operators import PythonOperators, type_of, typed_like


def to_json(proto: Message) -> str:
    """Returns the message as protobuf JSON with sorted keys."""
    return MessageToJson(proto, sort_keys=True)


def primitive(kind: VariableType) -> TypeDefinition:
    """Returns the type definition of a primitive type."""
    return TypeDefinition(primitive_type=kind)


def to_variable_assignment(value: Any) -> VariableAssignment:
    """Returns the assignment of an operand, or a literal for any other Python value (C-11).

    Raises SerdeException for a value that cannot be a literal, and TypeError as `literal`.
    """
    if isinstance(value, Operand):
        return value.to_assignment()
    return VariableAssignment(literal_value=literal(value))


class Operand(PythonOperators):
    """A value that is known only when the workflow runs. Its methods build expressions with it as the left side."""

    def to_assignment(self) -> VariableAssignment:
        """Returns the assignment of this operand."""
        raise NotImplementedError

    def add(self, other: Any) -> LHExpression:
        """self + other."""
        return LHExpression(self, VariableMutationType.ADD, other)

    def subtract(self, other: Any) -> LHExpression:
        """self - other."""
        return LHExpression(self, VariableMutationType.SUBTRACT, other)

    def multiply(self, other: Any) -> LHExpression:
        """self * other."""
        return LHExpression(self, VariableMutationType.MULTIPLY, other)

    def divide(self, other: Any) -> LHExpression:
        """self / other."""
        return LHExpression(self, VariableMutationType.DIVIDE, other)

    def pow(self, exponent: Any) -> LHExpression:
        """self to the power of exponent."""
        return LHExpression(self, VariableMutationType.POW, exponent)

    def extend(self, other: Any) -> LHExpression:
        """The array or string with `other` appended."""
        return LHExpression(self, VariableMutationType.EXTEND, typed_like(self, other))

    def remove_if_present(self, other: Any) -> LHExpression:
        """The array without items equal to `other`."""
        return LHExpression(self, VariableMutationType.REMOVE_IF_PRESENT, other)

    def remove_index(self, index: Any = None) -> LHExpression:
        """The array without the item at `index`; raises ValueError without an index."""
        if index is None:
            raise ValueError("Expected 'index' to be set, but it was None.")
        return LHExpression(self, VariableMutationType.REMOVE_INDEX, index)

    def remove_key(self, other: Any) -> LHExpression:
        """The object without the key `other`."""
        return LHExpression(self, VariableMutationType.REMOVE_KEY, other)

    def do_and(self, other: Any) -> LHExpression:
        """Whether both hold."""
        return LHExpression(self, VariableMutationType.AND, other)

    def do_or(self, other: Any) -> LHExpression:
        """Whether one of them holds."""
        return LHExpression(self, VariableMutationType.OR, other)

    def negate(self) -> Operand:
        """Whether self does not hold."""
        return ComparatorExpression(self, Comparator.NOT_EQUALS, True)

    def size(self) -> SizeExpression:
        """Number of items in the array, or of characters in the string."""
        return SizeExpression(self)

    def cast_to(self, target_type: VariableType) -> CastExpression:
        """self converted to another type."""
        return CastExpression(self, target_type)

    def cast_to_int(self) -> CastExpression:
        """self as INT."""
        return self.cast_to(VariableType.INT)

    def cast_to_double(self) -> CastExpression:
        """self as DOUBLE."""
        return self.cast_to(VariableType.DOUBLE)

    def cast_to_str(self) -> CastExpression:
        """self as STR."""
        return self.cast_to(VariableType.STR)

    def cast_to_bool(self) -> CastExpression:
        """self as BOOL."""
        return self.cast_to(VariableType.BOOL)

    def cast_to_bytes(self) -> CastExpression:
        """self as BYTES."""
        return self.cast_to(VariableType.BYTES)

    def cast_to_wf_run_id(self) -> CastExpression:
        """self as WF_RUN_ID."""
        return self.cast_to(VariableType.WF_RUN_ID)

    def is_equal_to(self, rhs: Any) -> ComparatorExpression:
        """self == rhs."""
        return ComparatorExpression(self, Comparator.EQUALS, rhs)

    def is_not_equal_to(self, rhs: Any) -> ComparatorExpression:
        """self != rhs."""
        return ComparatorExpression(self, Comparator.NOT_EQUALS, rhs)

    def is_greater_than(self, rhs: Any) -> ComparatorExpression:
        """self > rhs."""
        return ComparatorExpression(self, Comparator.GREATER_THAN, rhs)

    def is_greater_than_eq(self, rhs: Any) -> ComparatorExpression:
        """self >= rhs."""
        return ComparatorExpression(self, Comparator.GREATER_THAN_EQ, rhs)

    def is_less_than(self, rhs: Any) -> ComparatorExpression:
        """self < rhs."""
        return ComparatorExpression(self, Comparator.LESS_THAN, rhs)

    def is_less_than_eq(self, rhs: Any) -> ComparatorExpression:
        """self <= rhs."""
        return ComparatorExpression(self, Comparator.LESS_THAN_EQ, rhs)

    def is_in(self, rhs: Any) -> ComparatorExpression:
        """Whether the collection `rhs` contains self."""
        return ComparatorExpression(self, Comparator.IN, rhs)

    def is_not_in(self, rhs: Any) -> ComparatorExpression:
        """Whether the collection `rhs` does not contain self."""
        return ComparatorExpression(self, Comparator.NOT_IN, rhs)

    def does_contain(self, rhs: Any) -> ComparatorExpression:
        """Whether self contains `rhs`."""
        return ComparatorExpression(rhs, Comparator.IN, self)

    def does_not_contain(self, rhs: Any) -> ComparatorExpression:
        """Whether self does not contain `rhs`."""
        return ComparatorExpression(rhs, Comparator.NOT_IN, self)


class LHExpression(Operand):
    """An operation of VariableMutationType on two values."""

    def __init__(self, lhs: Any, operation: VariableMutationType, rhs: Any) -> None:
        self._lhs = lhs
        self._operation = operation
        self._rhs = rhs

    def lhs(self) -> Any:
        """Returns the left side."""
        return self._lhs

    def rhs(self) -> Any:
        """Returns the right side."""
        return self._rhs

    def operation(self) -> VariableMutationType:
        """Returns the operation."""
        return self._operation

    def negate(self) -> Operand:
        """Returns the negation of this AND or OR; raises TypeError for other operations."""
        opposite = {
            VariableMutationType.AND: VariableMutationType.OR,
            VariableMutationType.OR: VariableMutationType.AND,
        }.get(self._operation)
        if opposite is None:
            name = VariableMutationType.Name(self._operation)
            raise TypeError(f"Only conditions can be negated; the result of {name} is not a condition")
        return LHExpression(negated(self._lhs), opposite, negated(self._rhs))

    def known_type(self) -> TypeDefinition | None:
        """For numbers, DOUBLE takes precedence. Other operations have the type of the left side (01/MUT-8)."""
        if self._operation in (VariableMutationType.AND, VariableMutationType.OR):
            return primitive(VariableType.BOOL)
        left, right = type_of(self._lhs), type_of(self._rhs)
        if left == VariableType.INT and right != VariableType.INT:
            return primitive(VariableType.DOUBLE) if right == VariableType.DOUBLE else None
        if left is not None:
            return primitive(left)
        return self._lhs.known_type() if isinstance(self._lhs, Operand) else None

    def to_assignment(self) -> VariableAssignment:
        return VariableAssignment(
            expression=VariableAssignment.Expression(
                lhs=to_variable_assignment(self._lhs),
                mutation_type=self._operation,
                rhs=to_variable_assignment(self._rhs),
            )
        )


class CastExpression(Operand):
    """A value converted to another primitive type. A cast of a cast has only the outer type (PY-51)."""

    def __init__(self, source: Any, target_type: VariableType) -> None:
        self.source = source
        self.target_type = target_type

    def known_type(self) -> TypeDefinition | None:
        return primitive(self.target_type)

    def to_assignment(self) -> VariableAssignment:
        assignment = to_variable_assignment(self.source)
        assignment.target_type.CopyFrom(primitive(self.target_type))
        return assignment


class SizeExpression(Operand):
    """The length of a value."""

    def __init__(self, source: Any) -> None:
        self.source = source

    def known_type(self) -> TypeDefinition | None:
        return primitive(VariableType.INT)

    def to_assignment(self) -> VariableAssignment:
        return VariableAssignment(size_of=VariableAssignment.SizeOf(operand=to_variable_assignment(self.source)))


class ComparatorExpression(Operand):
    """A comparison of two values."""

    def __init__(self, lhs: Any, comparator: Comparator, rhs: Any) -> None:
        self._lhs = lhs
        self._comparator = comparator
        self._rhs = rhs

    def __str__(self) -> str:
        return track_description(to_json(self.to_assignment()))

    def is_same_object(self) -> bool | None:
        if self._lhs is self._rhs and self._comparator in (Comparator.EQUALS, Comparator.NOT_EQUALS):
            return self._comparator == Comparator.EQUALS
        return None

    def known_type(self) -> TypeDefinition | None:
        return primitive(VariableType.BOOL)

    def lhs(self) -> Any:
        """Returns the left side."""
        return self._lhs

    def rhs(self) -> Any:
        """Returns the right side."""
        return self._rhs

    def comparator(self) -> Comparator:
        """Returns the comparator."""
        return self._comparator

    def negate(self) -> ComparatorExpression:
        """Returns the opposite comparison."""
        return ComparatorExpression(self._lhs, negate_comparator(self._comparator), self._rhs)

    def to_assignment(self) -> VariableAssignment:
        return VariableAssignment(
            expression=VariableAssignment.Expression(
                lhs=to_variable_assignment(self._lhs),
                comparator=self._comparator,
                rhs=to_variable_assignment(self._rhs),
            )
        )


def negated(condition: Any) -> Operand:
    """Returns the negation of a condition: comparisons are reversed, other booleans are compared with true.

    Raises TypeError for an operation whose result is not a boolean, AttributeError for None.
    """
    if condition is None:
        raise AttributeError("A loop needs a condition")
    if isinstance(condition, Operand):
        return condition.negate()
    return ComparatorExpression(condition, Comparator.NOT_EQUALS, True)


class LHFormatString(Operand):
    """A string with placeholders `{0}`, `{1}`, ... that the server fills in."""

    def __init__(self, format: str, *args: Any) -> None:
        self.format = format
        self.args = args

    def known_type(self) -> TypeDefinition | None:
        return primitive(VariableType.STR)

    def to_assignment(self) -> VariableAssignment:
        return VariableAssignment(
            format_string=VariableAssignment.FormatString(
                format=to_variable_assignment(self.format),
                args=[to_variable_assignment(argument) for argument in self.args],
            )
        )
