"""The code gets what the validators in `Annotated` return, exactly once (03/E-8050)."""

import json
import random
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import wraps
from inspect import Parameter
from pathlib import Path
from typing import Annotated, Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import AfterValidator, BaseModel, Json, TypeAdapter, ValidationError, model_validator, validate_call

from littlehorse._values.compiled import converter_for
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.passing.annotations import plain_annotation
from littlehorse._values.passing.entrances import read_entering, read_entering_content
from littlehorse.client import Client, RunFailed
from littlehorse.durable import external_task, external_workflow, receive, task, workflow
from littlehorse.durable.compiler import CompileError
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from littlehorse.testing import Server, World
from tests.durable.background_workers import served
from tests.durable.values.modules import SECONDS, main_with, module_of
from tests.durable.values.random_validators import draw_annotated

SEEDS = 300


def test_generated_annotations_give_what_pydantic_gives(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """That holds also for the copy of an annotation that a version or a run stores."""
    refused = 0
    for seed in range(SEEDS):
        source, annotation, data = draw_annotated(random.Random(seed))
        module = module_of(f"{source}Value = {annotation}", tmp_path)
        monkeypatch.setitem(sys.modules, module.__name__, module)
        try:
            expected = repr(TypeAdapter(module.Value).validate_json(json.dumps(data)))
        except ValidationError:
            expected, refused = "refused", refused + 1
        for each in (module.Value, plain_annotation(module.Value, {}, keeps_bounds=True)):
            try:
                got = repr(read_entering_content(data, each, "It"))
            except SerdeException:
                got = "refused"
            assert got == expected, (seed, annotation)
    assert min(refused, SEEDS - refused) >= 30, "both outcomes occur"


def entered(value: object, annotation: object) -> Any:
    """Returns what a function gets for an object that a Python client has sent."""
    converter = converter_for(annotation)
    parameter = Parameter("it", Parameter.KEYWORD_ONLY, annotation=annotation)
    return read_entering(VariableValue.FromString(converter.write(value)), parameter, converter.read)


class Doubled(BaseModel):
    cents: int

    @model_validator(mode="after")
    def double(self) -> "Doubled":
        self.cents *= 2
        return self


@dataclass
class Visit:
    at: Annotated[datetime, AfterValidator(lambda it: it.astimezone(UTC))]
    extra: dict[str, Any]


def test_the_objects_of_a_python_client_keep_their_notes() -> None:
    visit = entered(Visit(datetime(2027, 1, 1, 9, tzinfo=ZoneInfo("Asia/Tokyo")), {"fee": Decimal(1)}), Visit)
    assert repr(visit) == repr(Visit(datetime(2027, 1, 1, tzinfo=UTC), {"fee": Decimal(1)}))
    assert entered(Doubled(cents=1), Annotated[Doubled, AfterValidator(lambda it: it)]).cents == 2
    with pytest.raises(ValueMismatch, match=r"it\.1: Value error"):
        entered(["1", "x"], list[Annotated[str, AfterValidator(int)]])


Cents = Annotated[int, AfterValidator(lambda euros: euros * 100)]
BANK = {"is_open": True}


def passing_on(function: Any) -> Any:
    @wraps(function)
    async def wrapper(tenant: str, /, *args: Any, **kwargs: Any) -> Any:
        return await function(*args, **kwargs)

    return wrapper


@task
async def book(cents: Cents = 5) -> int:
    return cents


@task
@validate_call
async def book_checked(cents: Cents) -> int:
    return cents


@task
@passing_on
async def book_for(cents: Cents) -> int:
    return cents


@task(retries=0)
async def transfer(cents: int) -> int:
    if not BANK["is_open"]:
        raise ConnectionError("the bank is closed")
    return cents


@workflow
async def settle(cents: Cents = 5) -> int:
    return await book(cents)


@workflow
async def order(cents: Cents, divisor: int = 1) -> int:
    return await settle(await transfer(cents // divisor))


@workflow
async def forward(cents: Cents) -> int:
    return await transfer(cents)


@workflow
async def collect() -> int:
    cents = await receive("euros", Cents)
    return await transfer(cents)


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with served(lh_server, order, forward, collect, book_checked, book_for) as opened:
        yield opened


def test_a_default_is_not_validated_but_an_equal_argument_is(client: Client) -> None:
    starts = client.start(settle), client.start("settle"), client.start(settle, 5)
    jobs = client.run_task(book), client.run_task("book"), client.run_task(book, 5)
    assert [it.result(timeout=SECONDS) for it in (*starts, *jobs)] == [5, 5, 500] * 2


def test_a_decorator_does_not_change_the_number_of_validations(client: Client) -> None:
    jobs = client.run_task(book_checked, 2), client.run_task(book_for, "acme", cents=2)
    assert [job.result(timeout=SECONDS) for job in jobs] == [200, 200]


def test_no_shortcut_passes_an_event_by_its_validator(client: Client) -> None:
    run = client.start(collect)
    run.send_event("euros", 2)
    assert run.result(timeout=SECONDS) == 200


IMPORTS = "import operator\nfrom typing import Annotated\nfrom pydantic import AfterValidator\n"
NESTED = """
from littlehorse.durable import receive
type Amounts = list[Amounts] | Annotated[int, AfterValidator(lambda euros: euros * 100)]
@workflow
async def main(amounts: Amounts) -> str:
    return f"{amounts} {await receive('more', Amounts)}"
"""


def test_an_alias_that_contains_itself_has_its_validators_at_every_depth(lh_server: Server, tmp_path: Path) -> None:
    main = module_of(IMPORTS + NESTED, tmp_path).main
    with served(lh_server, main) as client:
        run = client.start(main, [1, [2, [3]]])
        run.send_event("more", [[4]])
        assert run.result(timeout=SECONDS) == "[100, [200, [300]]] [[400]]"


MARKERS = """
from dataclasses import dataclass
from pydantic import Base64Str, DirectoryPath, FutureDate, Json
from pydantic_core import core_schema
from littlehorse.durable import receive
@dataclass(frozen=True)
class Prefixed:
    prefix: str
    def __get_pydantic_core_schema__(self, source, handler):
        return core_schema.no_info_after_validator_function(lambda it: self.prefix + it, handler(source))
@task
async def echo(text: Base64Str, phone: Annotated[str, Prefixed("+49")]) -> str:
    return f"{text} {phone}"
@workflow
async def main(
    text: Base64Str, phone: Annotated[str, Prefixed("+49")], due: FutureDate, sizes: Json[list[int]], to: DirectoryPath
) -> str:
    return f"{await echo(text, phone)} {due} {sizes} {to} {await receive('more', Base64Str)}"
"""


def test_a_marker_with_a_schema_of_its_own_is_a_validator(lh_server: Server, tmp_path: Path) -> None:
    module = module_of(IMPORTS + MARKERS, tmp_path)
    inputs = {"text": "YUdrPQ==", "phone": "30", "due": date(2999, 1, 1), "sizes": [1], "to": Path()}
    with served(lh_server, module.main) as client:
        for run in (client.start(module.main, **inputs), client.start("main", inputs=inputs)):
            run.send_event("more", "aGk=")
            assert run.result(timeout=SECONDS) == "aGk= +4930 2999-01-01 [1] . hi"
        assert client.run_task(module.echo, "aGk=", "30").result(timeout=SECONDS) == "hi +4930"
        with pytest.raises(RunFailed, match=r"due.*should be in the future"):
            client.start("main", inputs=inputs | {"due": date(2001, 1, 1)}).result(timeout=SECONDS)


@pytest.mark.parametrize("sizes", ["[1, 2]", [1, 2]])
def test_json_takes_a_text_and_parsed_data(sizes: object) -> None:
    assert read_entering_content(sizes, Json[list[int]], "It") == [1, 2]
    with pytest.raises(SerdeException, match="It is not valid"):
        read_entering_content('["x"]', Json[list[int]], "It")


def test_a_validator_that_cannot_be_frozen_is_refused(tmp_path: Path) -> None:
    source = main_with("return code", "code: Annotated[str, AfterValidator(operator.methodcaller('upper'))]")
    with pytest.raises(CompileError, match="a validator of the parameter code cannot be stored"):
        module_of(IMPORTS + source, tmp_path).main.compile()


def test_a_rescue_and_a_rerun_do_not_validate_again(client: Client) -> None:
    run = client.start(order, 2, divisor=0)
    with pytest.raises(RunFailed, match="ZeroDivisionError"):
        run.result(timeout=SECONDS)
    run.set_variable("divisor", 1)
    run.rescue()
    assert run.result(timeout=SECONDS) == 200
    assert run.rerun("transfer").result(timeout=SECONDS) == 200


def test_a_correction_reaches_a_failed_task_after_its_validator(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(BANK, "is_open", False)
    run = client.start(forward, 2)
    with pytest.raises(RunFailed, match="the bank is closed"):
        run.result(timeout=SECONDS)
    BANK["is_open"] = True
    run.set_variable("cents", 3)
    run.rescue()
    assert run.result(timeout=SECONDS) == 300


@external_task(name="book")
async def book_outside(cents: int) -> int: ...


@external_workflow(name="settle")
async def settle_outside(cents: int) -> Cents: ...


@workflow
async def shop() -> list[int]:
    return [await book_outside(2), await settle_outside(3)]


def test_the_call_of_another_program_and_its_result_are_entrances(client: Client, lh_server: Server) -> None:
    with lh_server.workers(shop):
        assert client.start(shop).result(timeout=SECONDS) == [200, 30_000]


@pytest.mark.anyio
async def test_a_direct_call_validates_like_a_run() -> None:
    assert (await order(2), await book(2), await settle(), await book_checked(2)) == (200, 200, 5, 200)


def test_a_world_validates_like_a_server() -> None:
    with World() as world:
        world.allow(transfer, book)
        assert world.start(order, 2).result() == 200
