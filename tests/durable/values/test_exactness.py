"""Only a value that certainly arrives unchanged is sent without a copy being read back."""

from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any
from unittest import mock

import pytest
from pydantic import BaseModel, ConfigDict, Field, PrivateAttr, field_validator

from littlehorse.values.passing import passage
from littlehorse.values.passing.exactness import exactness_test


class Line(BaseModel):
    price: Decimal
    weight: float = 0.5
    note: str | None = None


class Order(BaseModel):
    first: Line
    others: list[Line] = Field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Parcel:
    order: Order
    numbers: list[int | None]


class Bounded(BaseModel):
    it: int = Field(1, ge=0)


class Excluding(BaseModel):
    it: int = Field(1, exclude=True)


class Stripping(BaseModel):
    model_config = ConfigDict(str_strip_whitespace=True)
    it: str = "a"


class Private(BaseModel):
    _it: int = PrivateAttr(1)


class Validating(BaseModel):
    it: int = 1
    _doubled = field_validator("it")(lambda it: 2 * it)


class Dumping(BaseModel):
    it: int = 1

    def model_dump(self, **options: Any) -> dict[str, Any]:
        return {}


class Tree(BaseModel):
    below: "Tree | None" = None


@dataclass
class Rounding:
    it: int = 1

    def __setattr__(self, name: str, value: int) -> None:
        vars(self)[name] = value + 1


@dataclass
class Computing:
    it: int = field(default=1, init=False)


@dataclass
class Completing:
    def __post_init__(self) -> None:
        pass


LINE = Line(price=Decimal("1.10"))


def test_plain_records_are_not_read_back() -> None:

    parcel = Parcel(Order(first=LINE, others=[LINE]), [1, None])
    with mock.patch.object(passage, "differences", side_effect=AssertionError):
        written = passage.Passage(Parcel, "it").send(parcel)
    assert not passage.differences(parcel, passage.codec_for(Parcel).read(written))


@pytest.mark.parametrize(
    "value",
    [
        *(cls() for cls in (Bounded, Excluding, Stripping, Private, Validating, Dumping, Rounding, Computing)),
        Completing(),
        Tree(below=Tree()),
        Line.model_construct(),
        *(LINE.model_copy(update=it) for it in ({"price": 1}, {"price": Decimal("NaN")}, {"weight": 1}, {"other": 1})),
        Order(first=type("Bonus", (Line,), {})(price=1)),
        Parcel(Order(first=LINE), [True]),
        Parcel(Order(first=LINE), (1,)),  # type: ignore[arg-type]
    ],
    ids=lambda it: type(it).__name__,
)
def test_code_options_and_other_classes_get_the_full_check(value: Any) -> None:

    assert not exactness_test(type(value))(value)
