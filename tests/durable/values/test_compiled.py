"""Compiled converters agree with the general code, and take few Python calls for the values of applications."""

import enum
import itertools
import json
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal, Self
from uuid import UUID

import pytest
from pydantic import BaseModel, Field, computed_field, create_model, field_validator, model_validator

from littlehorse._values.boundaries import Boundary
from littlehorse._values.compiled import converter_for, variable_encoder
from littlehorse._values.converter import json_text
from littlehorse._values.converter.type_hints import json_value, type_definition
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.passage import RejectedResult
from littlehorse._values.passing.sending import Sender
from littlehorse.exceptions import SerdeException
from littlehorse.model import TypeDefinition, VariableValue
from tests.durable.values.boundaries import parameter_type
from tests.durable.values.modules import module_of
from tests.durable.values.random_values import DEFINITIONS, Shapes


class Status(enum.Enum):
    OPEN = "open"
    PAID = "paid"


class Card(BaseModel):
    kind: Literal["card"]


class Cash(BaseModel):
    kind: Literal["cash"]


class Line(BaseModel):
    sku: str = Field(pattern="^[a-z]+$")
    quantity: int = Field(gt=0)
    price: Decimal = Field(decimal_places=2)
    note: str | None = None


class Order(BaseModel, str_strip_whitespace=True):
    id: UUID | None = None
    customer: str
    status: Status
    placed: datetime
    due: date | None = None
    lines: list[Line]
    boxes: list[list[int]] = []
    payment: Annotated[Card | Cash, Field(discriminator="kind")]

    @field_validator("customer")
    @classmethod
    def in_lower_case(cls, customer: str) -> str:
        return customer.lower()


@dataclass
class Parcel:
    lines: list[Line]
    weight: float


LINES = [
    Line(sku="cable", quantity=3, price=Decimal("4.50")),
    Line(sku="pen", quantity=1, price=Decimal(1), note="red"),
]
ORDER = Order(
    customer="acme",
    status=Status.OPEN,
    placed=datetime.now(UTC),
    lines=LINES,
    boxes=[[1], []],
    payment=Cash(kind="cash"),
)


def own_calls(function: Callable[[Any], Any], argument: Any) -> int:
    """Returns the number of Python calls once a function is prepared, except those that Pydantic's core makes."""
    function(argument)
    files: list[str] = []
    sys.setprofile(lambda frame, event, _: files.append(frame.f_code.co_filename) if event == "call" else None)
    try:
        function(argument)
    finally:
        sys.setprofile(None)
    return sum(file not in (__file__, enum.__file__, "<string>") for file in files)


@pytest.mark.parametrize(
    ("annotation", "value", "calls_max"),
    [
        (str, "é" * 200, 1),
        (int, -(2**40), 1),
        (float | None, 0.5, 1),
        (bool, False, 1),
        (Decimal, Decimal("1.10"), 1),
        (Status, Status.PAID, 1),
        (list[str], ["", "a"] * 100, 3),
        (Order, ORDER, 2),
        (list[Order], [ORDER] * 300, 3),
    ],
    ids=lambda part: getattr(part, "__name__", ""),
)
def test_usual_values_take_few_calls(annotation: Any, value: Any, calls_max: int) -> None:
    converter = converter_for(annotation)
    message = VariableValue.FromString(converter.write(value))
    assert converter.read(message) == converter.read_in_workflow(message) == value
    writers = [
        converter.write,
        converter.task_result_writer("it", type_definition(annotation)),
        converter.plain_writer(),
        converter.run_result_writer("it"),
    ]
    assert max(own_calls(write, value) for write in writers) <= calls_max
    assert max(own_calls(read, message) for read in (converter.read, converter.read_in_workflow)) <= calls_max
    assert own_calls(variable_encoder(type(value)), value) <= calls_max + 1


def content_of(serialized: bytes) -> object:
    """Returns a value of the contract without the spelling of its JSON."""
    message = VariableValue.FromString(serialized)
    case = message.WhichOneof("value")
    if case in ("json_obj", "json_arr"):
        return case, repr(json.loads(getattr(message, case)))
    parts = [*message.array.items, *(part for entry in message.map.entries for part in (entry.key, entry.value))]
    message.DiscardUnknownFields()
    return case, [content_of(part.SerializeToString()) for part in parts] or message.SerializeToString()


