"""Implements Python's operators for values that are known only when the workflow runs.

Comparisons, arithmetic, `&`, `|`, `~` and `[]` build the expression with the same meaning as in Python. Operations that
Python must evaluate while the workflow is built (`if`, `and`, f-strings, `len`, loops) raise an error that names the
alternative. Otherwise, the registered workflow would behave differently from its source.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

from littlehorse._values.converter.type_hints import to_typed_value
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import VariableMutationType
from littlehorse.model.type_definition_pb2 import Comparator, TypeDefinition
from littlehorse.utils import VARIABLE_TYPE_TO_TYPE_MAP, with_escaped_json
from littlehorse.workflow.literals import RuntimeValue, literal, value_case
from littlehorse.workflow.truth import decides_nothing

if TYPE_CHECKING:
    from littlehorse.workflow.expressions import ComparatorExpression, LHExpression

EXACT_IN_DOUBLE = 2**53
"""Whole numbers up to this one have the same value as INT and as DOUBLE."""

_TYPE_OF_CASE = {value_case(kind): kind for kind in VARIABLE_TYPE_TO_TYPE_MAP}

_RUNTIME_ONLY = "This value is known only when the workflow runs, not while Python builds it."
_NO_TRUTH_VALUE = (
    f"{_RUNTIME_ONLY} Instead of `if x:` use thread.do_if(x, body), instead of `while x:` thread.do_while(x, body); "
    "`x and y` is x.do_and(y) or (x) & (y), `x or y` is x.do_or(y) or (x) | (y), `not x` is x.negate() or ~(x), `a < "
    "x < b` is (x > a) & (x < b), `x in [...]` is x.is_in([...]). Python can only tell whether there is a value at "
    "all: `x is not None`"
)


def type_of(value: Any) -> VariableType | None:
    """Returns the primitive type of a runtime value or a constant; None if it is unknown, null or not primitive."""
    if isinstance(value, PythonOperators):
        known = value.known_type()
        return known.primitive_type if known is not None and known.HasField("primitive_type") else None
    return _TYPE_OF_CASE.get(literal(value).WhichOneof("value") or "")


def _as_double(value: Any) -> Any:
    """Returns the number as DOUBLE; a runtime value is cast."""
    if type_of(value) == VariableType.DOUBLE:
        return value
    return value.cast_to_double() if isinstance(value, PythonOperators) else float(value)


def _is_small(value: Any) -> bool:
    """Returns whether this is a constant number that DOUBLE represents exactly."""
    if isinstance(value, PythonOperators) or type_of(value) not in (VariableType.INT, VariableType.DOUBLE):
        return False
    return isinstance(value, float) or abs(value) <= EXACT_IN_DOUBLE


def comparable(left: Any, right: Any) -> tuple[Any, Any]:
    """Converts both sides so that the server can compare them: it does not compare INT with DOUBLE (01/CMP-1).

    Raises TypeError for known types that cannot be compared.
    """
    if any(side is None for side in (left, right)):
        return left, right
    if _is_container(left) or _is_container(right):
        raise TypeError(
            "Lists and objects cannot be compared as a whole. Compare a part, x.get('key') == 1, or the length, "
            "x.size() == 0, or use x.does_contain(1)"
        )
    types = type_of(left), type_of(right)
    names = " and ".join(VariableType.Name(kind) for kind in types if kind is not None)
    if set(types) == {VariableType.INT, VariableType.DOUBLE}:
        return _as_double(left), _as_double(right)
    if None in types:
        # The result of a task may be either kind of number, and JSON may contain 5.0 or 5.
        is_number = _is_small(left) or _is_small(right) or VariableType.DOUBLE in types
        return (_as_double(left), _as_double(right)) if is_number else (left, right)
    if types[0] != types[1]:
        raise TypeError(f"{names} cannot be compared. Convert one of them, as in x.cast_to_int() or x.cast_to_str()")
    return left, right


def _native_kind(value: Any) -> str | None:
    """Returns `inline_array_def` or `inline_map_def` if the value is known to be a native container, else None."""
    known = value.known_type() if isinstance(value, PythonOperators) else None
    kind = None if known is None else known.WhichOneof("defined_type")
    return kind if kind in ("inline_array_def", "inline_map_def") else None


def _is_list(value: Any) -> bool:
    return type_of(value) == VariableType.JSON_ARR or _native_kind(value) == "inline_array_def"


def _is_container(value: Any) -> bool:
    return type_of(value) in (VariableType.JSON_ARR, VariableType.JSON_OBJ) or _native_kind(value) is not None


def typed_like(operand: Any, constant: Any) -> Any:
    """Converts the constant to the type of `operand` if that is a native array or map; else returns it unchanged."""
    if isinstance(constant, (list, tuple, dict)) and _native_kind(operand) is not None:
        return with_escaped_json(to_typed_value(constant, operand.known_type()))
    return constant


def _comparison(left: Any, comparator: Comparator, right: Any) -> ComparatorExpression:
    from littlehorse.workflow.expressions import ComparatorExpression  # circular import

    left, right = comparable(left, right)
    return ComparatorExpression(left, comparator, right)


def _expression(left: Any, operation: VariableMutationType, right: Any) -> LHExpression:
    from littlehorse.workflow.expressions import LHExpression  # circular import

    return LHExpression(left, operation, right)


def _sum(left: Any, right: Any) -> LHExpression:
    """Returns left + right: adds numbers, joins texts and lists; raises TypeError if only one of them is a list."""
    if not _is_list(left) and not _is_list(right):
        return _expression(left, VariableMutationType.ADD, right)
    if any(type_of(side) not in (None, VariableType.JSON_ARR) for side in (left, right)):
        raise TypeError("`+` joins two lists. To append one item use items.add(item)")
    return _expression(typed_like(right, left), VariableMutationType.EXTEND, typed_like(left, right))


def _quotient(left: Any, right: Any) -> LHExpression:
    """Returns left / right with its fraction. The server would drop the fraction for two INTs (01/MUT-12)."""
    return _expression(_as_double(left), VariableMutationType.DIVIDE, right)


def _power(left: Any, exponent: Any) -> LHExpression:
    """Returns left ** exponent. The server would drop the fraction of a negative power of an INT (01/MUT-14)."""
    is_negative = isinstance(exponent, (int, float)) and exponent < 0
    return _expression(_as_double(left) if is_negative else left, VariableMutationType.POW, exponent)


def _logical(left: Any, operation: VariableMutationType, right: Any) -> LHExpression:
    """Returns AND or OR of two conditions; raises TypeError if one is known not to be a condition."""
    for side in (left, right):
        if type_of(side) not in (None, VariableType.BOOL):
            raise TypeError(
                "`&` and `|` combine conditions, each in parentheses: (x > 1) & (y == 2). Workflows have no bit "
                "operations"
            )
    return _expression(left, operation, right)


def unsupported(expression: str, instead: str) -> Callable[..., NoReturn]:
    """Returns a special method that raises TypeError, for an operation that runtime values do not support."""

    def raise_error(*_: object) -> NoReturn:
        raise TypeError(f"{expression}: {_RUNTIME_ONLY} {instead}")

    return raise_error


class PythonOperators(RuntimeValue):
    """The behaviour of an `Operand` when a program uses it like a Python value."""

    def known_type(self) -> TypeDefinition | None:
        """Returns the type of the value; None if only the server knows it."""
        return None

    def is_same_object(self) -> bool | None:
        """Returns the result if an object is compared with itself, because Python knows it then; else None."""
        return None

    def cast_to_double(self) -> Any:
        """Returns the value as DOUBLE."""
        raise NotImplementedError

    def negate(self) -> Any:
        """Returns the negation."""
        raise NotImplementedError

    def get(self, field: Any) -> Any:
        """Returns a part of this value; raises TypeError if it has none."""
        raise TypeError("Only variables and outputs of nodes have parts: assign this to a variable first")

    # ---- comparisons

    def __eq__(self, other: object) -> ComparatorExpression:  # type: ignore[override]
        return _comparison(self, Comparator.EQUALS, other)

    def __ne__(self, other: object) -> ComparatorExpression:  # type: ignore[override]
        return _comparison(self, Comparator.NOT_EQUALS, other)

    def __lt__(self, other: Any) -> ComparatorExpression:
        return _comparison(self, Comparator.LESS_THAN, other)

    def __le__(self, other: Any) -> ComparatorExpression:
        return _comparison(self, Comparator.LESS_THAN_EQ, other)

    def __gt__(self, other: Any) -> ComparatorExpression:
        return _comparison(self, Comparator.GREATER_THAN, other)

    def __ge__(self, other: Any) -> ComparatorExpression:
        return _comparison(self, Comparator.GREATER_THAN_EQ, other)

    __hash__ = object.__hash__  # in sets and dicts, a value is equal only to itself

    # ---- arithmetic

    def __add__(self, other: Any) -> LHExpression:
        return _sum(self, other)

    def __radd__(self, other: Any) -> LHExpression:
        return _sum(other, self)

    def __sub__(self, other: Any) -> LHExpression:
        return _expression(self, VariableMutationType.SUBTRACT, other)

    def __rsub__(self, other: Any) -> LHExpression:
        return _expression(other, VariableMutationType.SUBTRACT, self)

    def __mul__(self, other: Any) -> LHExpression:
        return _expression(self, VariableMutationType.MULTIPLY, other)

    def __rmul__(self, other: Any) -> LHExpression:
        return _expression(other, VariableMutationType.MULTIPLY, self)

    def __truediv__(self, other: Any) -> LHExpression:
        return _quotient(self, other)

    def __rtruediv__(self, other: Any) -> LHExpression:
        return _quotient(other, self)

    def __pow__(self, exponent: Any) -> LHExpression:
        return _power(self, exponent)

    def __rpow__(self, base: Any) -> LHExpression:
        return _power(base, self)

    def __neg__(self) -> LHExpression:
        return _expression(self, VariableMutationType.MULTIPLY, -1)

    # ---- conditions and parts

    def __and__(self, other: Any) -> LHExpression:
        return _logical(self, VariableMutationType.AND, other)

    def __rand__(self, other: Any) -> LHExpression:
        return _logical(other, VariableMutationType.AND, self)

    def __or__(self, other: Any) -> LHExpression:
        return _logical(self, VariableMutationType.OR, other)

    def __ror__(self, other: Any) -> LHExpression:
        return _logical(other, VariableMutationType.OR, self)

    def __invert__(self) -> Any:
        if type_of(self) not in (None, VariableType.BOOL):
            raise TypeError("`~` negates conditions. Workflows have no bit operations")
        return self.negate()

    def __getitem__(self, field: Any) -> Any:
        if isinstance(field, slice):
            raise TypeError("A workflow cannot slice a value. For a JSON array use value.with_json_path('$.[1:3]')")
        return self.get(field)

    # ---- unsupported operations

    if TYPE_CHECKING:

        def __bool__(self) -> NoReturn:
            """Type checkers treat the use of a truth value as an error."""

    else:

        def __bool__(self) -> bool:
            if self.is_same_object() is not None:
                return self.is_same_object()
            # `x and None`, which makes a lambda return None, needs a truth value but decides nothing by it.
            if decides_nothing(sys._getframe(1)):
                return True
            raise TypeError(_NO_TRUTH_VALUE)

    def __format__(self, format_spec: str) -> NoReturn:
        raise TypeError(f"{_RUNTIME_ONLY} Instead of f'Hello {{x}}' use thread.format('Hello {{0}}', x)")

    __iter__ = unsupported(
        "for item in x", "Use thread.spawn_thread_for_each(x, body, 'name'), which starts a thread for each item"
    )
    __contains__ = unsupported("item in x", "Use x.does_contain(item)")
    __len__ = unsupported("len(x)", "Use x.size()")
    __int__ = unsupported("int(x)", "Use x.cast_to_int()")
    __index__ = unsupported("x as an index or a fixed number", "For a list in a variable use items.get(x)")
    __float__ = unsupported("float(x)", "Use x.cast_to_double()")
    __complex__ = unsupported("complex(x)", "Use a task")
    __bytes__ = unsupported("bytes(x)", "Use x.cast_to_bytes()")
    __round__ = __trunc__ = unsupported("round(x)", "x.cast_to_int() drops the fraction; a task can round")
    __abs__ = unsupported("abs(x)", "Use a task")
    __floordiv__ = __rfloordiv__ = unsupported("x // y", "x.divide(y) of two INTs drops the fraction")
    __mod__ = __rmod__ = unsupported("x % y", "For two INTs use x.subtract(x.divide(y).multiply(y))")
    __setitem__ = unsupported("x['key'] = value", "Use x.get('key').assign(value)")
    __delitem__ = unsupported("del x['key']", "Use x.assign(x.remove_key('key'))")
