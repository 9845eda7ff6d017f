"""The comparison of two schemas agrees with an independent validator about generated types and values."""

import dataclasses
import functools
import itertools
import json
import operator
import random
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, Flag
from typing import Annotated, Any, Literal, NamedTuple, NotRequired, TypedDict
from uuid import UUID

import jsonschema
import pytest
from pydantic import UUID4, AliasChoices, AwareDatetime, BaseModel, Field, RootModel, StringConstraints

from littlehorse._values.converter import codec_for
from littlehorse._values.schemas import resolved, schema_of
from littlehorse._values.schemas.comparison import Kind, differences
from littlehorse._values.schemas.renaming import Renaming
from littlehorse.model import VariableValue

LEAVES = (
    *(bool, int, float, str, date, Decimal, Any, None),
    *(Literal["a"], Literal["a", "b"], Literal[1, 2], Enum("Colour", {"A": "a", "B": "b", "C": "ccc"})),
    *(Annotated[int, Field(ge=0)], Annotated[int, Field(gt=0, le=4)], Annotated[float, Field(lt=4)]),
    *(Annotated[int, Field(multiple_of=2)], Annotated[int, Field(multiple_of=4)]),
    *(Annotated[str, Field(max_length=2)], Annotated[str, Field(min_length=1)]),
)
SCALARS = (None, True, False, -1, 0, 1, 2, 4, 6, 0.5, 4.5, "", "a", "b", "ccc", "1.5", "2026-12-24")


def generated_type(shape: random.Random, edits: random.Random, depth: int = 3) -> Any:
    """Returns a type. Two calls with equal `shape` generators differ in a few places."""
    kind, leaf = shape.randrange(9) if depth else 0, shape.choice(LEAVES)
    if kind < 2:
        return edits.choice(LEAVES) if edits.random() < 0.2 else leaf
    first, second = (generated_type(shape, edits, depth - 1) for _ in range(2))
    is_edited = edits.random() < 0.2
    if kind == 2:
        return set[int] if is_edited else list[first]
    if kind == 3:
        return tuple[first, ...] if is_edited else tuple[first, second]
    if kind == 4:
        return dict[Literal["a"] if is_edited else str, first]
    if kind == 5:
        return first if is_edited else Annotated[first, ""] | Annotated[second, ""]
    if kind == 6:
        return TypedDict("Row", {"a": first, "b": NotRequired[second] if is_edited else second})
    last = (edits.choice("bc"), second, *[None] * edits.randrange(2)) if is_edited else ("b", second)
    return dataclasses.make_dataclass("Record", [("a", first), last])


def written(schema: Any, root: Any, choose: random.Random) -> Any:
    """Returns data in the form of a schema. The validator decides whether it is valid."""
    schema = resolved(schema, root)
    if "anyOf" in schema:
        return written(choose.choice(schema["anyOf"]), root, choose)
    if "properties" in schema:
        names = [it for it in schema["properties"] if it in schema["required"] or "x-partial" not in schema]
        return {name: written(schema["properties"][name], root, choose) for name in names}
    if schema.get("type") == "object":
        return {choose.choice("ab"): written(schema["additionalProperties"], root, choose)}
    if schema.get("type") == "array":
        items = schema.get("prefixItems") or [schema["items"]] * choose.randrange(4)
        return [written(each, root, choose) for each in items]
    return choose.choice(valid_scalars(json.dumps(schema)))


@functools.cache
def valid_scalars(schema: str) -> list[Any]:
    return list(filter(validator(json.loads(schema)).is_valid, SCALARS))


def validator(schema: Any) -> Any:
    return jsonschema.Draft202012Validator(schema, format_checker=jsonschema.FormatChecker())


@pytest.mark.parametrize("seeds", [range(100), pytest.param(range(100, 1500), marks=pytest.mark.slow)])
def test_a_reader_without_differences_accepts_every_value(seeds: range) -> None:
    """04/E-1302: and most refusals have a value that shows them."""
    accepted = refused = shown = 0
    for seed in seeds:
        choose = random.Random(seed)
        writer, reader = (schema_of(generated_type(random.Random(seed), choose)) for _ in range(2))
        values = filter(validator(writer).is_valid, (written(writer, writer, choose) for _ in range(12)))
        invalid = list(itertools.filterfalse(validator(reader).is_valid, values))
        if {each.kind for each in differences(writer, reader)} & {Kind.REFUSED, Kind.UNTYPED}:
            refused, shown = refused + 1, shown + bool(invalid)
        else:
            accepted += writer != reader
            assert not invalid, (seed, writer, reader)
    assert accepted > len(seeds) / 15
    assert shown > 0.7 * refused > len(seeds) / 10


