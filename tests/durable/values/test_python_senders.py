"""The code gets what Pydantic returns for the objects that a Python caller has given (03/E-7600, E-8050)."""

import copy
import json
import random
import sys
from collections.abc import Iterator
from dataclasses import InitVar, dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any

import pytest
from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    EmailStr,
    Field,
    TypeAdapter,
    ValidationError,
    field_validator,
)
from pydantic_core import core_schema

from littlehorse._values.compiled import converter_for
from littlehorse._values.passing.contents import as_sent
from littlehorse._values.passing.entrances import read_entering_content
from littlehorse._values.passing.losses import Unstorable
from littlehorse.client import Client, InvalidRequest, RunFailed
from littlehorse.client.starts.workflow_call import checked_input
from littlehorse.durable import receive, task, workflow
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.values.modules import SECONDS, module_of
from tests.durable.values.test_annotated_validators import Cents, entered
from tests.durable.values.test_validated_once import draw_models

SEEDS = 30
TYPED, NORMAL = "Ann@EXAMPLE.com", "Ann@example.com"


class Prefixed(str):
    """A class like `PhoneNumber`, whose values are plain texts. A second validation would show."""

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: object) -> Any:
        return core_schema.no_info_after_validator_function(lambda it: "+49" + it, core_schema.str_schema())


@dataclass
class Contact:
    email: EmailStr
    phones: list[Prefixed]


@dataclass
class Invited:
    email: EmailStr
    token: InitVar[str]


class Account(BaseModel):
    phone: Prefixed


def as_event(value: object, annotation: object) -> Any:
    return read_entering_content(as_sent(value), annotation, "It")


def between_steps(value: object, annotation: object) -> Any:
    converter = converter_for(annotation)
    return converter.read(VariableValue.FromString(converter.step_argument_writer("it")(value)))


@pytest.mark.parametrize(
    ("annotation", "given"),
    [
        (EmailStr, TYPED),
        (EmailStr | None, TYPED),
        (Prefixed, "30"),
        (Prefixed, Prefixed("30")),
        (list[Prefixed], ["30", "40"]),
        (set[EmailStr], {TYPED}),
        (dict[EmailStr, Prefixed], {TYPED: "30"}),
        (tuple[Prefixed, Any], ("30", Decimal(1))),
        (Annotated[Prefixed, AfterValidator(lambda it: it + "!")], "30"),
        (Contact, {"email": TYPED, "phones": ["30"]}),
        (Account, {"phone": "30"}),
        (Account, Account.model_validate({"phone": "30"})),
    ],
)
def test_a_class_with_its_own_schema_validates_once(annotation: Any, given: object) -> None:
    expected = TypeAdapter(annotation).validate_python(given)
    assert entered(given, annotation) == as_event(given, annotation) == expected
    assert between_steps(expected, annotation) == expected


@pytest.mark.parametrize("send", [entered, as_event])
def test_such_a_class_validates_the_field_of_a_dataclass(send: Any) -> None:
    phones: Any = ["30"]
    assert vars(send(Contact(TYPED, phones), Contact)) == {"email": NORMAL, "phones": ["+4930"]}
    assert send(Invited(TYPED, "x"), Invited).email == NORMAL
    with pytest.raises((Unstorable, SerdeException), match="not a valid email"):
        send(Contact("nobody", []), Contact)


def with_instances(data: Any, validated: Any, draw: random.Random) -> Any:
    """Returns the data of a model, in which some inner models are the finished ones of `validated`."""
    if isinstance(validated, BaseModel):
        if "inner" not in data:
            return data
        return data | {"inner": with_instances_below(data["inner"], vars(validated)["inner"], draw)}
    if isinstance(data, list):
        return [with_instances_below(*pair, draw) for pair in zip(data, validated, strict=True)]
    return {key: with_instances_below(it, validated[key], draw) for key, it in data.items()}


def with_instances_below(data: Any, validated: Any, draw: random.Random) -> Any:
    is_finished = isinstance(validated, BaseModel) and draw.random() < 0.6
    return validated if is_finished else with_instances(data, validated, draw)


