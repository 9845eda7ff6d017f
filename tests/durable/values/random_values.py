"""Generates annotations with values that have exactly their classes, both as source text."""

import random
from collections.abc import Callable
from typing import NamedTuple

DEFINITIONS = '''
import dataclasses, enum, re
from collections import Counter, OrderedDict, defaultdict, deque
from datetime import time as clock, timedelta, timezone
from fractions import Fraction
from ipaddress import IPv4Address, IPv6Network
from pathlib import Path, PurePosixPath
from typing import Annotated, Generic, Literal, NamedTuple, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo
import attrs
from pydantic import (
    AwareDatetime, BaseModel, Field, HttpUrl, PlainSerializer, PrivateAttr, RootModel, SecretStr, computed_field,
    field_validator,
)
from typing_extensions import TypedDict

T = TypeVar("T")
class Color(enum.Enum):
    RED = "red"
    ONE = "1"
class Size(enum.StrEnum):
    BIG = "big"
    ONE = "1"
class Level(enum.IntEnum):
    LOW = 1
class Ratio(enum.Enum):
    HALF = 0.5
    NONE = "none"
class Right(enum.Flag):
    READ = 1
    WRITE = 2
class Pay(BaseModel):
    amount: Decimal
class Twin(BaseModel):
    amount: Decimal
class Refund(BaseModel):
    amount: Decimal
    reason: str = ""
class Bonus(Pay):
    note: str = ""
class Card(BaseModel):
    kind: Literal["card"] = "card"
class Cash(BaseModel):
    kind: Literal["cash"] = "cash"
class Contact(BaseModel):
    phone: str = ""
    @field_validator("phone")
    @classmethod
    def has_country(cls, phone: str) -> str:
        if not phone.startswith("+"):
            raise ValueError("it must begin with +")
        return phone
class Invoice(BaseModel, extra="forbid"):
    net: int
    @computed_field
    @property
    def gross(self) -> int:
        return 2 * self.net
class Open(BaseModel, extra="allow"):
    name: str = Field("", alias="fullName")
class Hidden(BaseModel):
    code: int = Field(0, exclude=True)
    _count: int = PrivateAttr(0)
    def counted(self) -> "Hidden":
        self._count += 1
        return self
class Price(BaseModel):
    amount: Annotated[Decimal, PlainSerializer(float, return_type=float, when_used="json")]
class Tags(RootModel[list[UUID]]):
    pass
@dataclass
class Cents:
    amount: int
    def __post_init__(self) -> None:
        self.amount *= 100
@dataclass(frozen=True, slots=True)
class Hook:
    url: str
@dataclass(frozen=True, slots=True)
class SignedHook(Hook):
    since: date
@dataclass
class Page(Generic[T]):
    items: list[T]
class Point(NamedTuple):
    x: int
    y: Decimal = Decimal(0)
class Plain:
    def __init__(self, since: date) -> None:
        self.since, self._seen = since, {1}

def shown(value: Any) -> str:
    """Returns all that a program can find out about a value. Time zones that are only an offset count as one class."""
    name = type(value).__name__
    if isinstance(value, BaseModel):
        hidden = sorted(value.model_fields_set), value.__pydantic_extra__, value.__pydantic_private__
        return name + shown([dict(sorted(vars(value).items())), *hidden])
    if dataclasses.is_dataclass(value):
        return name + shown([getattr(value, it.name) for it in dataclasses.fields(value)])
    if attrs.has(type(value)):
        return name + shown(attrs.astuple(value, recurse=False))
    if isinstance(value, Plain):
        return name + shown(vars(value))
    if isinstance(value, SecretStr):
        return name + value.get_secret_value()
    if isinstance(value, dict):
        entries = [f"{shown(key)}: {shown(item)}" for key, item in value.items()]
        return f"{name} {getattr(value, 'default_factory', '')} {{{', '.join(entries)}}}"
    if isinstance(value, (list, tuple, set, frozenset, deque)):
        items = (sorted if isinstance(value, (set, frozenset)) else list)(map(shown, value))
        return f"{name} {getattr(value, 'maxlen', '')} [{', '.join(items)}]"
    if isinstance(value, (datetime, clock)):
        zone = getattr(value.tzinfo, "key", "") or (value.tzname() or "").removeprefix("UTC")
        return f"{name} {value.isoformat()} {value.fold} {zone}"
    return repr(value)
'''

