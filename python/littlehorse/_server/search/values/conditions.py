"""Converts the variable filters of a request to conditions, and tests values against them (07/E-5202, E-5211)."""

from __future__ import annotations

import operator
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime

from littlehorse._connection.admin.run_query_pb2 import RunQuery
from littlehorse._runs.search.declared import DeclaredValue, choices_at, kind_at, primitive_type_of
from littlehorse._runs.search.kinds import (
    DESCRIPTIONS,
    MASK,
    NUMBERS,
    ORDERED,
    Comparable,
    Comparison,
    Kind,
    comparable,
    compare,
    evident_kind,
)
from littlehorse._runs.search.query import ANY_OF, BOUNDS, EQUALS, name_and_operator
from littlehorse._server.errors import invalid
from littlehorse._server.search.equal_scalars import equal_scalars
from littlehorse._server.search.equivalent_texts import folded_name
from littlehorse._server.search.values.contents import content_of, items_of, part_of, scalar_in
from littlehorse._server.search.values.locations import Location
from littlehorse._server.search.values.offsets import times_with_offsets
from littlehorse._server.search.values.workflow_versions import WorkflowVersions
from littlehorse._text.folding import folded
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.schemas.comparison import members_of
from littlehorse.model import VariableMatch, VariableType, VariableValue

# Maximum number of values in all filters of a search. Each takes a few seeks in each shard.
VALUES_MAX = 200
# Number of an enum's values that an error lists.
_CHOICES_SHOWN = 20


class SearchedValue:
    """A value that a filter asks for, with everything that equals it."""

    def __init__(self, value: VariableValue, kind: Kind, *, ignores_case: bool) -> None:
        self.value = _without_notes(value)
        self.kind = kind
        self._content = content_of(value)
        self.scalars = equal_scalars(self.value)
        self.meaning = comparable(scalar_in(times_with_offsets(value) or value), kind)
        self.is_nan = kind in NUMBERS and _is_nan(value)
        self.name = folded_name(value.str) if ignores_case and self.meaning is None and not self.is_nan else ""

    def equals(self, stored: VariableValue, schema: Schema) -> bool:
        """Returns whether a stored value is equal. `schema` has the types of its parts, if it is a record or a list."""
        if self.meaning is not None and (meaning := comparable(scalar_in(stored), self.kind)) is not None:
            return compare(meaning, operator.eq, self.meaning)
        if self.is_nan:  # it finds the rows that show it
            return _is_nan(stored)
        if stored in self.scalars or (self.name and folded(stored.str) == self.name):
            return True
        if not isinstance(self._content, list | dict):
            return False
        content = content_of(stored)
        return _is_equal_json(content, self._content, schema, ()) or _is_equal_set(content, self._content, schema)


@dataclass(frozen=True, slots=True)
class Bound:
    """One end of a range."""

    comparison: Comparison
    kind: Kind
    limit: Comparable

    def admits(self, stored: VariableValue) -> bool:
        """Returns whether a value is on the right side of the bound. Null and values of other kinds are not."""
        meaning = comparable(scalar_in(stored), self.kind)
        return meaning is not None and compare(meaning, self.comparison, self.limit)


@dataclass(slots=True, eq=False)
class Condition:
    """A variable or field that must be within `bounds` or, if there are none, equal any of `values`."""

    declared: DeclaredValue
    matches_items: bool
    """Whether a list also matches by any of its items."""
    values: list[SearchedValue] = field(default_factory=list)
    bounds: list[Bound] = field(default_factory=list)
    matches_missing: bool = False
    """Whether a missing value counts as null, as a row shows it. In the contract, it matches nothing."""

    def holds_for(self, variable: VariableValue | None, location: Location, *, has_masks: bool) -> bool:
        """Tests the whole variable, which is None if the run lacks it. With `has_masks`, a mask matches nothing."""
        part = part_of(variable, location)
        if part is None:
            return self.matches_missing and self._accepts(VariableValue())
        part = _without_notes(times_with_offsets(part) or part)
        items = items_of(part) if self.matches_items else None
        return any(self._accepts(value) for value in (part, *(items or ())) if not (has_masks and value.str == MASK))

    def _accepts(self, stored: VariableValue) -> bool:
        if self.bounds:
            return all(bound.admits(stored) for bound in self.bounds)
        schema = {} if self.declared.keys else self.declared.schema
        return any(value.equals(stored, schema) for value in self.values)


