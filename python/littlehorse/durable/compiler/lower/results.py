"""Infers the types of the results of operators, functions and methods of the standard library.

Each type here must include every value that the operation can return. ANY always does, at the price of further steps.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from littlehorse.durable.compiler.expression import NULL
from littlehorse.durable.compiler.lower.value import Value
from littlehorse.durable.values.annotations import class_of, type_of
from littlehorse.durable.values.types import (
    ANY,
    BOOL,
    DYNAMIC,
    FLOAT,
    INT,
    JSON,
    NEVER,
    NONE,
    NUMBERS,
    SETS,
    STR,
    Kind,
    Type,
    container,
    is_plain,
    item_type,
    join,
    list_of,
)


def _table(rows: Mapping[Any, str], prefix: str = "") -> dict[str, Type]:
    """Returns types by name, from names by annotation."""
    return {prefix + name: type_of(annotation) for annotation, names in rows.items() for name in names.split()}


_FUNCTIONS = {
    **_table({bool: "all any bool isinstance", int: "int len ord", float: "float", None: "print"}),
    **_table({str: "ascii bin chr format hex oct repr str", bytes: "bytes bytes.fromhex"}),
    **_table(
        {int: "ceil floor trunc comb factorial gcd isqrt lcm perm", bool: "isclose isfinite isinf isnan"}, "math."
    ),
    **_table({float: "acos asin atan atan2 copysign cos degrees dist exp fabs fmod fsum hypot log log10"}, "math."),
    **_table({float: "math.log2 math.pow math.radians math.sin math.sqrt math.tan statistics.fmean time.time"}),
    **_table({str: "json.dumps", Any: "json.loads", int: "time.time_ns", UUID: "uuid.UUID uuid.uuid4 uuid.uuid5"}),
    **_table({bytes: "b64decode b64encode urlsafe_b64decode urlsafe_b64encode"}, "base64."),
    **_table({datetime: "combine fromisoformat strptime now utcnow today fromtimestamp"}, "datetime."),
    **_table({date: "fromisoformat fromordinal today fromtimestamp"}, "date."),
    **_table({int: "randint randrange", float: "gauss random uniform", None: "shuffle"}, "random."),
    **_table(
        {
            Decimal: "Decimal",
            date: "date",
            datetime: "datetime",
            time: "time time.fromisoformat",
            timedelta: "timedelta",
        }
    ),
}

_TEXT_TESTS = "startswith endswith isalnum isalpha isascii isdigit islower isspace istitle isupper"
_TEXT_SEARCHES = "count find index rfind rindex"
_TEXT_EDITS = (
    "capitalize center expandtabs join ljust lower lstrip removeprefix removesuffix replace rjust rstrip strip "
)
_TEXT_EDITS += "swapcase title upper zfill"
_DATES = {int: "weekday isoweekday toordinal", str: "isoformat strftime ctime"}
_METHODS: dict[Any, dict[str, Type]] = {
    str: _table({
        str: f"{_TEXT_EDITS} casefold format format_map translate", int: _TEXT_SEARCHES, bytes: "encode",
        bool: f"{_TEXT_TESTS} isdecimal isidentifier isnumeric isprintable", list[str]: "split rsplit splitlines",
        tuple[str, str, str]: "partition rpartition",
    }),
    bytes: _table({
        bytes: _TEXT_EDITS, int: _TEXT_SEARCHES, bool: _TEXT_TESTS, str: "decode hex", list[bytes]: "split splitlines",
    }),
    int: _table({int: "bit_length bit_count", bytes: "to_bytes"}),
    float: _table({bool: "is_integer", str: "hex", tuple[int, int]: "as_integer_ratio"}),
    Decimal: _table({
        Decimal: "quantize normalize sqrt ln log10 exp copy_abs copy_negate max min scaleb to_integral_value",
        bool: "is_finite is_infinite is_nan is_signed is_zero", int: "adjusted", str: "to_eng_string",
    }),
    date: _table({**_DATES, date: "replace"}),
    datetime: _table({
        **_DATES, datetime: "replace astimezone", date: "date", time: "time", float: "timestamp",
        timedelta | None: "utcoffset",
    }),
    time: _table({str: "isoformat strftime", time: "replace"}),
    timedelta: _table({float: "total_seconds"}),
}  # fmt: skip

_ATTRIBUTES: dict[Any, dict[str, Type]] = {
    date: _table({int: "year month day"}),
    time: _table({int: "hour minute second microsecond"}) | {"tzinfo": ANY},
    datetime: _table({int: "year month day hour minute second microsecond"}) | {"tzinfo": ANY},
    timedelta: _table({int: "days seconds microseconds"}),
    UUID: _table({str: "hex urn", bytes: "bytes", int | None: "version"}),
}

_OPERATORS: dict[tuple[str, Any, Any], Any] = {
    **{(name, cls, timedelta): cls for name in ("add", "sub") for cls in (date, datetime, timedelta)},
    **{("add", timedelta, cls): cls for cls in (date, datetime)},
    **{("sub", cls, cls): timedelta for cls in (date, datetime)},
    **{(name, timedelta, cls): timedelta for name in ("mul", "truediv", "floordiv") for cls in (int, float)},
    **{("mul", cls, timedelta): timedelta for cls in (int, float)},
    **{(name, timedelta, timedelta): timedelta for name in ("mod", "neg", "pos")},
    ("truediv", timedelta, timedelta): float,
    ("floordiv", timedelta, timedelta): int,
    ("add", bytes, bytes): bytes,
}


def of_operator(name: str, left: Value, right: Value) -> Type:
    """Returns the type of `left <name> right`. A unary operator gets its operand twice."""
    first, second = left.type.present, right.type.present
    kinds, classes = {first.kind, second.kind}, (class_of(first), class_of(second))
    if first.kind is Kind.STR and (name == "mod" or (name == "mul" and second.kind in NUMBERS)):
        return STR
    if Kind.NEVER in kinds:
        return NEVER
    if kinds <= set(NUMBERS):
        if name == "pow" and not (isinstance(right.static, int) and right.static >= 0) and Kind.FLOAT not in kinds:
            return JSON  # an int, unless the exponent is negative
        return FLOAT if Kind.FLOAT in kinds or name == "truediv" else INT
    if Decimal in classes and set(classes) <= {Decimal, int, bool, float}:
        return type_of(Decimal)
    if (name, *classes) in _OPERATORS:
        return type_of(_OPERATORS[name, *classes])
    if name == "add" and kinds == {Kind.ROW}:
        return container(Kind.ROW, *first.args, *second.args)
    if name == "mul" and kinds & set(NUMBERS) and kinds & {Kind.STR, Kind.LIST, Kind.TUPLE}:
        return second if first.kind in NUMBERS else first
    if name == "add" and Kind.STR in kinds and kinds <= {Kind.STR, Kind.JSON}:
        return STR
    if len(kinds) == 1 and first.kind in (Kind.LIST, Kind.TUPLE, Kind.DICT, *SETS):
        return join(first, second)
    return JSON if is_plain(first) and is_plain(second) else ANY


def _items(type: Type) -> Type:
    return item_type(type) or NEVER  # the operation raises TypeError


def _sum(start: Type, item: Type) -> Type:
    """Returns the type of a sum. That of no Decimals is the int at its start."""
    added = of_operator("add", Value(NULL, start), Value(NULL, item))
    return join(start, added)


def of_function(name: str, arguments: Sequence[Value], keywords: Mapping[str, Value]) -> Type:
    """Returns the type of the result of a function of `durable.compat.operations`."""
    types = [each.type for each in arguments]
    if name in _FUNCTIONS:
        has_zone = any(each.type.kind is Kind.ANY for each in (*arguments, *keywords.values()) if not _is_offset(each))
        return ANY if has_zone and _FUNCTIONS[name].cls is datetime else _FUNCTIONS[name]
    first = types[0].present if types else NEVER
    match name:
        case "list" | "sorted" | "random.sample" | "random.choices":
            return list_of(_items(first))
        case "tuple" | "set" | "frozenset":
            return container(Kind(name), _items(first))
        case "random.choice":
            return _items(first)
        case "min" | "max":
            default = keywords["default"].type if "default" in keywords else NEVER
            return join(*types).present if len(types) > 1 else join(_items(first), default)
        case "sum" | "math.prod":
            return _sum(types[1] if len(types) > 1 else keywords["start"].type if keywords else INT, _items(first))
        case "abs" if first.kind in (*NUMBERS, Kind.TEXT):
            return INT if first == BOOL else first
        case "round" if first.kind in NUMBERS or first.cls is Decimal:
            digits = types[1] if len(types) > 1 else keywords["ndigits"].type if keywords else NONE
            return INT if digits == NONE else join(INT, first) if first.kind in NUMBERS or digits.may_be_none else first
        case "divmod" | "pow" if types and all(each.kind in NUMBERS for each in types):
            number = join(INT, *types).present
            return container(Kind.ROW, number, number) if name == "divmod" else JSON if number == INT else FLOAT
        case "statistics.mean" | "statistics.median" | "statistics.pstdev" | "statistics.stdev":
            return FLOAT if _items(first).kind in NUMBERS else ANY
        case "re.sub" | "re.escape" if types and types[-1 if name == "re.escape" else 0] == STR:
            return STR
        case "dict" | "dict.fromkeys":
            pair = (_items(first), types[1] if len(types) > 1 else NONE) if name != "dict" else entry_types(first)
            keys, items = (STR if keywords else NEVER), (each.type for each in keywords.values())
            return container(Kind.DICT, join(pair[0], keys), join(pair[1], *items))
    return ANY


def _is_offset(value: Value) -> bool:
    """Returns whether a value is a time zone that its offset describes completely."""
    return type(value.static).__name__ == "timezone"


def entry_types(source: Type) -> tuple[Type, Type]:
    """Returns the types of the keys and the items of `dict(source)`."""
    if source.kind is Kind.DICT:
        return source.args[0], source.args[1]
    pair = _items(source)
    return (
        (pair.args[0], pair.args[1]) if pair.kind is Kind.ROW and len(pair.args) == 2 else (_items(pair), _items(pair))
    )


def of_attribute(owner: Type, name: str) -> Type | None:
    """Returns the type of an attribute of a class of the standard library; None if a step cannot read it."""
    return _ATTRIBUTES.get(owner.cls, {}).get(name)


def of_method(receiver: Type, name: str, arguments: Sequence[Value], keywords: Mapping[str, Value]) -> Type | None:
    """Returns the type of the result of a method of the standard library; None if a step cannot call it."""
    kind, values = receiver.kind, [*arguments, *keywords.values()]
    if kind in DYNAMIC:
        is_json = kind is Kind.JSON and all(is_plain(each.type) for each in values) and name != "popitem"
        return _METHODS[str].get(name, JSON if is_json else ANY) if kind is Kind.JSON else ANY
    if receiver.cls is datetime and any(each.type.kind is Kind.ANY and not _is_offset(each) for each in values):
        return ANY
    if not receiver.args and kind is not Kind.ROW:
        return _METHODS.get(int if kind is Kind.BOOL else class_of(receiver), {}).get(name)
    default = arguments[1].type if len(arguments) > 1 else NEVER if name == "pop" else NONE
    match name:
        case "count" | "index":
            return INT
        case "isdisjoint" | "issubset" | "issuperset":
            return BOOL
        case "copy" | "difference":
            return receiver.present
        case "union" | "intersection" | "symmetric_difference":
            return container(kind, join(receiver.args[0], *(_items(each.type) for each in arguments)))
        case "get" | "pop" | "setdefault" if kind is Kind.DICT:
            return join(receiver.args[1], default)
        case "popitem":
            return container(Kind.ROW, *receiver.args)
        case "pop":
            return receiver.args[0] if kind is Kind.LIST else None
        case "_replace" | "_asdict":
            return ANY
    return NONE if name not in ("keys", "values", "items", "fromkeys") else None


def after_method(receiver: Type, name: str, arguments: Sequence[Value], keywords: Mapping[str, Value]) -> Type:
    """Returns the type of a list, a dict or a set after a method has changed it."""
    types = [each.type for each in (*arguments, *keywords.values())]
    if receiver.kind in DYNAMIC:
        return receiver if all(map(is_plain, types)) else ANY
    added: tuple[Type, ...] | None = None
    if receiver.kind is Kind.DICT and name == "update":
        added = entry_types(of_function("dict", arguments, keywords))
    elif name == "setdefault" and types:
        added = (types[0], types[1] if len(types) > 1 else NONE)
    elif name in ("append", "add", "insert") and types:
        added = (types[-1],)
    elif name == "extend" or name.endswith("update"):
        added = (join(*map(_items, types)),)
    return receiver.present if added is None else join(receiver.present, container(receiver.kind, *added))