_ZONES = [
    *["UTC"] * 2,
    "timezone(timedelta(hours=-5))",
    "timezone(timedelta(hours=1), 'CET')",
    "timezone(timedelta(seconds=3607))",
    "ZoneInfo('Asia/Tokyo')",
    "ZoneInfo('Europe/London')",
]
_AWARE = [f"datetime(2027, 3, 20, 9, 0, 0, 123456, {zone})" for zone in _ZONES]
_AWARE += ["datetime(2027, 10, 31, 2, 30, tzinfo=ZoneInfo('Europe/Berlin'), fold=1)"]
_LEAVES = {
    "int": ["0", "-7", "2**63 - 1"],
    "bool": ["True", "False"],
    "float": ["1.0", "-0.0", "0.1", "1e22", "float('inf')"],
    "str": ["''", "'a'", "'007'", "'1'", "'2027-01-01'", "'big'"],
    "bytes": ["b'abc'", "b'\\xff'"],
    "Decimal": ["Decimal('1.10')", "Decimal('1E+3')", "Decimal('-0')"],
    "date": ["date(2027, 1, 1)"],
    "datetime": [*_AWARE, "datetime(2027, 1, 1)", "datetime(2027, 10, 31, 2, 30, fold=1)"],
    "AwareDatetime": _AWARE,
    "clock": ["clock(9, 30)", "clock(9, tzinfo=UTC)", "clock(2, 30, fold=1)"],
    "timedelta": ["timedelta(days=-400, microseconds=1)", "timedelta(0)"],
    "UUID": ["UUID(int=7)"],
    "Path": ["Path('out/a.pdf')"],
    "PurePosixPath": ["PurePosixPath('/a')"],
    "Fraction": ["Fraction(1, 3)"],
    "IPv4Address": ["IPv4Address('192.0.2.1')"],
    "IPv6Network": ["IPv6Network('2001:db8::/32')"],
    "re.Pattern": ["re.compile('a+')", "re.compile('a+', re.I)"],
    "HttpUrl": ["HttpUrl('https://example.com/a')"],
    "SecretStr": ["SecretStr('hunter2')", "SecretStr('')"],
    "Color": ["Color.RED", "Color.ONE"],
    "Size": ["Size.BIG", "Size.ONE"],
    "Level": ["Level.LOW"],
    "Ratio": ["Ratio.HALF", "Ratio.NONE"],
    "Right": ["Right.READ", "(Right.READ | Right.WRITE)"],
    "Pay": ["Pay(amount=1)", "Bonus(amount=1, note='a')"],
    "Twin": ["Twin(amount=1)"],
    "Refund": ["Refund(amount=1)", "Refund(amount=1, reason='')"],
    "Bonus": ["Bonus(amount=1)"],
    "Card": ["Card()"],
    "Cash": ["Cash()", "Cash(kind='cash')"],
    "Contact": ["Contact()", "Contact(phone='+1')"],
    "Invoice": ["Invoice(net=1)"],
    "Open": ["Open()", "Open(fullName='a', size=1)", "Open(due=date(2027, 1, 1))"],
    "Hidden": ["Hidden()", "Hidden(code=7).counted()"],
    "Price": ["Price(amount='9.99')", "Price(amount='9.90')"],
    "Tags": ["Tags([UUID(int=1)])"],
    "Hook": ["Hook('a')", "SignedHook('a', date(2027, 1, 1))"],
    "Page[Decimal]": ["Page([Decimal(1)])"],
    "Point": ["Point(1)"],
}
_OUTSIDE_MODELS = {"Cents": ["Cents(3)"], "Plain": ["Plain(date(2027, 1, 1))"]}
"""Pydantic would run the constructor of the first again, and has no schema for the second."""

