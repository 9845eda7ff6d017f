"""The converter: every common type survives a round trip through the contract, or is rejected at registration."""

import dataclasses
import enum
import random
import socket
import threading
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, Generic, Literal, NamedTuple, NotRequired, Optional, TypedDict, TypeVar
from zoneinfo import ZoneInfo

import pytest

from littlehorse._values.converter.type_hints import (
    from_typed_value,
    to_typed_value,
    type_definition,
    value_reader,
    value_writer,
)
from littlehorse.exceptions import SerdeException
from littlehorse.lh_struct import lh_struct_def
from littlehorse.model import VariableValue
from tests.values.random_types import SINGLE, UNIONS, is_same, sample, union

T = TypeVar("T")


def round_trip(annotation: Any, value: Any, read_as: Any = None) -> Any:
    """Returns the input of a task that takes `read_as`, for a value that another task returned as `annotation`."""
    sent = value_writer(annotation, type_definition(annotation))(value)
    return value_reader(read_as or annotation)(VariableValue.FromString(sent.SerializeToString()))


def as_json(text: str, annotation: Any) -> Any:
    """Returns the input of a task for JSON from another program."""
    return from_typed_value(VariableValue(json_obj=text), annotation)


# ---- round trips


@pytest.mark.parametrize("annotation", SINGLE)
def test_each_type_alone_and_in_others(annotation: Any) -> None:
    """09 section 11: alone, as an optional, in containers, in a class."""
    value = SINGLE[annotation](random.Random(1))
    holder = dataclasses.make_dataclass("Holder", [("it", annotation), ("many", list[annotation])])  # type: ignore[valid-type]
    for kind, sent in [
        (annotation, value),
        (Optional[annotation], value),  # noqa: UP045
        (Optional[annotation], None),  # noqa: UP045
        (list[annotation], [value]),  # type: ignore[valid-type]
        (dict[str, annotation], {"key": value}),  # type: ignore[valid-type]
        (holder, holder(value, [value])),
        (list[holder], [holder(value, [])]),  # type: ignore[valid-type]
    ]:
        assert is_same(round_trip(kind, sent), sent), kind


def test_unions_alone_and_in_others() -> None:
    """09 section 11: also of types without a common type of the contract."""
    chance = random.Random(2)
    for _ in range(10 * len(UNIONS)):
        kind, value = union(chance)
        for annotation, sent in [(kind, value), (list[kind], [value]), (kind | None, None)]:
            assert is_same(round_trip(annotation, sent), sent), annotation


@pytest.mark.parametrize("seed", range(10))
def test_nested_types(seed: int) -> None:
    """09 section 11: at every depth."""
    chance = random.Random(seed)
    for _ in range(30):
        kind, value = sample(chance, depth=3)
        assert is_same(round_trip(kind, value), value), (kind, value)


def test_times_keep_their_zone() -> None:
    """09 section 11: an aware time stays aware; a naive one stays naive where JSON carries it."""
    noon = datetime(2026, 7, 1, 12, tzinfo=ZoneInfo("Europe/Berlin"))
    assert round_trip(datetime, noon) == noon
    assert round_trip(datetime, noon).utcoffset() == timedelta(0)

    class Visit(NamedTuple):
        at: datetime

    assert round_trip(Visit, Visit(noon)).at.utcoffset() == timedelta(hours=2)
    naive = datetime(2026, 7, 1, 12)
    assert round_trip(Visit, Visit(naive)) == Visit(naive)
    assert as_json('{"at": "2026-07-01T10:00:00Z"}', TypedDict("Seen", {"at": datetime})) == {"at": noon}


@dataclasses.dataclass
class Tree:
    name: str
    branches: "list[Tree]" = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Page(Generic[T]):
    items: list[T]


@dataclasses.dataclass
class Days(Page[date]):
    total: int = dataclasses.field(init=False)

    def __post_init__(self) -> None:
        self.total = len(self.items)


def test_classes_that_contain_themselves_or_have_parameters() -> None:
    tree = Tree("a", [Tree("b"), Tree("c", [Tree("d")])])
    assert round_trip(Tree, tree) == tree
    days = [date(2026, 1, 2)]
    assert round_trip(Page[date], Page(days)) == Page(days)
    assert round_trip(Days, Days(days)) == Days(days)


