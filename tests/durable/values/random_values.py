"""Generates annotations with values that have exactly their classes, both as source text."""

import random
from collections.abc import Callable
from typing import NamedTuple

DEFINITIONS = '''
import dataclasses, enum
from datetime import time as clock, timedelta, timezone
from typing import Literal
from uuid import UUID
from zoneinfo import ZoneInfo
from pydantic import AwareDatetime, BaseModel

class Color(enum.Enum):
    RED = "red"
    ONE = "1"
class Size(enum.StrEnum):
    BIG = "big"
    ONE = "1"
class Level(enum.IntEnum):
    LOW = 1
class Pay(BaseModel):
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

def shown(value: Any) -> str:
    """Returns all that a program can find out about a value, except the name of a fixed time zone."""
    name = type(value).__name__
    if isinstance(value, BaseModel) or dataclasses.is_dataclass(value):
        return name + shown(vars(value))
    if isinstance(value, dict):
        return str([(shown(key), shown(item)) for key, item in value.items()])
    if isinstance(value, (list, tuple, set)):
        return name + str((sorted if isinstance(value, set) else list)(map(shown, value)))
    if isinstance(value, (datetime, clock)):
        return f"{name} {value.isoformat()} {value.fold} {getattr(value.tzinfo, 'key', '')}"
    return repr(value)
'''

_ZONES = ["UTC"] * 4 + ["timezone(timedelta(hours=-5))", "timezone(timedelta(seconds=3607))", "ZoneInfo('Asia/Tokyo')"]
_AWARE = [f"datetime(2027, 3, 20, 9, 0, 0, 123456, {zone})" for zone in _ZONES]
_LEAVES = {
    "int": ["0", "-7", "2**63 - 1"],
    "bool": ["True", "False"],
    "float": ["1.0", "-0.0", "0.1", "1e22", "float('inf')"],
    "str": ["''", "'a'", "'007'", "'1'", "'2027-01-01'", "'big'"],
    "Decimal": ["Decimal('1.10')", "Decimal('1E+3')", "Decimal('-0')"],
    "date": ["date(2027, 1, 1)"],
    "datetime": [*_AWARE, "datetime(2027, 1, 1)", "datetime(2027, 10, 31, 2, 30, fold=1)"],
    "clock": ["clock(9, 30)", "clock(9, tzinfo=UTC)", "clock(2, 30, fold=1)"],
    "timedelta": ["timedelta(days=-400, microseconds=1)", "timedelta(0)"],
    "UUID": ["UUID(int=7)"],
    "Color": ["Color.RED", "Color.ONE"],
    "Size": ["Size.BIG", "Size.ONE"],
    "Level": ["Level.LOW"],
    "Pay": ["Pay(amount=1)"],
    "Refund": ["Refund(amount=1)"],
    "Bonus": ["Bonus(amount=1)"],
    "Card": ["Card()"],
    "Cash": ["Cash()"],
}
_KEYS = ["int", "str", "Decimal", "date", "UUID", "Color", "Size"]
_UNDER_ANY = ["None", "1", "1.0", "'a'", "[1, {'a': True}]", "{}"] * 3
_UNDER_ANY += ["float('nan')", "(1, 2)", "{1: 2}", "Decimal(1)", "Size.BIG", "Level.LOW", "[Pay(amount=1)]"]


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
        kind = draw.choice(["leaf", "list", "set", "dict", "any", "row", "optional", "union", *["record"] * depth])
        if kind == "leaf" or depth == 0:
            name = draw.choice([*_LEAVES, *["AwareDatetime"] * 2 * in_model])
            return self._one_of(name, _LEAVES.get(name, _AWARE))
        if kind == "union":
            names = draw.sample(list(_LEAVES), 2)
            return self._one_of(" | ".join(names), _LEAVES[names[0]] + _LEAVES[names[1]])
        if kind == "any":
            return Shape("dict[str, Any]", lambda: f"{{'a': {draw.choice(_UNDER_ANY)}}}")
        if kind == "record":
            return self._record(depth, draw.random() < 0.7)
        key = draw.choice(_KEYS)
        if kind == "set":
            return Shape(f"set[{key}]", lambda: f"{{{draw.choice(_LEAVES[key])}, {draw.choice(_LEAVES[key])}}}")
        item = self.shape(depth - 1, in_model)
        return {
            "list": Shape(f"list[{item.annotation}]", lambda: f"[{item.value()}, {item.value()}]"),
            "row": Shape(f"tuple[int, {item.annotation}]", lambda: f"(1, {item.value()})"),
            "optional": Shape(f"{item.annotation} | None", lambda: draw.choice(["None", item.value()])),
            "dict": Shape(
                f"dict[{key}, {item.annotation}]", lambda: f"{{{draw.choice(_LEAVES[key])}: {item.value()}}}"
            ),
        }[kind]

    def _one_of(self, annotation: str, values: list[str]) -> Shape:
        return Shape(annotation, lambda: self._draw.choice(values))

    def _record(self, depth: int, is_model: bool) -> Shape:
        first, second = (self.shape(depth - 1, is_model) for _ in range(2))
        name = f"Record{len(self.classes)}"
        head = f"class {name}(BaseModel):" if is_model else f"@dataclass\nclass {name}:"
        self.classes.append(f"{head}\n    a: {first.annotation}\n    b: {second.annotation}\n")
        return Shape(name, lambda: f"{name}(a={first.value()}, b={second.value()})")