@pytest.mark.parametrize(
    ("old", "new", "fits"),
    [
        (Enum("E", "A B"), Enum("E", "A B C"), True),
        (Enum("E", "A B"), Enum("E", "A C"), False),
        (Enum("E", "A B"), Enum("E", {"A": 1, "C": 2, "B": 2}), True),
        (Enum("E", {"A": "a", "B": "b"}), Enum("E", {"A": "a", "C": "b"}), True),
        (Enum("E", {"A": "a", "B": "b"}), Enum("E", {"A": "b", "B": "a"}), False),
        (Flag("E", "A B"), Flag("E", "A C B"), False),
        (Literal[Enum("E", "A B").B], Enum("E", "A C B") | None, False),
        (dict[Enum("E", "A B"), int], dict[Enum("E", "B A"), int], False),
    ],
)
def test_a_value_must_mean_the_same_member(old: Any, new: Any, fits: bool) -> None:
    """04/E-1360"""
    assert (differences(schema_of(old), schema_of(new)) == []) == fits


@pytest.mark.parametrize(
    ("wide", "narrow"),
    [
        (date, Annotated[date, Field(ge=date(2020, 1, 1))]),
        (Annotated[date, Field(ge=date(2020, 1, 1))], Annotated[date, Field(gt=date(2020, 1, 1))]),
        (Annotated[timedelta, Field(le=timedelta(days=10))], Annotated[timedelta, Field(lt=timedelta(days=9))]),
        (datetime, AwareDatetime),
        (UUID, UUID4),
        (Annotated[str, Field(min_length=1)], Annotated[str, StringConstraints(strip_whitespace=True, min_length=1)]),
    ],
)
def test_bounds_of_times_and_stripped_texts_narrow_a_type(wide: Any, narrow: Any) -> None:
    """04/E-1392"""
    assert [each.kind for each in differences(schema_of(wide), schema_of(narrow))] == [Kind.REFUSED]
    assert differences(schema_of(narrow), schema_of(wide)) == differences(schema_of(narrow), schema_of(narrow)) == []


def record(name: str, fields: str) -> Any:
    """Returns a dataclass whose fields in capitals have defaults."""
    listed = [(it.lower(), int, 0) if it.isupper() else (it, int) for it in fields.split()]
    return dataclasses.make_dataclass(name, listed)


def row(**fields: Any) -> Any:
    return NamedTuple("Row", list(fields.items()))


def formerly(**fields: str) -> Any:
    listed = [(it, int, dataclasses.field(default=0, metadata={"formerly": old or ()})) for it, old in fields.items()]
    return dataclasses.make_dataclass("Price", listed)


APPROVED, PENDING, DECLINED = record("Approved", "id"), record("Pending", "ticket"), record("Declined", "id reason")


@pytest.mark.parametrize(
    ("writer", "reader", "is_misread"),
    [
        (APPROVED | PENDING | DECLINED, APPROVED | PENDING, True),
        (list[APPROVED | DECLINED], list[APPROVED], True),
        (DECLINED | PENDING, APPROVED | PENDING, True),
        (APPROVED, record("Approved", "id NOTE") | record("Refund", "id"), True),
        (APPROVED | DECLINED, record("Approved", "id REASON") | record("Declined", "id reason CODE"), True),
        (APPROVED, APPROVED | DECLINED | PENDING, False),
        (APPROVED | DECLINED, record("Approved", "id NOTE") | DECLINED, False),
        (APPROVED | record("Declined", "id reason CODE"), APPROVED | DECLINED, False),
        (APPROVED | DECLINED, record("Passed", "id") | record("Refused", "id reason"), False),
        (APPROVED, record("Passed", "id NOTE") | None, False),
        (RootModel[APPROVED], RootModel[PENDING], True),
        (list[bytes], list[str], True),
        (list[timedelta], list[str], True),
        (list[bytes], list[bytes | None], False),
        (list[UUID], list[str], False),
        (row(lat=float, lon=float), row(longitude=float, latitude=float), True),
        (row(lat=float, lon=float), row(latitude=float, lon=float), False),
        (row(id=int, text=str), row(number=int, title=str), False),
        (formerly(amount=""), formerly(net="amount", amount=""), True),
        (formerly(net="amount", amount=""), formerly(amount=""), True),
        (formerly(a="", b=""), formerly(a="b", b="a"), True),
        (formerly(net="amount", amount=""), formerly(net="", amount=""), False),
    ],
)
def test_a_value_that_would_mean_something_else_is_refused(writer: Any, reader: Any, is_misread: bool) -> None:
    """04/E-1407, E-1408"""
    ours, theirs = schema_of(writer), schema_of(reader)
    assert any(each.kind is Kind.REFUSED for each in differences(ours, theirs)) == is_misread
    assert differences(ours, ours) == differences(theirs, theirs) == []