def test_structs_inside_json() -> None:
    """09/PY-16: by attribute name, and back as instances."""

    @lh_struct_def("car")
    class Car:
        model_name: str
        seats: int = 4

    holder = dataclasses.make_dataclass("Holder", [("car", Car)])
    sent = to_typed_value(holder(Car(model_name="T")), type_definition(holder))
    assert sent.json_obj == '{"car": {"model_name": "T", "seats": 4}}'
    car = from_typed_value(sent, holder).car
    assert (type(car), car.model_name, car.seats) == (Car, "T", 4)


# ---- other versions, other programs


@dataclasses.dataclass
class Customer:
    name: str
    fax: str


@dataclasses.dataclass
class CustomerLater:
    name: str
    email: str = "unknown"


class Place(NamedTuple):
    x: int
    y: int


class PlaceLater(NamedTuple):
    x: int
    y: int
    z: int = 0


def test_added_and_removed_fields() -> None:
    """09 section 11: unknown fields are ignored and missing ones get their defaults, so that runs survive a deploy."""
    assert round_trip(Customer, Customer("ann", "1"), read_as=CustomerLater) == CustomerLater("ann")
    assert round_trip(Place, Place(1, 2), read_as=PlaceLater) == PlaceLater(1, 2)
    assert round_trip(PlaceLater, PlaceLater(1, 2, 3), read_as=Place) == Place(1, 2)
    with pytest.raises(SerdeException, match="Customer needs fax, which the data does not have"):
        round_trip(CustomerLater, CustomerLater("ann"), read_as=Customer)


def test_errors_say_where_and_are_short() -> None:
    """09 section 11: the path within the data, and the beginning of the wrong value."""
    kind = dataclasses.make_dataclass("Order", [("prices", list[Decimal])])
    with pytest.raises(SerdeException, match=r"a value of Order: prices.1: 'xx+") as error:
        as_json('{"prices": [1.10, "' + "x" * 100_000 + '"]}', kind)
    assert len(str(error.value)) < 400
    assert as_json('{"prices": [1.1]}', kind) == kind([Decimal("1.1")])


# ---- unions


@dataclasses.dataclass
class Cat:
    name: str
    kind: Literal["cat"] = "cat"


@dataclasses.dataclass
class Dog:
    name: str
    kind: Literal["dog"] = "dog"


@dataclasses.dataclass
class Fish:
    name: str
    is_fresh: bool = True


def test_unions_of_classes() -> None:
    """09 section 11: distinguished by their fields, or by a field that names the class."""
    for pet in (Cat("a"), Dog("b"), Fish("c")):
        assert round_trip(Cat | Dog | Fish, pet) == pet
    assert as_json('{"name": "x", "kind": "dog", "age": 3}', Cat | Dog | Fish) == Dog("x")


@dataclasses.dataclass
class Sum:
    parts: "list[Sum | Product | int]"
    kind: Literal["sum"] = "sum"


@dataclasses.dataclass
class Product:
    parts: "list[Sum | Product | int]"
    kind: Literal["product"] = "product"


def test_unions_of_classes_that_contain_them() -> None:
    """09 section 11: regardless of the order of their fields."""
    term = Sum([1, Product([2, Sum([])])])
    assert round_trip(Sum, term) == term
    assert round_trip(Product | Sum, term) == term
    twin = dataclasses.make_dataclass("Twin", ["name", "fax"])
    twins = dataclasses.make_dataclass("Twins", [("pet", Customer | twin)])
    with pytest.raises(ValueError, match=r"Field 'outer\.pet': this union is not supported"):
        type_definition(dataclasses.make_dataclass("Holder", [("outer", twins)]))


class Word(enum.StrEnum):
    YES = "yes"


@pytest.mark.parametrize(
    "annotation",
    [
        str | date,
        str | bytes,
        Customer | dict[str, Any],
        list[int] | set[int],
        Place | list[int],
        Customer | dataclasses.make_dataclass("Twin", [("name", str), ("fax", str)]),
        enum.Enum("Plain", {"A": "a"}) | str,
    ],
)
def test_ambiguous_unions(annotation: Any) -> None:
    """09 section 11: rejected at registration, because a value would come back as another type."""
    with pytest.raises(ValueError, match="not supported: values of two of its types can look the same"):
        type_definition(annotation)
    assert round_trip(Word | str, "yes") is Word.YES  # equal values are harmless


# ---- rejected at registration


class Plain:
    pass


@dataclasses.dataclass
class Deep:
    good: int
    bad: dict[str, list[Plain]]


