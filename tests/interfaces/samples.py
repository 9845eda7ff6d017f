"""Draws annotations with values, and writes a program that takes these values through every operation."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta, timezone
from random import Random
from typing import NamedTuple
from uuid import UUID

SEEDS_PER_PROGRAM = 20


class Value(NamedTuple):
    """The same value as Python source, and as the JSON that a user would write."""

    source: str
    json: object


class Kind(NamedTuple):
    """An annotation, and a function that draws its values. On a command line, an `is_text` value needs no quotes."""

    annotation: str
    draw: Callable[[Random], Value]
    is_text: bool = False


class Sample(NamedTuple):
    """What a seed stands for. Starts and answers leave out an `is_omitted` value, which is the default or prefill."""

    name: str
    kind: Kind
    value: Value
    other: Value
    is_omitted: bool

    @property
    def has_naive_time(self) -> bool:
        """Whether any part of the value is a time without a zone."""
        return bool(re.search(r"T[\d:]{8}'", self.value.source))

    @property
    def is_naive_time(self) -> bool:
        """Whether the whole value is a time without a zone."""
        return self.value.source.startswith("datetime") and self.has_naive_time

    @property
    def text(self) -> str:
        """The value on a command line."""
        data = self.value.json
        return data if self.kind.is_text and isinstance(data, str) else json.dumps(data)


def _plain(*choices: object) -> Callable[[Random], Value]:
    return lambda random: random.choice([Value(repr(choice), choice) for choice in choices])


def _parsed(function: str, *texts: object) -> Callable[[Random], Value]:
    return lambda random: random.choice([Value(f"{function}({text!r})", text) for text in texts])


def _time(random: Random) -> Value:
    zone = timezone(timedelta(minutes=random.choice([0, 60, 120, -480, 345, 840, -210])))
    distance = timedelta(minutes=random.randint(-900, 900), microseconds=random.choice([0, 1000, 123456]))
    text = (datetime(2027, 3, 1, tzinfo=zone) + distance).isoformat()
    return Value(f"datetime.fromisoformat({text!r})", text.replace("+00:00", random.choice(["Z", "+00:00"])))


def _naive_time(random: Random) -> Value:
    text = (datetime(2027, 7, 1) + timedelta(minutes=random.randint(-900, 900))).isoformat()
    return Value(f"datetime.fromisoformat({text!r})", text)


def _bytes(random: Random) -> Value:
    data = random.randbytes(random.randint(1, 5))
    return Value(repr(data), base64.b64encode(data).decode())


TEXT = Kind("str", _plain("tea", "Grüße", "007", "true", "[1]", " a=b ", "2027-03-01T00:30:00+01:00"), True)
WHOLE = Kind("int", _plain(0, -3, 4900, 2**53 + 1))
AMOUNT = Kind("Decimal", _parsed("Decimal", "49.00", "-0.10", "1.123456789012345678", "7"), True)
TIME = Kind("datetime", lambda random: random.choice([_time, _time, _naive_time])(random), True)
COLOR = Kind("Color", _parsed("Color", "red", "dark-blue"), True)
FLAG = Kind("bool", _plain(True, False))
SCALARS = [
    *(TEXT, WHOLE, AMOUNT, TIME, TIME, COLOR, FLAG),
    Kind("float", _plain(0.1, 2.0, -1.5, 1e22)),
    Kind("Level", _parsed("Level", 1, 2)),
    Kind("date", _parsed("date.fromisoformat", "2027-03-01", "1999-12-31"), True),
    Kind("UUID", _parsed("UUID", str(UUID(int=7)), str(UUID(int=2**127))), True),
    Kind("timedelta", lambda _: Value("timedelta(days=1, seconds=90)", "P1DT1M30S"), True),
    Kind("bytes", _bytes, True),
    Kind("int | str", _plain(7, "7", "seven")),
]
ANYTHING = Kind("Any", _plain("fraud", "7", 7, 0.5, False, [1, "a"], {"a": {"b": None}}, {"value": 5}))


def _record(cls: str, fields: dict[str, Kind], aliases: dict[str, str], required: int = 1) -> Kind:
    def draw(random: Random) -> Value:
        given = [name for at, name in enumerate(fields) if at < required or random.random() < 0.6]
        values = {name: fields[name].draw(random) for name in given}
        keys = random.choice([aliases, {}])
        arguments = ", ".join(f"{name}={value.source}" for name, value in values.items())
        return Value(f"{cls}({arguments})", {keys.get(name, name): value.json for name, value in values.items()})

    return Kind(cls, draw)


RECORDS = [
    _record("Sale", {"at": TIME, "amount": AMOUNT, "color": COLOR}, {}),
    _record(
        "Quote",
        {"net_amount": AMOUNT, "needs_review": FLAG, "valid_until": TIME},
        {"net_amount": "netAmount", "needs_review": "needsReview", "valid_until": "validUntil"},
    ),
]


def _items(annotation: str, cls: str, draw_items: Callable[[Random], list[Value]]) -> Kind:
    def draw(random: Random) -> Value:
        items = draw_items(random)
        return Value(f"{cls}([{', '.join(item.source for item in items)}])", [item.json for item in items])

    return Kind(annotation, draw)


def _mapping(key: Kind, item: Kind) -> Kind:
    def draw(random: Random) -> Value:
        entries = {key.draw(random): item.draw(random) for _ in range(random.randint(0, 2))}
        source = ", ".join(f"{name.source}: {value.source}" for name, value in entries.items())
        return Value(f"{{{source}}}", {str(name.json): value.json for name, value in entries.items()})

    return Kind(f"dict[{key.annotation}, {item.annotation}]", draw)


def _kind(random: Random, depth: int) -> Kind:
    shape = random.choice(["scalar", "scalar", "record", *(["list", "dict", "set", "tuple", "optional"] * bool(depth))])
    if shape in ("scalar", "record"):
        return random.choice(SCALARS if shape == "scalar" else RECORDS)
    inner = random.choice([TIME, COLOR, WHOLE]) if shape == "set" else _kind(random, depth - 1)
    if shape == "dict":
        return _mapping(random.choice([TEXT, WHOLE, TIME, COLOR]), inner)
    if shape == "tuple":
        return _items(f"tuple[{inner.annotation}, int]", shape, lambda own: [inner.draw(own), WHOLE.draw(own)])
    if shape == "optional":
        # On a command line, `null` is a valid text, and valid base64.
        absent = [] if "str" in inner.annotation or "bytes" in inner.annotation else [Value("None", None)]
        return Kind(f"{inner.annotation} | None", lambda own: own.choice([inner.draw(own), *absent]), inner.is_text)
    return _items(
        f"{shape}[{inner.annotation}]", shape, lambda own: [inner.draw(own) for _ in range(own.randint(0, 3))]
    )


# Each program has these values, which an interface can easily take for other values.
AMBIGUOUS = [
    Kind("datetime", _naive_time, True),
    _items("list[datetime]", "list", lambda random: [_naive_time(random), _time(random)]),
    Kind("dict[str, int] | str", _plain({"value": 5}, {"value": 0})),
]


def sample_of(seed: int) -> Sample:
    """Returns the sample of a seed."""
    random = Random(seed)
    if seed % SEEDS_PER_PROGRAM < len(AMBIGUOUS):
        kind = AMBIGUOUS[seed % SEEDS_PER_PROGRAM]
        return Sample(f"v{seed}", kind, kind.draw(random), kind.draw(random), is_omitted=False)
    kind = ANYTHING if seed % 10 == 9 else _kind(random, 2)
    return Sample(f"v{seed}", kind, kind.draw(random), kind.draw(random), random.random() < 0.2)


_HEAD = '''
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID
from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel
from littlehorse.durable import ask, on_request, receive, task, until, workflow

class Color(Enum):
    RED = "red"
    BLUE = "dark-blue"

class Level(Enum):
    LOW = 1
    HIGH = 2

@dataclass
class Sale:
    at: datetime
    amount: Decimal = Decimal("1.50")
    color: Color = Color.RED

class Quote(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)
    net_amount: Decimal
    needs_review: bool = True
    valid_until: datetime | None = None

def show(value):
    """Returns a text that also tells equal values apart, by their classes, digits and offsets."""
    if isinstance(value, (Sale, Quote)):
        return type(value).__name__ + show(vars(value))
    if isinstance(value, dict):
        return "{" + ", ".join(sorted(f"{show(key)}: {show(item)}" for key, item in value.items())) + "}"
    if isinstance(value, (list, tuple, set)):
        items = [show(item) for item in value]
        return f"{type(value).__name__}({', '.join(sorted(items) if isinstance(value, set) else items)})"
    return f"datetime({value.isoformat()})" if isinstance(value, datetime) else repr(value)
'''


def program_of(samples: Sequence[Sample]) -> str:
    """Returns a module whose functions return what they have got, as texts by the names of the samples."""

    def repeated(template: str, separator: str = "\n") -> str:
        return separator.join(template.format(**_parts(sample)) for sample in samples)

    shown = "{" + repeated("{name!r}: show({name})", ", ") + "}"
    parameters = repeated("{name}{hint}{default}", ", ")
    handlers = repeated("    @on_request({name!r})\n    def on_{name}(given{hint}): got[{name!r}] = show(given)")
    return f"""{_HEAD}