@pytest.mark.slow
def test_a_record_of_a_union_is_refused_or_keeps_its_class() -> None:
    """04/E-1407: the converter decides."""
    accepted = 0
    for choose in map(random.Random, range(150)):
        fields = [choose.sample("abc", choose.randint(1, 2)) for _ in range(3)]
        old = [record(f"R{at}", " ".join(it)) for at, it in enumerate(fields[: choose.randint(1, 3)])]
        added = [[it for it in choose.sample("ABC", choose.randrange(2)) if it.lower() not in own] for own in fields]
        new = [record(f"R{at}", " ".join(fields[at] + added[at])) for at in range(choose.randint(2, 3))]
        if any(len({frozenset(it.__annotations__) for it in each}) < len(each) for each in (old, new)):
            continue
        for ours, theirs in ((old, new), (new, old)):
            writer, reader = (functools.reduce(operator.or_, each) for each in (ours, theirs))
            if all(each.kind is not Kind.REFUSED for each in differences(schema_of(writer), schema_of(reader))):
                accepted += 1
                read = [codec_for(reader).from_json(dict.fromkeys(each.__annotations__, 1)) for each in ours]
                assert [type(each).__name__ for each in read] == [each.__name__ for each in ours]
    assert accepted > 30


def test_an_unknown_keyword_is_a_difference() -> None:
    """04/E-1408"""
    plain, marked = {"type": "string"}, {"type": "string", "x-unit": "cents"}
    assert all([differences(plain, marked), differences(marked, plain), differences(plain, {"not": plain})])
    assert not differences(marked, marked)


def test_a_named_tuple_can_gain_a_field_with_a_default() -> None:
    class Price(NamedTuple):
        amount: int
        currency: str = "EUR"

    (found,) = differences(schema_of(NamedTuple("Price", [("cents", int)])), schema_of(Price))
    assert (found.kind, found.path) == (Kind.DEFAULTED, ("currency",))


@dataclasses.dataclass
class Tree:
    cents: int
    children: list["Tree"]


@dataclasses.dataclass
class Renamed:
    amount: float = dataclasses.field(metadata={"formerly": "cents"})
    children: list["Renamed"]
    note: str = ""


class Model(BaseModel):
    amount: int = Field(validation_alias=AliasChoices("amount", "cents"))
    children: list["Model"]


def test_differences_have_paths_also_in_classes_that_contain_themselves() -> None:
    old, new = schema_of(dict[str, Tree]), schema_of(dict[str, Renamed])
    assert [(each.kind, each.path) for each in differences(new, old)] == [
        (Kind.RENAMED, ("*", "amount")),
        (Kind.REFUSED, ("*", "amount")),
        (Kind.DROPPED, ("*", "note")),
    ]
    assert [each.kind for each in differences(old, new)] == [Kind.RENAMED, Kind.DEFAULTED]


@pytest.mark.parametrize("new", [Renamed, Model])
def test_an_alias_renames_a_field_in_both_directions(new: type) -> None:
    """04/E-1303"""
    text = '[{"cents": 1, "children": [{"cents": 2, "children": []}]}, null]'
    value, schemas = VariableValue(json_arr=text), [schema_of(list[each | None]) for each in (Tree, new)]
    assert codec_for(list[new | None]).read(value)[0].children[0].amount == 2
    Renaming(*schemas).apply(value, *schemas)
    assert value.json_arr == text.replace("cents", "amount")
    Renaming(*schemas[::-1]).apply(value, *schemas[::-1])
    assert value.json_arr == text


class Upload(BaseModel):
    content: bytes
    weight: Annotated[float, Field(allow_inf_nan=False)]


def test_the_marks_of_files_and_finite_numbers_are_no_difference() -> None:
    """03/E-6302, E-6309: an unchanged class has no such marks in the runs that 0.4.0 has started."""
    present = schema_of(Upload)
    stored = json.loads(json.dumps(present))
    fields = stored["$defs"]["Upload"]["properties"]
    del fields["content"]["contentEncoding"]
    fields["weight"] = {"type": "number"}
    assert differences(stored, present) == differences(present, stored) == []
