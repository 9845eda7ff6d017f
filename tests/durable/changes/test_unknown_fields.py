"""An old run passes on the fields that a later release has added to a result (03/E-7620)."""

import random

import pytest

from littlehorse.client import MaskedValue
from tests.durable.changes.company import WORLD, Company, result_of, until_it_says

pytestmark = pytest.mark.anyio

HEAD = """
import copy
import dataclasses
from datetime import datetime
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo
from pydantic import BaseModel, SecretStr
"""
PROGRAM = """
RECORD
    cents: int
    # of lines

@dataclass
class Bill:
    lines: LINES
    note: str = ""
    # of bills

def new_bill() -> Bill:
    line = Line(cents=5, **dict())
    return Bill(BUILT, **{})

@task
async def quote_N() -> Bill:
    return new_bill()

@task
async def book_N(bill: Bill) -> None:
    WORLD.call("book", bill)

@workflow
async def audit_N(bill: Bill) -> None:
    await book_N(bill)

async def settle() -> Bill:
    bill = await quote_N()
    MEANWHILE
    await book_N(bill)
    await audit_N(bill)
    return bill

@workflow
async def main_N() -> Bill:
    await receive("go-N", bool)
    return await settle()

WORLD.settle = settle
"""
RECORDS = ("@dataclass\nclass Line:", "@dataclass(frozen=True)\nclass Line:", "class Line(BaseModel):")
SHAPES = {
    "Line": "line",
    "Line | None": "line",
    "list[Line]": "[Line(cents=1), line]",
    "dict[str, Line]": "{'a': line, 'b': Line(cents=1)}",
    "dict[int, list[Line]]": "{7: [line, line]}",
    "tuple[int, Line]": "(1, line)",
}
FIELDS = {
    "int = 0": "19",
    "Decimal = Decimal(0)": "Decimal('0.10')",
    "Any = None": "(Decimal('1.5'), {1: b'\\xff'})",
    "datetime | None = None": "datetime(2026, 5, 4, tzinfo=ZoneInfo('Europe/Berlin'))",
    "bytes = b''": "b'\\xe2\\xe3'",
    "SecretStr | None = None": "SecretStr('key')",
}
MEANWHILE = (
    "pass",
    "await asyncio.sleep(0.01)",
    "bill.note = 'paid'",
    "bill = dataclasses.replace(bill, note='paid')",
    "bill = copy.replace(copy.deepcopy(bill), note='paid')",
    "bill = [bill, await quote_N()][0]",
)


def program(record: str = RECORDS[0], shape: str = "Line", meanwhile: str = "pass") -> str:
    text = PROGRAM.replace("RECORD", record).replace("LINES", shape).replace("BUILT", SHAPES[shape])
    return HEAD + text.replace("MEANWHILE", meanwhile)


def with_fields(of_line: str = "int = 0", of_bill: str = "int = 0") -> dict[str, str]:
    return {
        "# of lines": f"tax: {of_line}",
        "# of bills": f"fee: {of_bill}",
        "dict()": f"dict(tax={FIELDS[of_line]})",
        "**{}": f"fee={FIELDS[of_bill]}",
    }


def unset_in(value: object) -> str:
    return repr(value) + str([line.model_fields_set for line in [value.lines] if hasattr(line, "model_fields_set")])


@pytest.mark.parametrize("seed", [pytest.param(it, marks=pytest.mark.slow if it > 5 else ()) for it in range(30)])
async def test_tasks_children_and_callers_get_what_the_new_code_would_give_them(company: Company, seed: int) -> None:
    """The oracle is a direct call of the new release."""
    draw = random.Random(seed)
    company.program = program(RECORDS[seed % len(RECORDS)], draw.choice(list(SHAPES)), MEANWHILE[seed % len(MEANWHILE)])
    await company.deploy()
    run = await company.start()
    edits = with_fields(list(FIELDS)[seed % 5 + seed % 2], draw.choice(list(FIELDS)))
    await company.deploy(edits)
    async with company.workers(edits):
        await run.send_event(company.name("go"), True)
        expected = await WORLD.settle()
        if "SecretStr" in str(edits):
            with pytest.raises(MaskedValue):
                await run.result(timeout=60)
        else:
            result = await run.result(type(expected), timeout=60)
            assert (result, unset_in(result)) == (expected, unset_in(expected))
    assert [(it, unset_in(it)) for it in WORLD.subjects("book")] == [(expected, unset_in(expected))] * 4