def conditions_of(
    filters: Sequence[VariableMatch], versions: WorkflowVersions, query: RunQuery, *, is_strict: bool
) -> list[Condition]:
    """Returns the conditions that a run must all satisfy. Raises INVALID_ARGUMENT.

    Without `is_strict`, a plain filter with a value of the wrong type matches nothing, as the contract requires.
    """
    conditions: list[Condition] = []
    ranges: dict[str, Condition] = {}
    values_left = VALUES_MAX
    for match in filters:
        name, comparison = name_and_operator(match)
        declared = versions.declared(name)
        if declared is None:
            searchable = ", ".join(versions.searchable_names()) or "nothing"
            advice = f"The workflow declares as searchable: {searchable}."
            raise invalid(f"Variable '{name[:100]}' is not present in main thread of '{versions.name}'. {advice}")
        # A filter that is not checked is one of the contract, whose value is neither validated nor split into items.
        is_checked = is_strict or comparison != EQUALS
        values = _alternatives(declared, comparison, match.value) if is_checked else [match.value]
        values_left -= max(len(values), 1)
        if values_left < 0:
            raise invalid(f"The filters of a search can have at most {VALUES_MAX} values.")
        condition = Condition(declared, matches_items=is_checked or declared.is_python or bool(declared.keys))
        condition.matches_missing = is_checked
        if comparison in BOUNDS:
            # In a list, the same item must be within both bounds.
            ranges.setdefault(name, condition).bounds.append(_bound(declared, comparison, match.value))
            continue
        # People cannot type None, so their `null` finds it as well as that text (07/E-6322).
        if query.ignores_case and declared.allows_null and any(given.str == "null" for given in values):
            values = [*values, VariableValue()]
        if is_checked and (choices := versions.choices(declared)):
            values = [_checked_choice(declared, given, choices, query) for given in values]
        for given in values:
            value = _checked(declared, given) if is_checked else given
            kind = declared.kind or _kind_by_filter(declared, value, query)
            condition.values.append(SearchedValue(value, kind, ignores_case=query.ignores_case))
        conditions.append(condition)
    return [*conditions, *ranges.values()]


def _alternatives(declared: DeclaredValue, comparison: str, value: VariableValue) -> list[VariableValue]:
    """Returns the values of a filter. A list stands for its items, unless the variable is a list."""
    items = items_of(value)
    if comparison == ANY_OF:
        if items is None:
            raise invalid(f"The filter '{declared.name} {ANY_OF}' needs a list of values.")
        return items
    if items is None or declared.is_list or (not items and declared.is_in_list):
        return [value]
    may_be_list = not declared.keys and declared.kind is Kind.UNKNOWN and not _is_declared_as_text(declared)
    return [value, *items] if may_be_list else items


def _is_declared_as_text(declared: DeclaredValue) -> bool:
    return primitive_type_of(declared.definition) == VariableType.STR


def _checked(declared: DeclaredValue, value: VariableValue) -> VariableValue:
    """Returns a value that a run can have. The text `null` is null, unless it can be meant as text."""
    if _is_applicable(declared, value):
        return value
    if value.str == "null":
        return VariableValue()
    raise invalid(f"A value in the filter of '{declared.name}' is not {DESCRIPTIONS[declared.kind]}.")


def _checked_choice(declared: DeclaredValue, value: VariableValue, choices: set[str], query: RunQuery) -> VariableValue:
    """Returns a value whose texts are all among the choices. The text `null` is null, unless it is a choice."""
    equivalent = folded if query.ignores_case else str
    texts = {equivalent(item.str) for item in items_of(value) or [value] if item.HasField("str")}
    if texts <= set(map(equivalent, choices)):
        return value
    if value.str == "null":
        return VariableValue()
    # The choices of deleted versions are not listed, because they may belong to another tenant.
    current = sorted(choices_at(declared.schema, declared.keys) or ())
    listed = ", ".join(map(repr, current[:_CHOICES_SHOWN]))
    rest = " and others" if len(current) > _CHOICES_SHOWN else ""
    raise invalid(f"A value in the filter of '{declared.name}' is not one of {listed}{rest}.")