VALUES = dict({repeated("{name}={value}", ", ")})
OTHERS = dict({repeated("{name}={other}", ", ")})

@workflow
async def started(*, {parameters}) -> dict[str, str]:
    return {shown}

@task
async def job(*, {parameters}) -> dict[str, str]:
    return {shown}

@workflow
async def corrected(*, {parameters}) -> dict[str, str]:
    await receive("go")
    return {shown}

@workflow
async def with_locals() -> dict[str, str]:
{repeated("    {name}: {annotation} = {local}")}
    await receive("go")
    return {shown}

@workflow
async def received(key: int | None = None) -> dict[str, str]:
{repeated("    {name} = await receive({name!r}{argument}, key=key)")}
    return {shown}

@workflow
async def requested() -> dict[str, str]:
    got = {{}}
{handlers}
    await receive("go")
    return got

@dataclass(kw_only=True)
class Form:
{repeated("    {name}: {annotation} = field(default_factory=lambda: {other})")}

@workflow
async def asked() -> dict[str, str]:
    form = await ask(Form, group="office", prefill=dict({repeated("{name}={prefill}", ", ")}))
    return {{name: show(value) for name, value in vars(form).items()}}
"""


def _parts(sample: Sample) -> dict[str, str]:
    annotation = sample.kind.annotation
    is_typed = sample.kind is not ANYTHING
    return {
        "name": sample.name,
        "annotation": annotation,
        "hint": f": {annotation}" if is_typed else "",
        "argument": f", {annotation}" if is_typed else "",
        "default": f" = {sample.value.source}" if sample.is_omitted else "",
        "value": sample.value.source,
        "other": sample.other.source,
        # `lh` reads the correction of a local without a type by the class of its present value.
        "local": sample.other.source if is_typed else "None",
        "prefill": (sample.value if sample.is_omitted else sample.other).source,
    }