def test_generated_values_are_written_and_read_as_by_the_general_code(tmp_path: Path) -> None:
    shapes = Shapes(3)
    drawn = [shapes.shape() for _ in range(150)]
    names = vars(module_of(DEFINITIONS + "".join(shapes.classes), tmp_path))
    outcomes = Counter[str]()
    for shape in drawn:
        annotation = parameter_type(eval(shape.annotation, names))
        general = Sender(annotation, "the value", Boundary.ARGUMENT)
        converter = converter_for(annotation)
        for text in {shape.value() for _ in range(4)}:
            value = eval(text, names)
            written = converter.write(value)
            expected = general.send(value).SerializeToString()
            assert content_of(written) == content_of(expected), f"{text} as {shape.annotation}"
            arrivals = [converter.read(VariableValue.FromString(message)) for message in (written, expected)]
            assert names["shown"](arrivals[0]) == names["shown"](arrivals[1])
            if (shown := variable_encoder(type(value))(value)) is not None:
                assert content_of(shown) == content_of(json_value(value).SerializeToString()), text
            outcomes["quick" if own_calls(converter.write, value) < 8 else "general"] += 1
    assert min(outcomes["quick"], outcomes["general"]) > 30


@pytest.mark.parametrize("change", [{"quantity": 0}, {"sku": "A"}])
def test_a_model_that_breaks_its_bounds_is_refused(change: dict[str, object]) -> None:
    wrong = LINES[0].model_copy(update=change)
    for annotation, value in ((Line, wrong), (list[Line], [*LINES, wrong]), (Parcel, Parcel([wrong], 1.0))):
        with pytest.raises(Unstorable, match=r"^the parameter x of ship.* could not read it"):
            converter_for(annotation).argument_writer("the parameter x of ship")(value)


def test_a_result_gets_the_type_that_its_task_def_declares() -> None:
    write = converter_for(list[Line]).task_result_writer("the result", type_definition(list[Any]))
    assert json.loads(VariableValue.FromString(write(LINES)).json_arr) == json.loads(json_text(LINES))
    with pytest.raises(RejectedResult):
        converter_for(int).task_result_writer("the result", TypeDefinition(primitive_type="INT"))("a")


class Refund(BaseModel, serialize_by_alias=True, strict=True):
    paid_on: date = Field(alias="paidOn")
    source: Card
    target: Card


class Box(BaseModel):
    side: int

    @computed_field
    def volume(self) -> int:
        return self.side**3


class Tree(BaseModel):
    branches: list["Tree"]

    @model_validator(mode="after")
    def unchanged(self) -> Self:
        return self


CARD = Card(kind="card")
MODELS = [CARD, ORDER, Refund(paidOn=date(2026, 1, 2), source=CARD, target=CARD), Box(side=2), Tree(branches=[])]


@pytest.mark.parametrize("model", MODELS, ids=lambda model: type(model).__name__)
def test_a_list_of_models_is_converted_as_its_items_are(model: BaseModel) -> None:
    single = converter_for(type(model))
    item = VariableValue.FromString(single.write(model))
    shown = VariableValue.FromString(variable_encoder(type(model))(model) or single.write(model))
    converter = converter_for(list[type(model)])
    for count in range(1, 4):
        array = VariableValue(array={"items": [{"json_obj": item.json_obj}] * count})
        assert converter.read(array) == [single.read(item)] * count
        if not isinstance(model, Tree):  # the general code writes a recursive model
            written = VariableValue.FromString(variable_encoder(list)([model] * count))
            assert written.json_arr == f"[{','.join([shown.json_obj] * count)}]"


@pytest.mark.parametrize("text", ["", '{"kind":"card"},{"kind":"card"}', '{"kind":"cash"}'])
def test_an_item_that_is_not_one_model_is_refused(text: str) -> None:
    with pytest.raises(SerdeException):
        converter_for(list[Card]).read(VariableValue(array={"items": [{"json_obj": text}]}))


@pytest.mark.parametrize("count", [1, 4, 5])
def test_unset_fields_get_the_note_of_the_general_code(count: int) -> None:
    names = ["größe", "b", "a", "d", "c"][:count]
    cls = create_model("Options", **dict.fromkeys(names, (int, 0)))
    converter = converter_for(cls)
    general = Sender(cls, "the value", Boundary.ARGUMENT)
    for is_given in itertools.product((False, True), repeat=count):
        value = cls(**dict.fromkeys(itertools.compress(names, is_given), 0))
        written = VariableValue.FromString(converter.write(value))
        assert converter.read(written).model_fields_set == value.model_fields_set
        expected = general.send(value)
        written.json_obj = expected.json_obj
        assert written.SerializeToString() == expected.SerializeToString()