def test_generated_dicts_keep_their_finished_models(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    compared = 0
    for seed in range(SEEDS):
        draw = random.Random(seed)
        source, data = draw_models(draw)
        module = module_of(source, tmp_path)
        monkeypatch.setitem(sys.modules, module.__name__, module)
        module.RELEASE["most"] = 1000
        try:
            given = with_instances(data, module.M2.model_validate_json(json.dumps(data)), draw)
        except ValidationError:
            continue
        # Pydantic runs the `after` validators of a model again, on the very instance.
        expected, compared = module.M2.model_validate(copy.deepcopy(given)), compared + 1
        for send in (entered, as_event, between_steps):
            assert repr(send(given, module.M2)) == repr(expected), (seed, send)
            assert repr(send([given], list[module.M2])) == repr([expected]), (seed, send)  # type: ignore[name-defined]
    assert compared >= SEEDS // 2


class Fee(BaseModel):
    amount: Cents


class Bill(BaseModel):
    fee: Fee | None = Field(alias="Fee")
    tip: Cents
    total: int = 0

    def model_post_init(self, context: object) -> None:
        self.total = self.tip + (self.fee.amount if self.fee else 0)


@dataclass
class Receipt:
    fee: Fee | Account
    total: int = 0

    def __post_init__(self) -> None:
        self.total = getattr(self.fee, "amount", 0)


@pytest.mark.parametrize("send", [entered, as_event, between_steps])
def test_the_code_of_a_record_sees_the_finished_model_in_its_dict(send: Any) -> None:
    assert send({"Fee": Fee(amount=2), "tip": 1}, Bill).total == 300
    assert send({"fee": Fee(amount=2)}, Receipt).total == 200


@dataclass
class Line:
    cents: Cents
    label: str

    def __post_init__(self) -> None:
        self.label = f"No. {self.label}"


@pytest.mark.parametrize("send", [entered, as_event])
def test_post_init_does_not_change_an_instance_again(send: Any) -> None:
    assert vars(send(Line(2, "7"), Line)) == {"cents": 200, "label": "No. 7"}
    assert vars(send([Line(2, "7")], list[Line])[0]) == {"cents": 200, "label": "No. 7"}


def first_of_month(day: date) -> date:
    return day.replace(day=1)


Month = Annotated[date, BeforeValidator(first_of_month)]
DAY = date(2027, 3, 9)


@pytest.mark.parametrize(
    ("annotation", "given"),
    [
        (Month, DAY),
        (list[Month], [DAY]),
        (dict[str, Month | None], {"a": DAY, "b": None}),
        (Annotated[date | int, BeforeValidator(first_of_month)], DAY),
        (Annotated[Decimal, BeforeValidator(lambda it: it * 2)], Decimal("1.5")),
        (Annotated[datetime, BeforeValidator(lambda it: it.replace(hour=0))], datetime(2027, 1, 1, 9, tzinfo=UTC)),
        (Annotated[Fee, BeforeValidator(lambda it: it)], Fee(amount=2)),
    ],
    ids=lambda it: type(it).__name__,
)
def test_a_validator_before_the_conversion_gets_the_callers_object(annotation: Any, given: object) -> None:
    assert entered(given, annotation) == TypeAdapter(annotation).validate_python(given)


@task
async def describe(email: EmailStr, phone: Prefixed, month: Month, bill: Bill, line: Line) -> str:
    return f"{email} {phone} {month} {bill.total} {line.cents} {line.label}"


@task
async def total_of(bill: Bill) -> int:
    return bill.total


@workflow
async def enrol(email: EmailStr, phone: Prefixed, month: Month, bill: Bill, line: Line) -> list[object]:
    inner: Any = {"Fee": bill.fee, "tip": 1}
    later = await receive("bill", Bill)
    return [await describe(email, phone, month, bill, line), await total_of(inner), later.total]


BILL = {"Fee": Fee(amount=2), "tip": 1}
ARGUMENTS: Any = {"email": TYPED, "phone": "30", "month": DAY, "bill": BILL, "line": Line(2, "7")}
DESCRIBED = f"{NORMAL} +4930 2027-03-01 300 200 No. 7"


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with served(lh_server, enrol) as opened:
        yield opened


def test_starts_jobs_events_and_steps_agree(client: Client) -> None:
    for run in (client.start(enrol, **ARGUMENTS), client.start("enrol", inputs=ARGUMENTS)):
        run.send_event("bill", BILL)
        assert run.result(timeout=SECONDS) == [DESCRIBED, 300, 300]
    assert client.run_task(describe, **ARGUMENTS).result(timeout=SECONDS) == DESCRIBED


class Capped(BaseModel):
    amount: Annotated[int, Field(le=10), AfterValidator(lambda it: it * 100)]
    code: str = Field("", max_length=2)
    count: int = Field(0, le=10)

    @field_validator("code")
    @classmethod
    def prefixed(cls, code: str) -> str:
        return f"No. {code}"


@task(retries=0)
async def capped(count: int) -> Capped:
    return Capped(amount=2, code="7").model_copy(update={"count": count})


@workflow
async def forwarded(fee: Capped) -> str:
    return f"{fee.amount} {fee.code}"


@workflow
async def charge(count: int) -> str:
    return await forwarded(await capped(count))


def test_a_bound_before_a_validator_applies_only_to_the_input(lh_server: Server) -> None:
    given: Any = {"amount": 11}
    with served(lh_server, charge) as client:
        assert client.start(charge, 1).result(timeout=SECONDS) == "200 No. 7"
        with pytest.raises(RunFailed, match=r"result\.count: it must be at most 10"):
            client.start(charge, 11).result(timeout=SECONDS)
        with pytest.raises(InvalidRequest, match=r"fee\.amount: it must be at most 10"):
            client.start("forwarded", inputs={"fee": given})
        with pytest.raises(InvalidRequest, match="send the input as a dict"):
            client.start(forwarded, Capped(amount=2))


def test_a_text_for_a_list_names_the_remedy() -> None:
    split = BeforeValidator(lambda it: it.split(","))
    with pytest.raises(InvalidRequest, match=r"tags cannot be sent: it is a str, but .* add `\| str`"):
        checked_input("a,b", Annotated[list[str], split], "tags")
    assert entered("a,b", Annotated[list[str] | str, split]) == ["a", "b"]


@pytest.mark.anyio
async def test_a_direct_call_agrees() -> None:
    assert await describe(**ARGUMENTS) == DESCRIBED