_KEYS = ["int", "str", "Decimal", "date", "UUID", "Color", "Size", "Level", "Path"]
_UNDER_ANY = ["None", "1", "1.0", "'a'", "[1, {'a': True}]", "{}", "float('nan')", "2**70", "(1, 2)", "{1: 2}", "{3}"]
_UNDER_ANY += ["{(1, 2): 3, None: 4}", "defaultdict(list, a=[1])", "deque([1], 3)", "Counter('aab')", "1j"]
_ALL_VALUES = [value for values in (*_LEAVES.values(), *_OUTSIDE_MODELS.values()) for value in values]

_RECORD_HEADS = {
    "model": "class {}(BaseModel):",
    "dataclass": "@dataclass\nclass {}:",
    "attrs": "@attrs.define\nclass {}:",
    "typed dict": "class {}(TypedDict):",
}


class Shape(NamedTuple):
    """An annotation, and a function that draws one of its values."""

    annotation: str
    value: Callable[[], str]


class Shapes:
    """Draws shapes. `classes` has the source of the records that they need."""

    def __init__(self, seed: int) -> None:
        self._draw = random.Random(seed)
        self.classes: list[str] = []

    def shape(self, depth: int = 3, in_model: bool = False) -> Shape:
        draw = self._draw
        kind = draw.choice(["leaf", "container", "container", "set", "any", "optional", "union", *["record"] * depth])
        leaves = _LEAVES if in_model else _LEAVES | _OUTSIDE_MODELS
        if kind == "leaf" or depth == 0:
            name = draw.choice(list(leaves))
            return self._one_of(name, leaves[name])
        if kind == "union":
            first, second = draw.sample(list(leaves), 2)
            return self._one_of(f"{first} | {second}", leaves[first] + leaves[second])
        if kind == "any":
            return self._anything()
        if kind == "record":
            return self._record(depth, in_model)
        key = draw.choice(_KEYS)
        if kind == "set":
            cls = draw.choice(["set", "frozenset"])
            return Shape(f"{cls}[{key}]", lambda: f"{cls}([{draw.choice(_LEAVES[key])}, {draw.choice(_LEAVES[key])}])")
        item = self.shape(depth - 1, in_model)
        if kind == "optional":
            return Shape(f"{item.annotation} | None", lambda: draw.choice(["None", item.value()]))
        return self._container(key, item)

    def _container(self, key: str, item: Shape) -> Shape:
        def entries() -> str:
            return f"{{{self._draw.choice(_LEAVES[key])}: {item.value()}}}"

        common = [
            Shape(f"list[{item.annotation}]", lambda: f"[{item.value()}, {item.value()}]"),
            Shape(f"dict[{key}, {item.annotation}]", entries),
        ]
        rare = [
            Shape(f"tuple[int, {item.annotation}]", lambda: f"(1, {item.value()})"),
            Shape(f"tuple[{item.annotation}, ...]", lambda: f"({item.value()},)"),
            Shape(f"deque[{item.annotation}]", lambda: f"deque([{item.value()}])"),
            Shape(f"OrderedDict[{key}, {item.annotation}]", lambda: f"OrderedDict({entries()})"),
        ]
        return self._draw.choice(common * 2 + rare)

    def _anything(self) -> Shape:
        def value() -> str:
            return self._draw.choice(self._draw.choice([_UNDER_ANY, _ALL_VALUES]))

        return self._draw.choice([Shape("Any", value), Shape("dict[str, Any]", lambda: f"{{'a': {value()}}}")])

    def _one_of(self, annotation: str, values: list[str]) -> Shape:
        return Shape(annotation, lambda: self._draw.choice(values))

    def _record(self, depth: int, in_model: bool) -> Shape:
        kind = self._draw.choice(["model"] * 3 + ["dataclass", "typed dict"] + ([] if in_model else ["attrs"]))
        first, second = (self.shape(depth - 1, in_model or kind == "model") for _ in range(2))
        name = f"Record{len(self.classes)}"
        has_default = kind == "model" and self._draw.random() < 0.5
        fields = f"    a: {first.annotation}\n    b: {second.annotation}{' | None = None' if has_default else ''}\n"
        self.classes.append(f"{_RECORD_HEADS[kind].format(name)}\n{fields}")

        def value() -> str:
            is_omitted = has_default and self._draw.random() < 0.5
            return f"{name}(a={first.value()})" if is_omitted else f"{name}(a={first.value()}, b={second.value()})"

        return Shape(name, value)
