"""A value arrives as it was sent, or a run and a direct call reject it with the same error (03/E-2201, E-2202)."""

import asyncio
import json
import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock, Mock, sentinel

import pytest
from pydantic import TypeAdapter

from littlehorse._values.compiled import converter_for
from littlehorse._values.notes.annotations import has_secrets
from littlehorse._values.notes.secrets import without_secrets
from littlehorse._values.passing.losses import Unstorable
from littlehorse.client import AsyncClient, InvalidRequest, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import ListTaskRunsRequest, VariableValue
from littlehorse.testing import Server
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.boundaries import arrivals, as_result
from tests.durable.values.modules import SECONDS, main_with, module_of, result_of, serving
from tests.durable.values.random_values import DEFINITIONS, Shapes

pytestmark = [pytest.mark.anyio, pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")]

MODELS = """
from collections.abc import Sequence
import threading
from pydantic import model_validator

TOKYO = ZoneInfo("Asia/Tokyo")
class Paint(enum.Enum):
    RED = "red"
class Local(BaseModel):
    at: datetime
    @field_validator("at")
    @classmethod
    def localise(cls, at): return at.astimezone(TOKYO)
class Chosen(BaseModel):
    is_twin: bool
    item: Pay | Twin
    @model_validator(mode="after")
    def choose(self):
        self.item = (Twin if self.is_twin else Pay)(amount=self.item.amount)
        return self
class Sheet(BaseModel, Generic[T]):
    items: list[T]
class Plain(BaseModel, use_enum_values=True):
    color: Color = Color.RED
class Defaults(BaseModel):
    rate: float = 1
    names: Sequence[str] = ()
    url: HttpUrl = "https://example.com/"
    label: str = Size.BIG
"""


def module_with(field: str, made: str, folder: Path, body: str = "return await show(await make())") -> Any:
    """Returns a module in which `make` returns a model `Box` whose field `it` has the annotation `field`."""
    source = f"class Box(BaseModel):\n    it: {field}\n"
    source += f"@task\nasync def make() -> Box: return {made}\n"
    source += "@task\nasync def show(box: Box) -> str: return shown(box)\n"
    return module_of(DEFINITIONS + MODELS + source + main_with(body, "", "str"), folder)


def survives_pydantic(annotation: Any, value: Any) -> bool:
    """Returns whether Pydantic can send a value through JSON and back, even if it changes on the way."""
    try:
        adapter = TypeAdapter(annotation)
        adapter.validate_json(adapter.dump_json(value))
    except Exception:  # each of its steps has its own errors
        return False
    return True


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(10, 20))])
def test_generated_values_arrive_as_they_were_sent(seed: int, tmp_path: Path) -> None:
    shapes = Shapes(seed)
    drawn = [shapes.shape() for _ in range(100)]
    names = vars(module_of(DEFINITIONS + "".join(shapes.classes), tmp_path))
    outcomes = Counter[str]()
    for shape in drawn:
        annotation = eval(shape.annotation, names)
        for text in sorted({shape.value() for _ in range(4)}):
            value = eval(text, names)
            try:
                arrived = set(map(names["shown"], arrivals(annotation, value)))
            except Unstorable:
                outcomes["refused" if survives_pydantic(annotation, value) else "no JSON"] += 1
                continue
            assert arrived == {names["shown"](value)}, f"{text} as {shape.annotation}"
            outcomes["arrived" if survives_pydantic(annotation, value) else "arrived, unlike in Pydantic"] += 1
    print(dict(outcomes))
    assert outcomes["arrived"] > 150
    assert outcomes["refused"] <= 0.02 * outcomes["arrived"]


JOURNEY = """
VALUES_{n} = list(zip([{values}], [{seen}]))
@task
async def echo_{n}(value: {annotation}) -> {annotation}: return value
@workflow
async def child_{n}(value: {annotation}) -> {annotation}: return await echo_{n}(value)
@workflow
async def main_{n}(value: {annotation}) -> {annotation}:
    held = await echo_{n}(await echo_{n}(value))
    await emit("holding")
    await receive("go")
    return await child_{n}(held)
"""


def seen_by_clients(source: str) -> str:
    """Returns the source of a value without the excluded fields and private attributes in it (03/E-7165)."""
    return source.replace("Hidden(code=7).counted()", "Hidden()")


