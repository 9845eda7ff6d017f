"""A value is validated where it enters, and arrives at every later step as it was sent (03/E-7600)."""

import enum
import json
import random
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any

import attrs
import pytest
from pydantic import (
    AfterValidator,
    BaseModel,
    Field,
    PrivateAttr,
    ValidationError,
    field_serializer,
    field_validator,
    model_validator,
)

from littlehorse._text.class_names import class_name
from littlehorse._values.boundaries import Boundary
from littlehorse._values.compiled import converter_for
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.notes.annotations import declared_type
from littlehorse._values.notes.format import as_sent_line, notes_of, with_line, with_notes
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.sending import Sender
from littlehorse.client import RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import task, workflow
from littlehorse.exceptions import SerdeException
from littlehorse.model import ListTaskRunsRequest, RunWfRequest, VariableValue
from tests.durable.values.modules import SECONDS, module_of, result_of, serving

pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")

SEEDS = 60
HEAD = """
import enum
from dataclasses import dataclass
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Annotated
from pydantic import *

RELEASE = {"step": 1, "most": 90}
CALLS = []

class Size(enum.Enum):
    SMALL = "small"

def counted(number):
    CALLS.append(number)
    if number > RELEASE["most"]:
        raise ValueError("too much")
    return number + RELEASE["step"]
"""
# The annotation of a field, and a function that draws its JSON.
LEAVES = {
    "int": lambda draw: draw.randrange(100),
    "Annotated[int, AfterValidator(counted)]": lambda draw: draw.randrange(100),
    "list[Annotated[int, BeforeValidator(counted)]]": lambda draw: [draw.randrange(95)],
    "Annotated[int, WrapValidator(lambda it, read: counted(read(it)))]": lambda draw: draw.randrange(100),
    "Annotated[int, Field(lt=95)]": lambda draw: draw.randrange(100),
    "Decimal": lambda draw: "1.10",
    "Size": lambda draw: "small",
    "PurePosixPath": lambda draw: "a/b",
    "tuple[int, str]": lambda draw: [1, "a"],
}
DEFAULTS = {"int": " = 7", "Decimal": " = Decimal('0.50')", "Annotated[int, AfterValidator(counted)]": " = 99"}
MEMBERS = (
    "@field_validator('own')\n    @classmethod\n    def check(cls, it): return counted(it)",
    "@model_validator(mode='after')\n    def price(self):\n        self.own = counted(self.own)\n        return self",
    "def model_post_init(self, context): self.own = counted(self.own)",
    "_fee: int = 0\n    def model_post_init(self, context): self._fee = counted(self.own)",
    "@computed_field\n    @property\n    def double(self) -> int: return 2 * self.own",
    "model_config = ConfigDict(use_enum_values=True)",
)


def draw_models(draw: random.Random, has_validators: bool = True) -> tuple[str, dict[str, Any]]:
    """Returns the source of three nested models, of which `M2` is the outermost, and data that may be valid."""
    source, data = HEAD, {}
    leaves, members = ([it for it in table if has_validators or "counted" not in it] for table in (LEAVES, MEMBERS))
    for number in range(3):
        inner, data = data, {"own": draw.randrange(95)}
        source += f"\nclass M{number}(BaseModel):\n    own: int\n"
        if number:
            name = f"M{number - 1}"
            shapes = [(name, inner), (f"list[{name}]", [inner, inner]), (f"dict[str, {name} | None]", {"a": inner})]
            annotation, data["inner"] = draw.choice(shapes)
            source += f"    inner: {annotation}\n"
        for index, annotation in enumerate(draw.sample(leaves, 3)):
            is_optional = draw.random() < 0.5
            default = draw.choice((" | None = None", DEFAULTS.get(annotation, " | None = None"))) if is_optional else ""
            source += f"    f{index}: {annotation}{default}\n"
            if not is_optional or draw.random() < 0.5:
                data[f"f{index}"] = LEAVES[annotation](draw)
        source += f"    {draw.choice(members)}\n"
    return source, data


