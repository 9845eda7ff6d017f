"""Parses values as people, shells and spreadsheets write them, or reports why they are invalid."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import parse_value
from littlehorse.model import (
    Array,
    InlineArrayDef,
    InlineMapDef,
    InlineStruct,
    InlineStructDef,
    Map,
    Struct,
    StructDef,
    StructDefId,
    StructField,
    StructFieldDef,
    ThreadSpec,
    ThreadVarDef,
    TypeDefinition,
    VariableDef,
    VariableType,
    VariableValue,
    WfRun,
    WfSpec,
    WfSpecId,
)
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]

NBSP, NARROW, BOM, MINUS = "\u00a0", "\u202f", "\ufeff", "\u2212"


def read(text: str, kind: VariableType) -> VariableValue:
    """Parses the value of a variable `x` of this type."""
    return parse_value(text, TypeDefinition(primitive_type=kind), "x")


WHOLE = {
    " 5\r\n": 5,
    f"{BOM}5": 5,
    f"{MINUS}5": -5,
    "+5": 5,
    "5.0": 5,
    "１２３": 123,
    "1 000": 1000,
    f"1{NBSP}000{NBSP}000": 1000000,
    f"1{NARROW}234": 1234,
    "1'000": 1000,
    "1’000": 1000,
    "1_000": 1000,
    "1,000,000": 1000000,
    "1.000.000": 1000000,
    "9223372036854775807": 9223372036854775807,
}


@pytest.mark.parametrize(("text", "number"), WHOLE.items())
def test_whole_numbers(text: str, number: int) -> None:
    """08/K-7: digit groups, and characters that spreadsheets and editors add around numbers."""
    assert read(text, VariableType.INT) == VariableValue(int=number)


WITH_FRACTION = {
    "1.234": 1.234,
    "1,5": 1.5,
    "0,123": 0.123,
    ".5": 0.5,
    "1234,56": 1234.56,
    "1.234,56": 1234.56,
    "1,234.56": 1234.56,
    f"1{NBSP}234,56": 1234.56,
    "1'234.56": 1234.56,
    "1,5E+03": 1500.0,
    "1,234,567": 1234567.0,
}


@pytest.mark.parametrize(("text", "number"), WITH_FRACTION.items())
def test_numbers_with_a_fraction(text: str, number: float) -> None:
    """08/K-7: decimal commas are accepted where they are unambiguous."""
    assert read(text, VariableType.DOUBLE) == VariableValue(double=number)


REFUSED = [
    (VariableType.INT, "1,000", "can mean 1 or 1000"),
    (VariableType.INT, "1.234", "can mean 1.234 or 1234"),
    (VariableType.INT, "1,5", "has a fraction"),
    (VariableType.INT, "1.23457E+11", "write all digits"),
    (VariableType.INT, "12 34", "write digits only, e.g. 1500"),
    (VariableType.INT, "5 €", "write digits only, e.g. 1500"),
    (VariableType.INT, "9223372036854775808", "it is not between"),
    (VariableType.DOUBLE, "1,234", "can mean 1.234 or 1234"),
    (VariableType.DOUBLE, "5%", "write it with a decimal point, e.g. 1234.5"),
    (VariableType.DOUBLE, "1e400", "too large"),
    (VariableType.DOUBLE, "1e99999999999999999999", "too large"),
    (VariableType.DOUBLE, "1e-400", "too small"),
    (VariableType.BOOL, "yes", "write true or false"),
    (VariableType.BYTES, "%", "write base64"),
    (VariableType.TIMESTAMP, "01/02/2026", "write 2026-02-01 or 2026-01-02"),
    (VariableType.JSON_OBJ, "{“a”: 1}", "typographic quotes"),
    (VariableType.JSON_OBJ, "{'a': 1}", "double quotes"),
    (VariableType.JSON_OBJ, "{a: 1}", "perhaps because the shell removed them"),
    (VariableType.JSON_OBJ, f'{{"a":{NBSP}1}}', "a space character that JSON does not allow"),
    (VariableType.JSON_OBJ, '{"a": 1,}', "not valid JSON from character 8 on"),
    (VariableType.JSON_OBJ, '{"a": 1, "a": 2}', "the name 'a' twice"),
    (VariableType.JSON_OBJ, '{"a": NaN}', "JSON has no NaN"),
    (VariableType.JSON_OBJ, '{"a": [18446744073709551617]}', "a.0 is 18446744073709551617, which has more than 64"),
    (VariableType.JSON_OBJ, r'{"a": "\ud800"}', "half a character"),
    (VariableType.JSON_ARR, "[1e400]", "the number '1e400' is too large"),
    (VariableType.JSON_ARR, "[0.0, -0E-400, 1e-400]", "the number '1e-400' is too small"),
    (VariableType.JSON_OBJ, "[1]", "not an object"),
    (VariableType.JSON_ARR, "", "it is empty"),
    (VariableType.JSON_ARR, "[" * 100_000, "nested too deeply"),
    (VariableType.STR, "J\udcfcrgen", "not UTF-8"),
    *((kind, "\udcff\udcfe15", "not UTF-8") for kind in VariableType.values()),
]


@pytest.mark.parametrize(("kind", "text", "reason"), REFUSED)
def test_ambiguous_text_is_refused(kind: VariableType, text: str, reason: str) -> None:
    """The error is one short line that names the variable and the cause."""
    with pytest.raises(CliError) as refused:
        read(text, kind)
    assert reason in str(refused.value)
    assert "'x'" in str(refused.value)
    assert len(str(refused.value)) < 300


@pytest.mark.parametrize("text", [" a ", f"a{BOM}b{NBSP}", "1.000", "“a”", "TRUE", ""])
def test_text_is_unchanged(text: str) -> None:
    """A STR variable gets every character as typed, even those that people do not see."""
    assert read(text, VariableType.STR) == VariableValue(str=text)


def test_texts_of_windows_files() -> None:
    """`--var name="$(cat name.txt)"` passes on the byte-order mark and a carriage return, which no search finds."""
    for text in (f"{BOM}Ada Lovelace", "Ada Lovelace\r", "Ada Lovelace\r\n\r", f"{BOM}Ada Lovelace\r"):
        assert read(text, VariableType.STR) == VariableValue(str="Ada Lovelace")
    assert read("a\r\nb \n", VariableType.STR) == VariableValue(str="a\r\nb \n")


def test_other_types_ignore_surrounding_characters() -> None:
    """Ignored are byte-order marks, all kinds of whitespace, letter case, and line breaks within base64."""
    assert read(f"{BOM}True{NBSP}", VariableType.BOOL) == VariableValue(bool=True)
    assert read(f'{BOM}{{"a":  1}}\r\n', VariableType.JSON_OBJ) == VariableValue(json_obj='{"a":  1}')
    assert read(f"{BOM}aGVs\nbG8=\n", VariableType.BYTES) == VariableValue(bytes=b"hello")
    assert read("-_8", VariableType.BYTES) == VariableValue(bytes=b"\xfb\xff")


# ---- arrays, maps and structs


def primitive(kind: VariableType) -> TypeDefinition:
    """Returns the type definition of a primitive type."""
    return TypeDefinition(primitive_type=kind)


INTS = TypeDefinition(inline_array_def=InlineArrayDef(array_type=primitive(VariableType.INT)))
NAMES = TypeDefinition(
    inline_map_def=InlineMapDef(key_type=primitive(VariableType.INT), value_type=primitive(VariableType.STR))
)
CAR_ID, ENGINE_ID = StructDefId(name="car", version=3), StructDefId(name="engine", version=1)
CAR = TypeDefinition(struct_def_id=CAR_ID)
STRUCT_DEFS = {
    "car": {"doors": primitive(VariableType.INT), "engine": TypeDefinition(struct_def_id=ENGINE_ID), "trips": INTS},
    "engine": {"built": primitive(VariableType.TIMESTAMP), "name": primitive(VariableType.STR)},
}


def struct_def(id: StructDefId) -> StructDef:
    """Returns the StructDef with this id."""
    fields = {name: StructFieldDef(field_type=kind) for name, kind in STRUCT_DEFS[id.name].items()}
    return StructDef(id=id, struct_def=InlineStructDef(fields=fields))


def test_composite_values_are_json_of_the_declared_type(canned: CannedServer, lh: Lh) -> None:
    """08/K-7: `--var` accepts arrays, maps and structs; the fields of a struct are read from the server."""
    declared = {"numbers": INTS, "names": NAMES, "car": CAR}
    variables = [ThreadVarDef(var_def=VariableDef(name=name, type_def=kind)) for name, kind in declared.items()]
    spec = WfSpec(
        id=WfSpecId(name="w"), entrypoint_thread_name="e", thread_specs={"e": ThreadSpec(variable_defs=variables)}
    )
    canned.replies = {"GetLatestWfSpec": spec, "RunWf": WfRun(), "GetStructDef": struct_def}
    car = '{"doors": 4, "engine": {"built": "2026-03-04", "name": "5"}, "trips": [7, null]}'
    result = lh(f"""run w --var 'numbers=[1, 2.0]' --var 'names={{"7": "x"}}' --var 'car={car}'""")
    assert result.exit_code == 0, result.err
    sent = canned.requests("RunWf")[0].variables
    one, two = VariableValue(int=1), VariableValue(int=2)
    assert sent["numbers"] == VariableValue(
        array=Array(items=[one, two], element_type=INTS.inline_array_def.array_type)
    )
    entry = Map.Entry(key=VariableValue(int=7), value=VariableValue(str="x"))
    assert sent["names"] == VariableValue(map=Map(entries=[entry], map_type=NAMES.inline_map_def))
    trips = Array(items=[VariableValue(int=7), VariableValue()], element_type=INTS.inline_array_def.array_type)
    engine = InlineStruct(
        fields={
            "built": StructField(value=parse_value("2026-03-04", primitive(VariableType.TIMESTAMP), "built")),
            "name": StructField(value=VariableValue(str="5")),
        }
    )
    fields = {
        "doors": StructField(value=VariableValue(int=4)),
        "engine": StructField(value=VariableValue(struct=Struct(struct_def_id=ENGINE_ID, struct=engine))),
        "trips": StructField(value=VariableValue(array=trips)),
    }
    assert sent["car"] == VariableValue(struct=Struct(struct_def_id=CAR_ID, struct=InlineStruct(fields=fields)))


def test_numbers_in_composite_values_keep_their_digits() -> None:
    """Spreadsheets export ids with a decimal point. As floats, they would lose their last digits."""
    items = parse_value("[9007199254740993.0, 1e18]", INTS, "x").array.items
    assert [item.int for item in items] == [9007199254740993, 10**18]
    doubles = TypeDefinition(inline_array_def=InlineArrayDef(array_type=primitive(VariableType.DOUBLE)))
    items = parse_value("[1.500, 1e-7, -2.5E+3, 7]", doubles, "x").array.items
    assert [item.double for item in items] == [1.5, 1e-7, -2500.0, 7.0]


@pytest.mark.parametrize(
    ("declared", "text", "reason"),
    [
        (INTS, "1,2", "not valid JSON from character 2 on"),
        (INTS, '{"a": 1}', "it is not an array"),
        (INTS, "[1, 2.5]", "$[1] is '2.5', not a value of type INT"),
        (INTS, "[1.00000000000000000001]", "$[0] is '1.00000000000000000001', not a value of type INT"),
        (NAMES, '{"1": "a", "01": "b"}', "it has the same key twice: '1' and '01'"),
        (INTS, "[true]", "$[0] is 'true'"),
        (NAMES, '{"x": "a"}', "the key 'x' is 'x', not a value of type INT"),
        (NAMES, '{"1": 5}', "$.1 is not text"),
        (CAR, '{"dors": 4}', "it has no field 'dors'; it has: doors, engine, trips"),
        (CAR, '{"engine": {"built": "01/02/2026"}}', "$.engine.built is '01/02/2026'"),
        (CAR, "{“doors”: 4}", "typographic quotes"),
    ],
)
def test_errors_in_composite_values_have_their_path(declared: TypeDefinition, text: str, reason: str) -> None:
    """The error has the path within the value and the expected type."""
    with pytest.raises(CliError) as refused:
        parse_value(text, declared, "x", struct_defs=struct_def)
    assert reason in str(refused.value)
