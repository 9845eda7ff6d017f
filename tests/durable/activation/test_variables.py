"""The locals of a workflow function are its Variables, and can be corrected (03/E-1138)."""

import asyncio
import enum
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse._values.readers.variables import read_value
from littlehorse.client import Client, Run
from littlehorse.durable import receive, task, workflow
from littlehorse.model import TypeDefinition, VariableType
from littlehorse.testing import Server
from tests.durable.background_workers import served

MIDNIGHT = datetime(2026, 1, 1, tzinfo=UTC)


class Size(enum.Enum):
    SMALL = "s"
    LARGE = "l"


@dataclass
class Line:
    count: int
    price: Decimal
    size: Size


@task
async def when() -> datetime:
    return MIDNIGHT


def same(value: Any) -> Any:
    return value


def half(number: int) -> float:
    return number / 2


@workflow(searchable="share")
async def waiting(line: Line) -> str:
    at, share, total = MIDNIGHT, half(line.count), 0
    at = await when()
    total += line.price
    number, text, day, size, copy = same(1), same("a"), same(date(2026, 1, 2)), same(line.size), same(line)
    lock, pause, ring = asyncio.Lock(), asyncio.create_task(asyncio.sleep(0)), [same({3, 1})]
    ring.append(ring)
    doubled: list[Any] = []
    for _ in range(30):
        doubled = [doubled, doubled] if line.count > 2 else []
    results = list(range(3_000))
    await when()
    results.append(-1)
    await receive("go")
    return repr((number, text, day, size, copy, total, at == MIDNIGHT, share, lock.locked(), pause.done()))


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, waiting) as client:
        yield client


def started(client: Client) -> Run[str]:
    run = client.start(waiting, Line(1, Decimal("1.50"), Size.SMALL))
    while "go" not in run.explain():
        assert run.status() == "RUNNING"
    return run


def test_variables_show_data_and_name_other_objects(client: Client) -> None:
    run = started(client)
    expected = {
        "at": MIDNIGHT,
        "total": "1.50",
        "copy": {"count": 1, "price": "1.50", "size": "s"},
        "lock": "<Lock>",
        "pause": "<Task>",
        "ring": [[1, 3], "..."],
        "results": [*range(3_000), -1],
    }
    assert {name: run.variable(name) for name in expected} == expected
    declared = waiting.compile().request.thread_specs["entrypoint"].variable_defs
    assert [it.var_def.type_def.primitive_type for it in declared if it.searchable] == [VariableType.DOUBLE]


def test_a_value_with_very_many_ways_through_it_does_not_hold_up_the_run(client: Client) -> None:
    run = client.start(waiting, Line(3, Decimal(1), Size.SMALL))
    run.send_event("go")
    assert run.result(timeout=60).startswith("(1, 'a'")


def test_a_correction_gets_the_class_of_the_present_value(client: Client) -> None:
    run = started(client)
    for name, text in {"number": "5", "text": "7", "day": "2027-03-04", "size": "l", "total": "2.25"}.items():
        assert main(["variables", "set", run.id, name, text]) == 0
    run.set_variable("copy", line := Line(2, Decimal(3), Size.LARGE))
    run.send_event("go")
    expected = 5, "7", date(2027, 3, 4), Size.LARGE, line, Decimal("2.25"), True, 0.5, False, True
    assert run.result(timeout=60) == repr(expected)


@pytest.mark.parametrize(
    ("text", "field"), [("5", "int"), ("0.5", "double"), ("true", "bool"), ("[1]", "json_arr"), ("five", "str")]
)
def test_text_for_a_local_without_a_value_gets_the_type_that_it_fits(text: str, field: str) -> None:
    assert read_value(text, TypeDefinition()).HasField(field)
