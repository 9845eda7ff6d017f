"""The schema of a Python type accepts what the converter writes, and its reader agrees with a validator."""

import json
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from enum import IntEnum
from typing import Annotated, Any, Literal, NewType, NotRequired, TypedDict
from uuid import UUID, uuid4

import jsonschema
import pydantic
import pytest
from pydantic.alias_generators import to_camel

from littlehorse.durable.values.signature import signature_text
from littlehorse.values.converter import ValueMismatch
from littlehorse.web.api.readers import reader_of


class Level(IntEnum):
    """A choice of numbers."""

    LOW = 1


class Options(TypedDict):
    """A record without a class."""

    a: int
    b: "NotRequired[str]"


@dataclass
class Ticket:
    """Has defaults that only its own code can compute."""

    id: UUID = field(default_factory=uuid4)
    created: datetime = field(default_factory=datetime.now)
    total: int = field(init=False, default=0)
    price: Decimal = Decimal("1.50")


class Model(pydantic.BaseModel):
    """Has constraints and an alias."""

    count: int = pydantic.Field(gt=0, alias="Count")
    name: str | None = pydantic.Field(default=None, max_length=2)


TICKET = {"id": str(UUID(int=1)), "created": "2026-01-01T00:00:00+00:00", "total": 1}
CASES = [
    (Level, [1], [2, True, "1", [1]]),
    (Literal["a", 1, None], ["a", 1, None], ["b", True]),
    (Options, [{"a": 1}, {"a": 1, "b": ""}], [{}, {"a": 1, "c": 1}]),
    (Ticket, [TICKET], [{k: v for k, v in TICKET.items() if k != name} for name in TICKET]),
    (Model, [{"count": 1}, {"count": 1, "name": "ab"}], [{"count": 0}, {"count": 1, "name": "abc"}, {"Count": 1}]),
    (Annotated[NewType("Id", int) | None, "note"], [1, None], ["1"]),
    (tuple[int, str], [[1, "a"]], [[1], [1, "a", 2], ["a", 1]]),
    (frozenset[int], [[1, 2]], [[1, 1], [None]]),
    (dict[Level, bool], [{"1": True}], [{"2": True}, {"1": 1}]),
    (dict[int, Any], [{"-1": [None]}], [{"01": 1}, {"a": 1}]),
    (list[int] | str, [[1], "a"], [["a"], 1]),
    (bytes, ["", "aGk="], ["aGk", "a b="]),
]


def schema_of(annotation: Any) -> dict[str, Any]:
    """Returns the schema of a parameter."""
    inputs = json.loads(signature_text({"it": annotation}, None))["inputs"]
    return {**inputs["properties"]["it"], "$defs": inputs["$defs"]}


@pytest.mark.parametrize(("annotation", "valid", "invalid"), CASES)
def test_reader_and_validator_agree(annotation: Any, valid: list[Any], invalid: list[Any]) -> None:
    """The validator is the library jsonschema."""
    schema = schema_of(annotation)
    jsonschema.Draft202012Validator.check_schema(schema)
    validator, read = jsonschema.Draft202012Validator(schema), reader_of(schema)
    for data in valid:
        validator.validate(data)
        validator.validate(read(data))
    for data in invalid:
        assert not validator.is_valid(data)
        with pytest.raises(ValueMismatch):
            read(data)


class Invoice(pydantic.BaseModel):
    """Has each kind of alias."""

    model_config = pydantic.ConfigDict(alias_generator=to_camel)

    discount_cents: int = 0
    sender: str = pydantic.Field("", validation_alias=pydantic.AliasChoices("from", "by"))
    last: int = pydantic.Field(0, validation_alias=pydantic.AliasPath("lines", -1, "id"))
    note: str = pydantic.Field("", serialization_alias="text")


class Refund(pydantic.BaseModel):
    """Differs from an invoice by a field that has an alias."""

    refund_id: str = pydantic.Field(alias="refundId")


@pytest.mark.parametrize(
    "payload",
    [
        {"discountCents": 500, "other": 1},
        {"discount_cents": 1},
        {"discount_cents": 1, "discountCents": 2},
        {"by": "b", "from": "a"},
        {"by": "b", "text": "c"},
        {"lines": [{"id": 1}, {"id": 2}]},
        {"lines": [], "last": 3},
        {"lines": "text"},
        {"refundId": "r"},
    ],
)
def test_a_payload_is_read_by_aliases_as_pydantic_does(payload: dict[str, Any]) -> None:
    """As an unknown field, the value would be dropped, and the run would get the default."""
    expected = pydantic.TypeAdapter(Invoice | Refund).validate_python(payload, by_alias=True, by_name=True)
    assert reader_of(schema_of(Invoice | Refund), drops_unknown=True)(payload) == expected.model_dump()


def test_readers_return_the_stored_form() -> None:
    """Constant defaults are added, and a union keeps the class of a number."""
    assert reader_of(schema_of(Ticket))(TICKET) == TICKET | {"price": "1.50"}
    assert repr(reader_of(schema_of(list[float | int]))([1, 1.5])) == "[1, 1.5]"
