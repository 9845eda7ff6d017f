"""Only a value that certainly arrives unchanged is sent without a copy being read back."""

import json
import math
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any
from unittest import mock

import pytest
from pydantic import BaseModel, ConfigDict, Field, PrivateAttr, field_validator

from littlehorse.values.converter import json_text
from littlehorse.values.passing import passage
from littlehorse.values.passing.exactness import exactness_test
from littlehorse.values.passing.losses import Unstorable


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


class Anything(BaseModel):
    text: str = ""
    number: int = 0
    share: float = 0.0
    amount: Decimal = Decimal(0)


def test_exact_models_are_written_by_pydantic_as_the_converter_would() -> None:
    models = [
        Anything(text='"\\\x00\x7f\n\u2028é😀 NaN \\ud800', number=-(2**63), share=-0.0, amount=Decimal("-0.00")),
        *(Anything(share=it, amount=Decimal(f"{it:.2e}")) for it in (1.0, 0.1, 1e-7, 1e16, 1e22, 5e-324, 1.7e308)),
    ]
    expected = [repr(json.loads(json_text(each))) for each in models]
    with mock.patch.object(Anything, "__pydantic_serializer__", wraps=Anything.__pydantic_serializer__) as serializer:
        single = [passage.Passage(Anything, "it").send(each) for each in models]
        items = passage.Passage(list[Anything], "it").send(models).array.items
    serializer.to_python.assert_not_called()
    for written in (single, items):
        assert [repr(json.loads(each.json_obj)) for each in written] == expected


@pytest.mark.parametrize(
    "value",
    [Anything(number=2**63), Anything(share=math.inf), Anything.model_construct(text="\ud800"), LINE],
    ids=["large", "infinite", "surrogate", "other"],
)
def test_a_model_that_would_not_arrive_is_still_refused(value: Any) -> None:
    for annotation, given in ((Anything, value), (list[Anything], [Anything(), value])):
        with pytest.raises(Unstorable):
            passage.Passage(annotation, "it").send(given)
