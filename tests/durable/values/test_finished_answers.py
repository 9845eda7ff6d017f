"""A form does not validate a finished record again, but every value that a person enters (06/E-8051)."""

import json
import random
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Literal, Self

import pytest
from pydantic import AfterValidator, BaseModel, SecretStr, ValidationError, ValidationInfo, model_validator

from littlehorse.client import Client, InvalidRequest
from littlehorse.durable import DirectRun, ask, ask_signed, workflow
from littlehorse.durable.values.finished_prefills import read_prefilled, unstable_parts
from littlehorse.exceptions import SerdeException
from littlehorse.testing import Server, World
from tests.durable.background_workers import served
from tests.durable.values.modules import SECONDS, module_of
from tests.durable.values.test_annotated_validators import Cents
from tests.durable.values.test_validated_once import draw_models
from tests.support.driver import eventually

SEEDS = 20


class Fee(BaseModel):
    amount: Cents = 7
    tip: Cents = 0
    note: str = ""
    total: int = 0

    @model_validator(mode="after")
    def add(self) -> Self:
        if self.amount + self.tip > 50_000:
            raise ValueError("too much")
        vars(self)["total"] = self.amount + self.tip
        return self


def answered(prefill: Any, answer: dict[str, Any], form: type | None = None) -> Any:
    form = form or type(prefill)
    return read_prefilled(answer, form, unstable_parts(form, prefill), "It")


def test_generated_models_keep_their_untouched_fields(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A changed field gets what Pydantic makes of it in the data from which the prefill was built."""
    compared = 0
    for seed in range(SEEDS):
        source, data = draw_models(random.Random(seed))
        module = module_of(source, tmp_path)
        monkeypatch.setitem(sys.modules, module.__name__, module)
        module.RELEASE["most"] = 1000
        try:
            prefill = module.M2.model_validate_json(json.dumps(data))
        except ValidationError:
            continue
        shown, compared = prefill.model_dump(mode="json", round_trip=True), compared + 1
        assert repr(answered(prefill, shown)) == repr(prefill), seed
        expected = module.M2.model_validate_json(json.dumps(data | {"own": 500}))
        assert repr(answered(prefill, shown | {"own": 500})) == repr(expected), seed
    assert compared >= SEEDS // 2


def test_the_validators_of_the_model_see_the_kept_and_the_new_values() -> None:
    fee = Fee(amount=2)
    assert answered(fee, fee.model_dump() | {"tip": 3}).total == 500
    with pytest.raises(SerdeException, match=r"It is not a valid Fee: .*too much"):
        answered(fee, fee.model_dump() | {"tip": 499})


def after_start(end: int, info: ValidationInfo) -> int:
    if end < info.data["start"]:
        raise ValueError("before the start")
    return end


class Period(BaseModel):
    amount: Cents
    start: int
    end: Annotated[int, AfterValidator(after_start)]
    pin: Annotated[SecretStr, AfterValidator(lambda it: SecretStr(it.get_secret_value() + "!"))]


def test_an_untouched_field_is_still_checked_and_a_secret_is_never_kept() -> None:
    period = Period(amount=2, start=1, end=2, pin=SecretStr("1"))
    answer = {"amount": 200, "start": 1, "end": 2, "pin": "1!"}
    assert answered(period, answer).pin.get_secret_value() == "1!!"
    with pytest.raises(SerdeException, match="before the start"):
        answered(period, answer | {"start": 3})


@dataclass
class Item:
    cents: Cents
    label: str

    def __post_init__(self) -> None:
        self.label = f"No. {self.label}"


@dataclass
class Cart:
    items: list[Item]
    fee: Fee


def test_dataclasses_keep_their_fields_in_moved_and_changed_items() -> None:
    cart = Cart([Item(100, "a"), Item(200, "b"), Item(300, "c")], Fee(amount=2))
    items = [{"cents": 300, "label": "No. c"}, {"cents": 5, "label": "No. b"}]
    answer = answered(cart, {"items": items, "fee": cart.fee.model_dump()})
    assert [vars(it) for it in answer.items] == [items[0], {"cents": 500, "label": "No. b"}]
    assert answer.fee.amount == 200


class Card(BaseModel):
    kind: Literal["card"]
    amount: Cents


class Cash(BaseModel):
    kind: Literal["cash"]
    amount: Cents


class Payment(BaseModel):
    way: Card | Cash
    tip: Cents


def test_only_the_instances_in_a_dict_are_finished() -> None:
    prefill = {"way": Card(kind="card", amount=2), "tip": 1}
    for kind, amount in (("card", 200), ("cash", 20_000)):
        answer = answered(prefill, {"way": {"kind": kind, "amount": 200}, "tip": 1}, Payment)
        assert (answer.way.kind, answer.way.amount, answer.tip) == (kind, amount, 100)


@workflow
async def review(euros: int = 0, is_signed: bool = False) -> list[int]:
    fee = Fee(amount=euros) if euros else None
    if is_signed:
        answer = (await ask_signed(Fee, group="clerks", prefill=fee)).answer
    else:
        answer = await ask(Fee, group="clerks", prefill=fee)
    return [answer.amount, answer.tip, answer.total]


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with served(lh_server, review) as opened:
        yield opened


def open_task(client: Client) -> Any:
    return eventually(lambda: list(client.user_tasks(group="clerks")) or None, "the form is open")[0]


@pytest.mark.parametrize("is_signed", [False, True])
def test_a_run_keeps_the_prefill_also_after_a_refused_answer(client: Client, is_signed: bool) -> None:
    run = client.start(review, 2, is_signed)
    first = open_task(client)
    first.complete("ann", {"tip": 499})
    again = open_task(client)
    assert "too much" in again.notes
    again.complete("ann", {"tip": 3})
    assert run.result(timeout=SECONDS) == [200, 300, 500]


def test_a_client_refuses_an_instance_that_would_change(client: Client) -> None:
    run = client.start(review)
    form = open_task(client)
    for send in (form.save, form.complete):
        with pytest.raises(InvalidRequest, match=r"would change amount, total of this Fee a second time. Pass a dict"):
            send("ann", Fee(amount=2))
    form.complete("ann", Fee(note="the default passes no validator"))
    assert run.result(timeout=SECONDS) == [7, 0, 7]


class Tip(BaseModel):
    amount: Cents = 0
    tip: Cents = 0


@workflow
async def tipped(prefill: Tip | None) -> list[int]:
    answer = await ask(Tip, group="clerks", prefill=prefill)
    return [answer.amount, answer.tip]


CASES = [(None, Tip(tip=3), [0, 300]), (Tip(amount=2), Tip(), [200, 0]), (Tip(amount=2), Tip(tip=3), [200, 300])]


@pytest.mark.parametrize(("prefill", "answer", "expected"), CASES)
def test_a_world_keeps_its_instances(prefill: Tip | None, answer: Tip, expected: list[int]) -> None:
    with World() as world:
        run = world.start(tipped, prefill)
        run.answer(answer)
        assert run.result() == expected


@pytest.mark.anyio
@pytest.mark.parametrize(("prefill", "answer", "expected"), CASES)
async def test_a_direct_run_keeps_its_instances(prefill: Tip | None, answer: Tip, expected: list[int]) -> None:
    run = DirectRun(tipped(prefill))
    run.answer(answer)
    assert await run.result() == expected
