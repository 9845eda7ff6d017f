"""Arguments, results and events arrive in a run as they do in a direct call."""

import contextlib
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest

from littlehorse.durable import DirectRun
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.values.modules import SECONDS, main_with, module_of, result_of, serving
from tests.durable.values.test_records import RECORDS

pytestmark = pytest.mark.anyio

EVENING = datetime(2026, 3, 1, 23, 30, 0, 123456, timezone(timedelta(hours=-5)))

DEFINITIONS = """
from collections.abc import Sequence
from datetime import timedelta, timezone
from zoneinfo import ZoneInfo
from littlehorse.durable import external_task, on, receive
from littlehorse.exceptions import SerdeException

WEST = timezone(timedelta(hours=-5))
EVENING = datetime(2026, 3, 1, 23, 30, 0, 123456, WEST)
@dataclass
class Visit:
    at: datetime
    hours: float = 1.5
    count: int | float = 1
    data: Any = None
class Open(BaseModel, extra="allow"):
    pass
class OwnGroup(ExceptionGroup):
    pass
class Bad(Exception):
    pass
class Stage(enum.StrEnum):
    NEW = "new"
def spoil(items): items.clear()
"""


def module_with(body: str, annotation: str, made: str, folder: Path, parameters: str = "") -> Any:
    source = f"@task\nasync def make() -> {annotation}: return {made}\n"
    source += f"@task\nasync def show(value: {annotation}) -> str: return repr(value)\n"
    source += f"@workflow\nasync def child(value: {annotation}) -> str: return repr(value)\n"
    return module_of(RECORDS + DEFINITIONS + source + main_with(body, parameters, "str"), folder)


@pytest.mark.usefixtures("lh_server")
async def test_a_task_of_another_program_gets_the_types_of_the_contract(tmp_path: Path) -> None:
    """A time also has its zone (03/E-6310)."""
    source = "@external_task\nasync def send(at: datetime, data: dict[str, Any]) -> str: ...\n"
    source += "@task(name='send')\nasync def other(at: datetime, data: dict[str, Any]) -> str: return f'{at} {data}'\n"
    body = "return await send(EVENING, {'price': Decimal(3)})"
    module = module_of(RECORDS + DEFINITIONS + source + main_with(body), tmp_path)
    async with serving(module.other):
        assert await result_of(module.main) == f"{EVENING} {{'price': '3'}}"


@pytest.mark.parametrize(
    ("annotation", "made"),
    [
        ("datetime | None", "EVENING"),
        ("list[datetime]", "[datetime(2026, 3, 1)]"),
        ("dict[str, datetime]", "{'a': EVENING}"),
        ("Visit", "Visit(EVENING.astimezone(ZoneInfo('Asia/Tokyo')), data=[Decimal(3)])"),
        ("dict[str, Any]", "{'a': {1: 2}, 'b': ['', date(2026, 3, 1)], 'c': (1, 2)}"),
        ("Open", "Open(price=Decimal(3))"),
    ],
)
def test_what_json_would_change_reaches_tasks_and_children(annotation: str, made: str, tmp_path: Path) -> None:
    module = module_with("return await show(await make()) + await child(await make())", annotation, made, tmp_path)
    assert simulate(module.main) == 2 * repr(eval(made, vars(module)))


@pytest.mark.usefixtures("lh_server")
async def test_a_datetime_keeps_its_offset_as_an_input_by_name_and_as_an_event(tmp_path: Path) -> None:
    source = "@task\nasync def keep(visit: Visit) -> Visit: return visit\n"
    body = "return [at, await receive('seen', datetime), (await keep(Visit(EVENING))).at, datetime(2026, 3, 1)]"
    source += main_with(body, "at: datetime", "list[datetime]")
    workflow = module_of(RECORDS + DEFINITIONS + source, tmp_path).main
    async with serving(workflow) as client:
        run = await client.start(workflow.name, inputs={"at": EVENING})
        await run.send_event("seen", EVENING)
        times = await run.result(list[datetime], timeout=SECONDS)
    assert [each.isoformat() for each in times] == [*[EVENING.isoformat()] * 3, "2026-03-01T00:00:00"]


