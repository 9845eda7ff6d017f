"""Bounds, validators, unions and masked defaults hold on every way into a function."""

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import AsyncClient, InvalidRequest, RunFailed
from littlehorse.client.catalog.workflow import Workflow
from littlehorse.durable.compiler import CompileError, compile_workflow
from littlehorse.model import WfSpec
from tests.durable.values.modules import SECONDS, main_with, module_of, serving

pytestmark = pytest.mark.anyio

SOURCE = """
import re
from datetime import timedelta
from typing import Annotated, NamedTuple
from pydantic import UUID4, AfterValidator, AwareDatetime, Field, NaiveDatetime, StringConstraints
from littlehorse.durable import receive

def even(n):
    if n % 2: raise ValueError("odd")
    return n
@dataclass
class Line:
    n: Annotated[int, Field(ge=1)]
    is_gift: bool = False
class Pair(NamedTuple):
    x: float
    y: bool
class Rights(enum.Flag, boundary=enum.STRICT):  # the default, except in the first releases of 3.11
    READ = 1
    WRITE = 2
class Choices(BaseModel):
    at: date | datetime
    ids: list[int] | list[str]
    amount: Decimal | str
class Bounded(BaseModel, str_max_length=3):
    aware: AwareDatetime | None = None
    naive: NaiveDatetime | None = None
    id: UUID4 | None = None
    text: str = ""
    word: str = Field("a", pattern=re.compile("^[a-z]+$"))
    code: Annotated[str, StringConstraints(strip_whitespace=True, max_length=2)] = ""
    day: date | None = Field(None, ge=date(2026, 1, 1))
    wait: timedelta | None = Field(None, le=timedelta(hours=1))
    rights: Rights = Rights.READ

@task
async def pay(lines: list[Line], n: Annotated[int, AfterValidator(even)] | None = None) -> str: return "paid"
@task(masked="key", reveals=True)
async def sign(key: str = "TASK-SECRET".lower()) -> str: return str(len(key))
@workflow
async def bounded(n: Annotated[int, Field(ge=1)] | None, m: Annotated[int, Field(ge=1)] = 0) -> str: return "paid"
@workflow
async def validated(n: Annotated[int, AfterValidator(even)]) -> str: return "paid"
@workflow(masked="token")
async def comparing(token: str = "RUN-SECRET".lower()) -> None:
    if token.upper() != "RUN-SECRET": raise ValueError("no default")
@workflow
async def signing() -> str: return await sign()
@workflow
async def choosing(it: Choices) -> str: return repr(it)
@workflow
async def checking(it: Bounded) -> None: pass
@workflow
async def waiting(pair: Pair) -> str:
    return f"{pair} {await receive('line', Line)} {await receive('at', AwareDatetime)}"
@workflow
async def main(way: str, n: int) -> str:
    if way == "field": return await pay([Line(n)])
    if way == "validator": return await pay([], n)
    if way == "child": return await bounded(n)
    if way == "validated child": return await validated(n)
    await asyncio.gather(comparing(), choosing(None), checking(None), waiting(None))
    return ""
"""

WRONG = {
    "aware": ("2026-01-01T10:00:00", "have a time zone"),
    "naive": ("2026-01-01T10:00:00Z", "have no time zone"),
    "id": ("c232ab00-9414-11ec-b3c8-9f6bdeced846", "version 4"),
    "text": ("four", "at most 3"),
    "word": ("A", "must match"),
    "code": (" abc ", "at most 2"),
    "day": ("2025-12-31", "at least 2026-01-01"),
    "wait": ("PT3601S", "at most PT3600S"),
    "rights": (4, "at most 3"),
}
RIGHT = {"aware": "2026-01-01T10:00:00Z", "code": " ab ", "day": "2026-01-01", "wait": "PT1H", "rights": 3}


async def result(client: AsyncClient, *arguments: Any, **options: Any) -> Any:
    return await (await client.start(*arguments, **options)).result(timeout=SECONDS)