def copies_between_steps(value: object, annotation: object) -> Iterator[Any]:
    """Yields what a task, a child, a workflow and a client get."""
    converter = converter_for(annotation)
    argument = VariableValue.FromString(converter.step_argument_writer("it")(value))
    yield from (converter.read(argument), converter.read_input(argument))
    result = converter.task_result_writer("it", declared_type(annotation))(value)
    yield converter.read_in_workflow(VariableValue.FromString(result))
    yield converter.read_in_client(VariableValue.FromString(converter.run_result_writer("it")(value)))


def test_generated_models_are_validated_once(tmp_path: Path) -> None:
    """An entrance accepts exactly what Pydantic accepts. Later steps get equal objects, although the rules change."""
    accepted = 0
    for seed in range(SEEDS):
        source, data = draw_models(random.Random(seed))
        module = module_of(source, tmp_path)
        # The server names the fields whose defaults it has filled in.
        entering = with_notes(VariableValue(json_obj=json.dumps(data)), b'u{"parts":{"inner":{"unset":[]}}}')
        read = converter_for(module.M2).read_input
        try:
            expected = module.M2.model_validate_json(json.dumps(data))
        except ValidationError:
            with pytest.raises(ValueMismatch, match="not a valid M2"):
                read(entering)
            continue
        accepted += 1
        assert read(entering) == expected, seed
        module.RELEASE.update(step=7, most=-1)
        module.CALLS.clear()
        for value, annotation in ((expected, module.M2), ([expected, expected], list[module.M2])):
            for copy in copies_between_steps(value, annotation):
                assert copy == value, seed
                first = copy[0] if isinstance(copy, list) else copy
                assert first.model_dump(exclude_unset=True) == expected.model_dump(exclude_unset=True), seed
        assert module.CALLS == [], seed
    assert min(accepted, SEEDS - accepted) >= 10, "both outcomes occur"


RATE = {"percent": 1}


class Offer(BaseModel):
    euros: int
    fee: int = 0

    @model_validator(mode="after")
    def price(self) -> "Offer":
        if self.euros < 0:
            raise ValueError("a loan is positive")
        self.fee = self.euros * RATE["percent"] // 100
        return self


@dataclass
class PlainOffer:
    euros: int
    fee: int = field(init=False)

    def __post_init__(self) -> None:
        self.fee = self.euros * RATE["percent"] // 100


