"""Generates randomly nested types that programs use, each with a value."""

import dataclasses
import enum
import random
import string
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Literal, NamedTuple, NewType, Optional, TypedDict
from uuid import UUID

from littlehorse.model import WfRunId


class Color(enum.Enum):
    RED = "red"
    BLUE = "blue"


class Level(enum.IntEnum):
    LOW = 1
    HIGH = 3


CustomerId = NewType("CustomerId", str)
Sample = tuple[Any, Any]


def text(chance: random.Random) -> str:
    return "".join(chance.choices(string.ascii_letters + " ü€😀\"'\\\n", k=chance.randrange(6)))


def moment(chance: random.Random) -> datetime:
    zone = timezone(timedelta(minutes=chance.randrange(-720, 721)))
    return datetime(2020, 1, 1, tzinfo=zone) + timedelta(microseconds=chance.randrange(10**15))


SINGLE: dict[Any, Callable[[random.Random], Any]] = {
    str: text,
    int: lambda chance: chance.randrange(-(2**63), 2**63),
    float: lambda chance: chance.uniform(-1e9, 1e9),
    bool: lambda chance: chance.random() < 0.5,
    bytes: lambda chance: chance.randbytes(5),
    datetime: moment,
    date: lambda chance: moment(chance).date(),
    time: lambda chance: moment(chance).time(),
    timedelta: lambda chance: timedelta(microseconds=chance.randrange(-(10**15), 10**15)),
    Decimal: lambda chance: Decimal(chance.randrange(10**9)).scaleb(-chance.randrange(12)),
    UUID: lambda chance: UUID(int=chance.getrandbits(128)),
    Color: lambda chance: chance.choice(list(Color)),
    Level: lambda chance: chance.choice(list(Level)),
    Literal["a", "b"]: lambda chance: chance.choice("ab"),
    CustomerId: text,
    WfRunId: lambda chance: WfRunId(id="run", parent_wf_run_id=WfRunId(id=text(chance))),
}
KEYS = [str, int, bool, date, Decimal, UUID, Color, Level]
UNIONS: list[list[Any]] = [[int, str], [bool, datetime, date], [Color, UUID, int], [bytes, float], [list[int], Level]]


def single(chance: random.Random, kinds: list[Any] | None = None) -> Sample:
    kind = chance.choice(kinds or list(SINGLE))
    return kind, SINGLE[kind](chance)


def fields(chance: random.Random, depth: int) -> dict[str, Sample]:
    return {f"field_{number}": sample(chance, depth - 1) for number in range(chance.randrange(1, 4))}


def record(chance: random.Random, depth: int) -> Sample:
    """Returns a dataclass: plain, frozen or with slots."""
    chosen = fields(chance, depth)
    shape = chance.choice([{}, {"frozen": True}, {"slots": True}, {"kw_only": True}])
    kind = dataclasses.make_dataclass("Record", [(name, each[0]) for name, each in chosen.items()], **shape)
    return kind, kind(**{name: each[1] for name, each in chosen.items()})


def named_tuple(chance: random.Random, depth: int) -> Sample:
    chosen = fields(chance, depth)
    kind: Any = NamedTuple("Places", [(name, each[0]) for name, each in chosen.items()])  # type: ignore[misc]
    return kind, kind(**{name: each[1] for name, each in chosen.items()})


def typed_dict(chance: random.Random, depth: int) -> Sample:
    chosen = fields(chance, depth)
    kind = TypedDict("Options", {name: each[0] for name, each in chosen.items()})  # type: ignore[misc]
    return kind, {name: each[1] for name, each in chosen.items()}


def container(chance: random.Random, depth: int) -> Sample:
    """Returns a container whose elements are all equal: a further value of a random type cannot be derived from it."""
    kind, value = sample(chance, depth - 1)
    many = [value] * chance.randrange(3)
    single_kind, single_value = single(chance, KEYS)
    return chance.choice(
        [
            (list[kind], many),  # type: ignore[valid-type]
            (tuple[kind, ...], tuple(many)),  # type: ignore[valid-type]
            (tuple[kind, single_kind], (value, single_value)),  # type: ignore[valid-type]
            (set[single_kind], {single_value}),  # type: ignore[valid-type]
            (dict[single_kind, kind], {single_value: value}),  # type: ignore[valid-type]
            (Optional[kind], chance.choice([None, value])),  # noqa: UP045
        ]
    )


def union(chance: random.Random) -> Sample:
    kinds = chance.choice(UNIONS)
    kind = chance.choice(kinds)
    whole = kinds[0]
    for other in kinds[1:]:
        whole = whole | other
    return whole, [1, 2] if kind == list[int] else SINGLE[kind](chance)


def sample(chance: random.Random, depth: int) -> Sample:
    """Returns a type and one of its values."""
    if depth == 0 or chance.random() < 0.2:
        return single(chance) if chance.random() < 0.8 else union(chance)
    return chance.choice([record, named_tuple, typed_dict, container, container, container])(chance, depth)


def is_same(first: Any, second: Any) -> bool:
    """Returns whether two values are equal and have the same types throughout."""
    if type(first) is not type(second) or first != second:
        return False
    if isinstance(first, (list, tuple)):
        return all(map(is_same, first, second))
    if isinstance(first, dict):
        return all(is_same(value, second[key]) for key, value in first.items())
    if dataclasses.is_dataclass(first):
        names = [field.name for field in dataclasses.fields(first)]
        return all(is_same(getattr(first, name), getattr(second, name)) for name in names)
    return True