async def check_call(client: AsyncClient, module: Any, way: str, reason: str) -> None:
    assert await result(client, module.main, way, 2) == await module.main(way, 2) == "paid"
    with pytest.raises(RunFailed, match=reason):
        await result(client, module.main, way, -5)
    with pytest.raises(ValueError, match="Invalid argument"):
        await module.main(way, -5)


@pytest.mark.usefixtures("lh_server")
async def test_annotations_hold_on_every_way_into_a_function(tmp_path: Path) -> None:
    """03/E-1355, 03/E-1356, 03/E-1357, 03/E-1358, 03/E-1359."""
    module = module_of(SOURCE, tmp_path)
    async with serving(module.main) as client:
        ways = {"field": "lines.0.n: ", "child": "n: it must be at least 1"}
        await asyncio.gather(*(check_call(client, module, *each) for each in ways.items()))
        for way in ("validator", "validated child"):  # a validator runs only at an entrance (03/E-8050)
            assert await result(client, module.main, way, -5) == await module.main(way, -5) == "paid"
        with pytest.raises(RunFailed, match="odd"):
            await result(client, "validated", inputs={"n": -5})

        sent = '{"at": "2026-01-01T00:00:00+00:00", "ids": ["5"], "amount": 1.5}'
        chosen = await result(client, "choosing", inputs={"it": json.loads(sent)})
        assert chosen == repr(module.Choices.model_validate_json(sent))

        await result(client, "comparing")

        await result(client, "checking", inputs={"it": RIGHT})
        for name, (value, reason) in WRONG.items():
            with pytest.raises(ValueError, match=name):
                module.Bounded.model_validate({name: value})
            with pytest.raises(InvalidRequest, match=f"it.{name}: .*{reason}"):
                await client.start("checking", inputs={"it": {name: value}})

        run = await client.start(module.waiting, module.Pair(True, True))
        with pytest.raises(InvalidRequest, match="must be a whole number"):
            await run.send_event("line", {"n": True})
        await run.send_event("line", module.Line(True, True))
        with pytest.raises(InvalidRequest, match="must have a time zone"):
            await run.send_event("at", "2026-01-01T00:00:00")
        await run.send_event("at", at := datetime(2026, 1, 1, tzinfo=UTC))
        assert await run.result(timeout=SECONDS) == f"Pair(x=1, y=True) Line(n=1, is_gift=True) {at}"


def test_no_wf_spec_has_the_computed_default_of_a_masked_parameter(tmp_path: Path) -> None:
    """03/E-1357."""
    module = module_of(SOURCE, tmp_path)
    assert b"run-secret" not in compile_workflow(module.comparing).request.SerializeToString()
    assert b"task-secret" not in compile_workflow(module.signing).request.SerializeToString()


def test_a_masked_default_is_neither_in_the_source_nor_replaced_by_null(tmp_path: Path) -> None:
    """03/E-1370."""
    header = 'a: str = "é", key: str | None = (\n"SEC"\n"RET"), *, other: str, pin: int = 4711'
    module = module_of(main_with("return 1", header).replace("@workflow", '@workflow(masked=["key", "pin"])'), tmp_path)
    compiled = compile_workflow(module.main)
    assert compiled.source is not None
    assert (
        '"é", key: str | None = (\n"*****"\n), *, other: str, pin: int = "*****")' in compiled.source.functions[0].text
    )
    described = Workflow(WfSpec(thread_specs=compiled.request.thread_specs, entrypoint_thread_name="entrypoint"))
    assert "key" not in described.completed({})


def test_a_field_as_the_default_of_a_parameter_is_explained(tmp_path: Path) -> None:
    module = module_of("from pydantic import Field\n" + main_with("return n", "n: int = Field(5, ge=1)"), tmp_path)
    with pytest.raises(CompileError, match="the default of n is a Field: write `n: Annotated"):
        compile_workflow(module.main)