@contextmanager
def worker_process(folder: Path, server: Server) -> Iterator[None]:
    command = [str(Path(sys.executable).with_name("lh")), "work", "flows.py"]
    with subprocess.Popen(command, cwd=folder, env=os.environ | server.settings) as worker:
        try:
            yield
        finally:
            worker.terminate()


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("seed", range(2, 8))
async def test_generated_values_outlast_the_restart_of_a_worker(seed: int, lh_server: Server, tmp_path: Path) -> None:
    """Each passes a client, an input, a shortcut, tasks, the stored state, a child run and two results."""
    shapes = Shapes(seed)
    source = "from littlehorse.durable import emit, receive\n"
    for number in range(30):
        shape = shapes.shape()
        values = ", ".join(shape.value() for _ in range(3))
        source += JOURNEY.format(
            n=f"{seed}_{number}", annotation=shape.annotation, values=values, seen=seen_by_clients(values)
        )
    names = vars(module_of(DEFINITIONS + "".join(shapes.classes) + source, tmp_path))
    workflows = {names[f"main_{seed}_{number}"]: names[f"VALUES_{seed}_{number}"] for number in range(30)}
    await asyncio.to_thread(deploy, *workflows)
    async with AsyncClient() as client:
        runs = []
        run_types = {}
        refused = []
        for main, values in workflows.items():
            for value, seen in values:
                try:
                    runs.append((run := await client.start(main, value), seen))
                    run_types[run.id] = main.result_type
                except InvalidRequest:
                    refused.append(value)
        print(f"{len(runs)} runs, {len(refused)} refused")
        assert all("inf" in names["shown"](value) for value in refused)  # no schema allows it in JSON (03/E-2212)
        with worker_process(tmp_path, lh_server):
            for run, _ in runs:
                await run.event("holding", timeout=5 * SECONDS)
        with worker_process(tmp_path, lh_server):
            for run, value in runs:
                await run.send_event("go")
                if has_secrets(run_types[run.id]) or "SecretStr" in names["shown"](value):
                    assert await run.wait(timeout=5 * SECONDS) == "COMPLETED"  # its result may be masked
                else:
                    result = await run.result(timeout=5 * SECONDS)
                    assert names["shown"](result) == names["shown"](value)


BESIDE_SECRET = """
class Pinned(BaseModel):
    pin: int = Field(exclude=True)
    limit: Decimal
@task
async def make(n: int) -> dict[str, Any]: return {"key": SecretStr("hunter2"), "state": VALUES[n]}
"""