@attrs.define
class AttrsOffer:
    fee: int = attrs.field(converter=lambda euros: euros * RATE["percent"] // 100)


class Folder(BaseModel):
    offer: PlainOffer


@pytest.mark.parametrize(
    "create",
    [
        lambda: Offer(euros=100_000),
        lambda: PlainOffer(100_000),
        lambda: AttrsOffer(100_000),
        lambda: Folder(offer=PlainOffer(100_000)),
    ],
)
def test_a_computed_fee_survives_the_next_release(create: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    value = create()
    converter = converter_for(type(value))
    sent = VariableValue.FromString(converter.step_argument_writer("it")(value))
    monkeypatch.setitem(RATE, "percent", 2)
    assert converter.read(sent) == value != create()


def test_a_checkpoint_names_a_class_that_has_no_validator_yet() -> None:
    assert class_name(Bank).encode() in notes_of(Sender(Bank, "it", Boundary.CHECKPOINT).send(Bank("North", [])))


def test_a_dict_that_becomes_a_model_is_validated() -> None:
    converter = converter_for(Offer)
    assert converter.read(VariableValue.FromString(converter.step_argument_writer("it")({"euros": 500}))).fee == 5
    with pytest.raises(Unstorable, match="a loan is positive"):
        converter.step_argument_writer("it")({"euros": -1})


class Basket(BaseModel):
    tags: list[Annotated[str, AfterValidator(str.lower)]]
    price: Annotated[Decimal, AfterValidator(lambda it: round(it, 2))]
    extra: dict[str, Any]


def test_no_note_undoes_the_validators_of_a_dict_that_becomes_a_model() -> None:
    converter, given = converter_for(Basket), {"tags": ["A"], "price": Decimal("9.999"), "extra": {"fee": Decimal(1)}}
    for write in (converter.write, converter.step_argument_writer("it")):
        assert repr(converter.read(VariableValue.FromString(write(given)))) == repr(Basket.model_validate(given))


def test_another_class_validates_for_itself() -> None:
    """Another application declares its own copy of a model."""

    class Theirs(BaseModel):
        euros: int = Field(le=10)

        @field_validator("euros")
        @classmethod
        def unchanged(cls, euros: int) -> int:
            return euros

    sent = VariableValue.FromString(converter_for(Offer).step_argument_writer("it")(Offer(euros=500)))
    with pytest.raises(SerdeException, match="less than or equal to 10"):
        converter_for(Theirs).read(sent)


class Guarded(BaseModel):
    _lock: Any = PrivateAttr()

    def model_post_init(self, context: object) -> None:
        self._lock = threading.Lock()


class Listed(BaseModel):
    names: list[str]

    @field_validator("names", mode="before")
    @classmethod
    def split(cls, names: str) -> list[str]:
        return names.split(",")

    @field_serializer("names")
    def join(self, names: list[str]) -> str:
        return ",".join(names)


def test_what_only_the_class_can_restore_still_arrives() -> None:
    assert all(not copy._lock.locked() for copy in copies_between_steps(Guarded(), Guarded))
    assert all(copy.names == ["a", "b"] for copy in copies_between_steps(Listed(names="a,b"), Listed))


def test_a_field_that_a_release_has_added_gets_its_default() -> None:
    line = as_sent_line([class_name(Offer)])
    assert line in notes_of(VariableValue.FromString(converter_for(Offer).step_argument_writer("it")(Offer(euros=1))))
    assert converter_for(Offer).read(with_line(VariableValue(json_obj='{"euros":500}'), line)).fee == 0


class Reason(enum.StrEnum):
    STOLEN = "stolen"


@dataclass
class Bank:
    name: str
    reasons: list[Reason]


class Declined(Exception):
    def __init__(self, reason: Any, *, bank: Any) -> None:
        super().__init__(reason.value)
        self.reason, self.bank = reason, bank


@task
def charge(offer: Offer) -> None:
    raise Declined(Reason.STOLEN, bank=Bank("North", [Reason.STOLEN]))


@task
def report(error: Declined) -> str:
    return f"{error.reason!r} {error.bank!r}"


@workflow
async def lend(offer: Offer) -> str:
    try:
        await charge(offer)
    except Declined as error:
        return await report(error)
    return "charged"


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_an_exception_keeps_its_attributes_as_an_argument() -> None:
    """03/E-2216: the workflow never names their classes."""
    assert await result_of(lend, Offer(euros=5)) == f"{Reason.STOLEN!r} {Bank('North', [Reason.STOLEN])!r}"


@task(retries=0)
def wire() -> None:
    try:
        raise KeyError("iban") from TimeoutError("slow")
    except KeyError as error:
        raise ValueError("no account") from error


@task(reveals=True)
def causes_of(error: Exception) -> str:
    assert error.__cause__ is not None
    return f"{error!r} {error.__cause__!r} {error.__cause__.__cause__!r}"


@workflow(masked="pin")
async def trace(pin: str) -> list[str]:
    try:
        await wire()
    except ValueError as error:
        first = await causes_of(error)
    own = RuntimeError("refused")
    own.__cause__ = ValueError(pin)
    own.__cause__.__cause__ = own
    return [first, await causes_of(own)]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_an_exception_keeps_its_causes_as_an_argument() -> None:
    """03/E-2216: a masked value in a cause masks the argument."""
    async with serving(trace) as client:
        run = await client.start(trace, "pin-4711")
        assert await run.result(timeout=SECONDS) == [
            "ValueError('no account') KeyError('iban') TimeoutError('slow')",
            "RuntimeError('refused') ValueError('pin-4711') None",
        ]
    with LHConfig() as config:
        tasks = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id={"id": run.id})).results
    inputs = [it.SerializeToString() for task_run in tasks for it in task_run.input_variables]
    assert [b"TimeoutError" in it or b"pin-4711" in it for it in inputs].count(True) == 1


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_client_cannot_claim_that_its_input_is_validated() -> None:
    forged = with_line(VariableValue(json_obj='{"euros":-1,"fee":0}'), as_sent_line([class_name(Offer)]))
    async with serving(lend) as client:
        request = RunWfRequest(wf_spec_name="lend", id="forged", variables={"offer": forged})
        with LHConfig() as config:
            config.stub().RunWf(request)
        with pytest.raises(RunFailed, match="a loan is positive"):
            await client.run("forged").result(timeout=SECONDS)