@pytest.mark.parametrize(
    ("record", "meanwhile"),
    [
        (RECORDS[0], "bill.lines = Line(bill.lines.cents + 1)"),
        (RECORDS[0], "bill.lines = Line(**dataclasses.asdict(bill.lines))"),
        (RECORDS[0], "bill.lines = Line(**vars(bill.lines))"),
        ("@dataclass(slots=True)\nclass Line:", "pass"),
    ],
    ids=["fields", "asdict", "vars", "slots"],
)
async def test_a_deployment_is_refused_if_a_run_could_lose_them(company: Company, record: str, meanwhile: str) -> None:
    company.program = program(record, "Line", meanwhile)
    await company.deploy()
    run = await company.start()
    assert "would get its default instead" in await company.deploy(with_fields(), exit_code=1)
    await company.deploy(with_fields(), "--force")
    async with company.workers(with_fields()):
        await run.send_event(company.name("go"), True)
        assert (await result_of(run))["lines"]["cents"] >= 5


async def test_a_deployment_is_refused_if_a_task_gets_their_dump(company: Company) -> None:
    """The task takes a plain dict, so no parameter shows that it would miss the fields."""
    edits = {
        "book_N(bill: Bill)": "book_N(bill: dict)",
        "book_N(bill)": "book_N(dataclasses.asdict(bill))",
        "await audit_N(bill)": "pass",
        "main_N() -> Bill": "main_N() -> None",
        "return await settle()": "await settle()",
    }
    company.program = program()
    for old, new in edits.items():
        company.program = company.program.replace(old, new)
    await company.deploy()
    await company.start()
    assert "whatever reads a dump of that record" in await company.deploy(with_fields(), exit_code=1)


async def test_a_new_masked_field_stays_masked(company: Company) -> None:
    company.program = program(meanwhile="await asyncio.sleep(0.01)")
    await company.deploy()
    run = await company.start()
    edits = {
        "# of lines": 'card: str = ""',
        "dict()": "dict(card='4111-1111')",
        "@task\nasync def quote": '@task(masked="return.lines.card")\nasync def quote',
    }
    await company.deploy(edits)
    async with company.workers(edits):
        await run.send_event(company.name("go"), True)
        with pytest.raises(MaskedValue):
            await result_of(run)
    assert [bill.lines.card for bill in WORLD.subjects("book")] == ["4111-1111"] * 2
    shown = [await company.json("runs", "describe", run.id), await company.json("list", "task-runs", run.id)]
    assert "4111" not in str(shown)


async def test_a_migrated_run_gets_them_as_fields(company: Company) -> None:
    company.program = program(RECORDS[2], "Line", 'await receive("later-N", bool)')
    await company.deploy()
    run = await company.start()
    edits = with_fields("Decimal = Decimal(0)") | {"    return bill\n": "    return bill.lines.tax, bill.fee\n"}
    edits |= {"settle() -> Bill": "settle()", "main_N() -> Bill": "main_N() -> tuple[Decimal, int]"}
    await company.deploy(edits)
    async with company.workers(edits):
        await run.send_event(company.name("go"), True)
        await until_it_says(run, company.name("later"))
        await run.migrate()
        await run.send_event(company.name("later"), True)
        assert await result_of(run) == ["0.10", 19]


async def test_the_result_of_a_newer_child_keeps_them(company: Company) -> None:
    child = "@workflow\nasync def inner_N() -> Bill:\n    return await quote_N()\n\nasync def settle"
    company.program = program().replace("async def settle", child).replace("bill = await quote", "bill = await inner")
    await company.deploy()
    run = await company.start()
    await company.deploy(with_fields(), "--force")
    async with company.workers(with_fields()):
        await run.send_event(company.name("go"), True)
        await result_of(run)
    assert [(bill.lines.tax, bill.fee) for bill in WORLD.subjects("book")] == [(19, 19)] * 2
