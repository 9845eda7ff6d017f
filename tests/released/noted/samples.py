"""Makes a value of each form that 6cb5db69 describes with type notes, and one for each label of its checkpoints."""

import collections
import io
import ipaddress
import os
import re
import sqlite3
import time
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from pathlib import Path, PurePosixPath, PureWindowsPath
from types import SimpleNamespace
from uuid import UUID
from zoneinfo import ZoneInfo

import httpx
import numpy
import pandas
import pendulum
import pydantic
import pytz
import requests
import stripe
from dateutil import relativedelta, rrule, tz
from google.protobuf.duration_pb2 import Duration

from littlehorse.model import VariableValue

BERLIN = datetime(2027, 7, 1, 9, tzinfo=ZoneInfo("Europe/Berlin"))
NAIVE = datetime(2027, 7, 1, 9)


class Tier(Enum):
    GOLD = "gold"


@dataclass
class Parcel:
    weight: Decimal
    tier: Tier


class Patch(pydantic.BaseModel):
    name: str = ""
    email: str = ""


def standard_values() -> list[object]:
    scalars = [Decimal("1.10"), UUID(int=7), b"\xff", bytearray(b"a"), Fraction(1, 3), 1 + 2j, 1 << 80, float("inf")]
    times = [BERLIN, NAIVE, BERLIN.timetz(), BERLIN.tzinfo, date(2027, 7, 1), timedelta(days=1), time.gmtime(0)]
    paths = [Path("a/b"), PurePosixPath("a/b"), PureWindowsPath("c:/a"), os.stat_result(range(10))]
    makers = ipaddress.ip_address, ipaddress.ip_interface, ipaddress.ip_network
    addresses = [make(text) for make in makers for text in ("127.0.0.1", "::1")]
    containers = [(1, "a"), {1}, frozenset({2}), {1: "a"}, {(1, 2): "b"}, range(3), collections.deque([1], 2)]
    mappings = [collections.OrderedDict(a=1), collections.Counter("aa"), collections.defaultdict(list, a=[1])]
    records = [Tier.GOLD, Parcel(Decimal(2), Tier.GOLD), SimpleNamespace(a=1), ValueError("declined")]
    others = [timezone(timedelta(hours=1), "CET"), re.compile("a", re.IGNORECASE), io.BytesIO(b"a"), io.StringIO("a")]
    return [*scalars, *times, *paths, *addresses, *containers, *mappings, *records, *others]


def library_values() -> list[object]:
    moment = pendulum.datetime(2027, 7, 1, tz="Europe/Berlin")
    response = requests.Response()
    response.status_code = 201
    response._content = b"made"
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.row_factory = sqlite3.Row
        row = connection.execute("select 'tea' as name").fetchone()
    return [
        *(tz.UTC, tz.tzlocal(), tz.tzoffset("X", 60), tz.gettz("Europe/Berlin"), relativedelta.MO),
        *(relativedelta.relativedelta(months=1), rrule.rrule(rrule.DAILY, NAIVE, count=2)),
        *(numpy.array([1, 2], "int8"), numpy.float32(1.5), numpy.dtype("int8")),
        *(pandas.DataFrame({"a": [1]}), pandas.Series([1.5]), pandas.Index([1]), pandas.NaT, pandas.NA),
        *(pandas.Timestamp(BERLIN), pandas.Timedelta(seconds=1)),
        *(moment, moment.date(), moment.time(), moment.tz, moment.add(days=1) - moment, pendulum.duration(months=1)),
        *(pytz.timezone("Europe/Berlin"), pytz.FixedOffset(60)),
        *(Patch(email="a@example.com"), pydantic.HttpUrl("https://example.com/"), pydantic.ByteSize(1)),
        *(httpx.URL("https://example.com/a"), httpx.Response(200, text="fine"), response, row, Duration(seconds=1)),
        stripe.StripeObject.construct_from({"id": "ch_1"}, None),
    ]


def secret_values() -> list[object]:
    return [pydantic.SecretStr("sesame"), pydantic.SecretBytes(b"sesame")]


def checkpoint_values() -> list[object]:
    converted = [Decimal("1.10"), UUID(int=7), date(2027, 7, 1), NAIVE, {1: "a"}]
    zoned = [BERLIN, NAIVE.replace(tzinfo=timezone(timedelta(hours=2))), NAIVE.replace(tzinfo=UTC)]
    shaped = [collections.Counter("aa"), collections.OrderedDict(a=1), (1, "a"), [Parcel(Decimal(2), Tier.GOLD)]]
    return ["plain", VariableValue(int=1), *converted, *zoned, *shaped]


GROUPS = {"standard": standard_values, "libraries": library_values, "secrets": secret_values}


def described(value: object) -> str:
    """Returns a text that differs if the class or the data of a value differs."""
    if isinstance(value, io.BytesIO | io.StringIO):
        return repr(value.getvalue())
    if isinstance(value, pydantic.SecretStr | pydantic.SecretBytes):
        return repr(value.get_secret_value())
    if isinstance(value, httpx.Response | requests.Response):
        return f"{value.status_code} {value.text}"
    if isinstance(value, Patch):
        return repr(value.model_dump(exclude_unset=True))
    if isinstance(value, rrule.rrule | stripe.StripeObject):
        return str(value)
    if type(value).__name__.endswith("Row"):
        return str(value["name"])  # type: ignore[index]
    return f"{type(value).__name__} {value!r}"