@dataclasses.dataclass
class Hidden:
    it: "OnlyForTypeCheckers"  # type: ignore[name-defined]  # noqa: F821


@dataclasses.dataclass
class Extra:
    kept: int
    passed_on: dataclasses.InitVar[int]


@pytest.mark.parametrize(
    ("annotation", "message"),
    [
        (socket.socket, "Type <class 'socket.socket'> not supported"),
        (Deep, "Field 'bad': Type .*Plain.* not supported"),
        (list[tuple[int, Deep]], "Field 'bad': Type"),
        (dataclasses.make_dataclass("Outer", [("deep", Deep)]), "Field 'deep.bad': Type"),
        (Hidden, "annotations cannot be read at run time .*'OnlyForTypeCheckers' is not defined"),
        (Extra, r"its constructor needs \['passed_on'\], which is not a field"),
        (dict[tuple[int, int], int], "keys of this type are not supported"),
        (dataclasses.make_dataclass("Keys", [("by", dict[Customer, int])]), "Field 'by': keys of this type"),
    ],
)
def test_types_that_cannot_be_carried(annotation: Any, message: str) -> None:
    """09 section 11: the error names the field, before any task has run."""
    with pytest.raises(ValueError, match=message):
        type_definition(annotation)


def test_values_without_an_encoding() -> None:
    """09/PY-34: a value annotated as `Any` can still be anything; the error quotes its beginning."""
    with pytest.raises(SerdeException, match="Error when serializing value: ") as error:
        to_typed_value({"x" * 100_000: threading.Lock()}, type_definition(dict[str, Any]))
    assert len(error.value.message) < 400


# ---- typed dicts and pydantic


class Options(TypedDict):
    since: date
    until: NotRequired[date]


def test_typed_dicts() -> None:
    """09 section 11: their values have types too; additional keys stay."""
    assert round_trip(Options, {"since": date(2026, 1, 2)}) == {"since": date(2026, 1, 2)}
    assert as_json('{"since": "2026-01-02", "more": 1}', Options) == {"since": date(2026, 1, 2), "more": 1}


def test_pydantic_models() -> None:
    """09 section 11: pydantic reads and writes them, alone and inside other types."""
    pydantic = pytest.importorskip("pydantic")

    class Item(pydantic.BaseModel):  # type: ignore[misc, name-defined]
        model_config = pydantic.ConfigDict(strict=True)
        price: Decimal
        at: datetime | None = None
        short: str = pydantic.Field(default="", alias="longName")

    class Basket(pydantic.BaseModel):  # type: ignore[misc, name-defined]
        items: dict[int, Item]
        note: str | date = ""  # pydantic distinguishes them

    class Prices(pydantic.RootModel[list[Decimal]]):  # type: ignore[misc, name-defined]
        pass

    item = Item(price=Decimal("1.10"), at=datetime(2026, 1, 2, tzinfo=UTC), longName="x")
    holder = dataclasses.make_dataclass("Holder", [("item", Item), ("other", Item | Customer | None)])
    for kind, value in [
        (Item, item),
        (list[Item], [item]),
        (Basket, Basket(items={1: item})),
        (holder, holder(item, item)),
        (holder, holder(item, Customer("a", "b"))),
        (Prices, Prices([Decimal(1)])),
    ]:
        assert round_trip(kind, value) == value
    assert as_json('{"price": "2", "longName": "y", "dropped": 1}', Item).short == "y"
    with pytest.raises(SerdeException, match=r"not a valid .*Item"):
        as_json('{"price": "much"}', Item)


@pytest.mark.parametrize(
    ("annotation", "message"),
    [
        (socket.socket, "Field 'it': this type is not supported: pydantic cannot write it as JSON"),
        (bytes, "Field 'it': bytes are not supported in this model"),
        ("SecretStr", "Field 'it': secrets are not supported"),
    ],
)
def test_pydantic_models_that_cannot_come_back(annotation: Any, message: str) -> None:
    """09 section 11: also rejected with the name of the field."""
    pydantic = pytest.importorskip("pydantic")
    if isinstance(annotation, str):
        annotation = list[getattr(pydantic, annotation)]
    config = pydantic.ConfigDict(arbitrary_types_allowed=True)
    model = pydantic.create_model("Model", __config__=config, it=(annotation, ...))
    with pytest.raises(ValueError, match=message):
        type_definition(model)