@pytest.mark.usefixtures("lh_server")
async def test_a_direct_call_converts_and_copies_like_a_run(tmp_path: Path) -> None:
    source = """
@task
async def mixed(data: dict[str, Any]) -> str: return repr(data)
@task
async def show(a: float, b: int, c: Sequence[str], d: Visit, e: list[float], f: Decimal, g: float = 1) -> str:
    text = repr((a, b, c, d, e, f, g))
    spoil(e)
    return text
@task
async def make(kind: int) -> list[float]: return [kind]
@task
async def visit() -> Visit: return Visit(EVENING, 2)
@workflow
async def child(a: float, b: Visit, c: str) -> float:
    await show(a, 1, [repr((a, b, c))], b, [], Decimal(1))
    return len(repr((a, b, c)))
"""
    source += "@workflow\nasync def whole() -> tuple[list[float], Visit]: return [1], Visit(EVENING, 2)\n"
    body = """
        numbers = [1, 2.5]
        text = await show(2, True, (Stage.NEW,), Visit(EVENING, 2), numbers, sum(Decimal(n) for n in numbers[:0]))
        text += await mixed({"a": [1, {"b": text[:1]}], "c": Decimal(text[1]).is_zero(), "d": divmod(3, 2)[0]})
        text += repr(await whole())
        return f"{text} {numbers} {await make(3)} {await visit()} {await child(1, Visit(EVENING, 2), Stage.NEW)}"
    """
    workflow = module_of(RECORDS + DEFINITIONS + source + main_with(body, "", "str"), tmp_path).main
    result = await result_of(workflow)
    assert result == await workflow()
    assert result.startswith(f"(2.0, 1, ['new'], Visit(at={EVENING!r}, hours=2.0, count=1, data=None), [1.0, 2.5], ")


@pytest.mark.usefixtures("lh_server")
async def test_a_direct_run_reads_events_like_a_run(tmp_path: Path) -> None:
    body = """
        texts = []
        @on("visited")
        def visited(visit: Visit) -> None:
            texts.append(repr(visit))
        try:
            texts.append(repr(await receive("paid", Cents)))
        except SerdeException as error:
            texts.append(str(error))
        others = f"{await receive('mailed', Mail)} {await receive('due', datetime)!r} {await receive('hid', Hidden)!r}"
        return f"{sorted(texts)} {others}"
    """
    module = module_with(body, "int", "1", tmp_path)
    events = {"visited": module.Visit(EVENING, 2), "paid": module.Cents(3), "mailed": {"to": "A"}, "due": EVENING}
    events["hid"] = module.Hidden(n=3)
    direct = DirectRun(module.main())
    async with serving(module.main) as client:
        run = await client.start(module.main)
        for name, content in events.items():
            direct.send_event(name, content)
            await run.send_event(name, content)
        result = await run.result(timeout=SECONDS)
    assert result == await direct.result()
    assert "Cents(n=300)" in result


@pytest.mark.parametrize(
    ("group", "is_kept"), [("OwnGroup('a', [Bad()])", True), ("ExceptionGroup('a', [Bad()] * 500)", False)]
)
def test_only_a_group_that_a_run_has_not_kept_fails_the_run(group: str, is_kept: bool, tmp_path: Path) -> None:
    source = f"@task\nasync def fail() -> None: raise {group}\n"
    body = "try:\n    await fail()\nexcept* Bad:\n    pass"
    with contextlib.nullcontext() if is_kept else pytest.raises(Failed, match="exceptions has not come"):
        simulate(module_of(RECORDS + DEFINITIONS + source + main_with(body, "", "None"), tmp_path).main)