@pytest.mark.usefixtures("lh_server")
async def test_a_secret_takes_nothing_from_the_values_beside_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-2205, E-7165. Progress and a `World` lose the same notes without a server."""
    shapes = Shapes(1)
    drawn = [text for text in (shapes.shape().value() for _ in range(60)) if "SecretStr" not in text]
    sent = ", ".join([*drawn, "[SecretStr('hunter2'), Decimal(1)]", "Pinned(pin=47114711, limit=2)"])
    seen = ", ".join([*map(seen_by_clients, drawn), "['*' * 10, Decimal(1)]", "{'limit': Decimal(2)}"])
    source = f"{DEFINITIONS}{''.join(shapes.classes)}{BESIDE_SECRET}VALUES = [{sent}]\nSEEN = [{seen}]"
    monkeypatch.setitem(sys.modules, "flows", module := module_of(source, tmp_path))
    converter = converter_for(dict[str, Any])
    async with serving(module.make) as client:
        for n, value in enumerate(module.SEEN):
            job = await client.run_task(module.make, n)
            expected = module.shown({"key": "*" * 10, "state": value})
            assert module.shown(await job.result(timeout=SECONDS)) == expected
            written = converter.write({"key": module.SecretStr("hunter2"), "state": module.VALUES[n]})
            public = without_secrets(VariableValue.FromString(written))
            assert module.shown(converter.read_in_client(public)) == expected
            with LHConfig() as config:
                stored = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id={"id": job.id}))
            assert not re.search(b"hunter2|47114711", stored.SerializeToString() + public.SerializeToString())


@pytest.mark.parametrize(
    ("field", "made"),
    [
        ("Pay | Twin", "Box(it=Twin(amount=1))"),
        ("Color | Paint", "Box(it=Paint.RED)"),
        ("list[str | Decimal]", "Box(it=['a', Decimal(1)])"),
        ("Pay", "Box(it=Bonus(amount=1))"),
        ("AwareDatetime", "Box(it=datetime(2027, 1, 1, tzinfo=TOKYO))"),
        ("Local", "Box(it=Local(at=datetime(2027, 1, 1, tzinfo=UTC)))"),
        ("dict[str, Any]", "Box(it={'a': [float('nan')], 'b': defaultdict(list, b=[1])})"),
        ("int = Field(0, exclude=True)", "Box(it=1)"),
        ("Chosen", "Box(it=Chosen(is_twin=True, item=Twin(amount=1)))"),
        ("Plain", "Box(it=Plain())"),
        ("Sheet[Decimal]", "Box(it=Sheet[Decimal](items=[Decimal(1)]))"),
    ],
)
def test_a_model_passes_a_worker_with_copies_of_its_classes(
    field: str, made: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = module_with(field, made, tmp_path, "box = await make()\nawait asyncio.sleep(1)\nreturn await show(box)")
    monkeypatch.setitem(sys.modules, "flows", module)
    assert simulate(module.main, mode=Mode.RELOADED) == module.shown(eval(made, vars(module)))


@pytest.mark.parametrize(
    ("field", "made", "error"),
    [
        ("dict[str, Any]", "Box(it={'a': [threading.Lock()]})", r"at it\['a'\]\[0\]: .*lock.* register_type"),
        ("int", "Decimal(1)", "is declared as Box, but has a value of the class Decimal"),
    ],
)
async def test_an_error_names_the_place_and_the_cause(field: str, made: str, error: str, tmp_path: Path) -> None:
    """03/E-2232"""
    with pytest.raises(ValueError, match=f"^the result of make.*{error}.* --result VALUE`. It has returned (Box|Dec)"):
        await module_with(field, made, tmp_path).make()


@pytest.mark.parametrize(
    "body",
    [
        "while True:\n    try:\n        await make()\n    except Exception:\n        pass",
        "await asyncio.gather(make(), return_exceptions=True)",
        "async with asyncio.TaskGroup() as group:\n    group.create_task(make())",
    ],
)
async def test_a_workflow_cannot_catch_the_error_in_a_direct_call(body: str, tmp_path: Path) -> None:
    module = module_with("Any", "Box(it=threading.Lock())", tmp_path, f"{body}\nreturn 'caught'")
    with pytest.raises(ValueError, match="the result of make"):
        await module.main()


async def test_a_direct_call_passes_copies_but_no_mocks(tmp_path: Path) -> None:
    module = module_of(DEFINITIONS + "@task\nasync def echo(items: list[Pay]) -> list[Pay]: return items\n", tmp_path)
    bonus = module.Bonus(amount=1)
    (copy,) = await module.echo([bonus])
    assert copy == bonus
    assert copy is not bonus
    for mock in (Mock(), MagicMock(spec=module.Pay), sentinel.pay):
        assert (await module.echo([mock]))[0] is mock


def test_a_part_of_another_type_is_named() -> None:
    with pytest.raises(Unstorable, match=r"has a value of the class int at \[1\]\['n'\]: convert it"):
        as_result(list[dict[str, str]], [{}, {"n": 1}])


def test_other_programs_see_the_computed_fields_of_results(tmp_path: Path) -> None:
    """03/E-2211"""
    invoice = module_of(DEFINITIONS, tmp_path).Invoice
    write = converter_for(invoice).run_result_writer("the result")
    assert json.loads(VariableValue.FromString(write(invoice(net=1))).json_obj) == {"net": 1, "gross": 2}
    assert json.loads(as_result(invoice, invoice(net=1)).json_obj) == {"net": 1}  # it forbids extra fields


async def test_a_default_of_another_type_is_converted(tmp_path: Path) -> None:
    box = await module_with("Defaults", "Box(it=Defaults())", tmp_path).make()
    assert (box.it.rate, box.it.url.host, box.it.model_fields_set) == (1, "example.com", set())


@pytest.mark.usefixtures("lh_server")
async def test_a_change_of_a_model_arrives(tmp_path: Path) -> None:
    body = "box = await make()\nbox.it = Pay(amount=Decimal(2))\nreturn await show(box)"
    module = module_with("Refund | Pay", "Box(it=Refund(amount=1))", tmp_path, body)
    assert await result_of(module.main) == module.shown(module.Box(it=module.Pay(amount=2)))


@pytest.mark.usefixtures("lh_server")
async def test_a_job_checks_its_arguments_and_a_masked_result(tmp_path: Path) -> None:
    source = "@task(masked='return')\nasync def rate(pay: Pay) -> dict[str, Any]: return {'secret': print}\n"
    module = module_of(DEFINITIONS + source, tmp_path)
    async with serving(module.rate) as client:
        with pytest.raises(InvalidRequest, match=r"pay cannot be sent: .* is a Twin, but must be a Pay"):
            await client.run_task(module.rate, module.Twin(amount=1))
        with pytest.raises(RunFailed, match=r"masked result .* has had its effect") as failed:
            await (await client.run_task(module.rate, module.Pay(amount=1))).result(timeout=SECONDS)
    assert "secret" not in str(failed.value)