def _is_applicable(declared: DeclaredValue, value: VariableValue) -> bool:
    """Returns whether the declared type allows a run to have this value."""
    if value.WhichOneof("value") is None or not declared.is_kind_certain:
        return True
    if (declared.is_list or declared.is_wrapped or declared.is_in_list) and items_of(value) is not None:
        return True
    scalar = scalar_in(value)
    if declared.kind in NUMBERS and _is_nan(value):
        return True
    match declared.kind:
        case Kind.UNKNOWN:
            return scalar is not None or not declared.keys
        case Kind.RECORD:
            return scalar is None
        case Kind.TEXT:
            return isinstance(scalar, str | int | float)
        case Kind.BOOLEAN:
            return isinstance(scalar, bool) or scalar in ("true", "false")
    parse = comparable if declared.allows_naive_times else _unambiguous
    return parse(scalar, declared.kind) is not None


def _kind_by_filter(declared: DeclaredValue, value: VariableValue, query: RunQuery) -> Kind:
    """Returns how a variable or field without a known type is compared with this value."""
    scalar = scalar_in(value)
    if declared.name in query.decimals:
        return Kind.DECIMAL
    if isinstance(scalar, datetime):
        return Kind.TIME
    if not declared.is_python:
        return Kind.UNKNOWN
    if _unambiguous(scalar, Kind.TIME) is not None:
        return Kind.TIME
    # People can only type texts, but a program that sends "1.10" does not mean 1.1.
    return Kind.NUMBER if query.ignores_case or not isinstance(scalar, str) else Kind.UNKNOWN


def _bound(declared: DeclaredValue, comparison: str, value: VariableValue) -> Bound:
    scalar = scalar_in(times_with_offsets(value) or value)
    kind = declared.kind or evident_kind(scalar)
    if kind not in ORDERED:
        cause = f"'{declared.name}' is {DESCRIPTIONS[kind]}" if kind else f"a bound of '{declared.name}' is neither"
        raise invalid(f"A range needs numbers or times, but {cause}.")
    limit = _unambiguous(scalar, kind)
    if limit is None:
        raise invalid(f"A bound of '{declared.name}' is not {DESCRIPTIONS[kind]}.")
    return Bound(BOUNDS[comparison], kind, limit)


def _unambiguous(scalar: object, kind: Kind) -> Comparable | None:
    """Returns the meaning of a searched value. A time needs a zone, because the caller's zone is unknown."""
    meaning = comparable(scalar, kind)
    return None if isinstance(meaning, datetime) and meaning.tzinfo is None else meaning


def _is_equal_json(stored: object, searched: object, schema: Schema, path: tuple[str, ...]) -> bool:
    """Compares JSON by content (02/T-1), and its parts by their types in the schema."""
    if isinstance(stored, dict) and isinstance(searched, dict):
        fields = (_is_equal_json(stored[key], searched[key], schema, (*path, key)) for key in stored)
        return stored.keys() == searched.keys() and all(fields)
    if isinstance(stored, list) and isinstance(searched, list):
        items = (_is_equal_json(*pair, schema, path) for pair in zip(stored, searched, strict=True))
        return len(stored) == len(searched) and all(items)
    # Without a schema, 1, 1.0 and true differ.
    if type(stored) is type(searched) and stored == searched:
        return True
    kind = kind_at(schema, path)
    left, right = comparable(stored, kind), comparable(searched, kind)
    return left is not None and right is not None and compare(left, operator.eq, right)


def _is_equal_set(stored: object, searched: object, schema: Schema) -> bool:
    """Returns whether a variable is declared as a set, and has the searched items in any order."""
    if not isinstance(stored, list) or not isinstance(searched, list) or len(stored) != len(searched):
        return False
    is_set = any(member.get("uniqueItems") for member in members_of(schema, schema))
    return is_set and _is_equal_json(sorted(stored, key=str), sorted(searched, key=str), schema, ())


def _is_nan(value: VariableValue) -> bool:
    return str(scalar_in(value)).lower() == "nan"


def _without_notes(value: VariableValue) -> VariableValue:
    plain = VariableValue()
    plain.CopyFrom(value)
    plain.DiscardUnknownFields()
    return plain
