"""A mask covers one field, whichever program sends it, and the rest stays readable (03/E-3110, E-3111)."""

import json
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import InvalidRequest, MaskedValue, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import (
    CheckpointId,
    ListExternalEventsRequest,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListVariablesRequest,
    RunWfRequest,
    VariableValue,
    WfRunId,
)
from tests.durable.values.library_types.saving_programs import session_at
from tests.durable.values.library_types.seat_programs import SeatTable
from tests.durable.values.modules import SECONDS, main_with, module_of, serving

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]

SOURCE = """
from pydantic import Field, SecretStr
from littlehorse.durable import CONTEXT, Backoff, on, on_request, receive, until
from littlehorse.worker import WorkerContext
class Card(BaseModel):
    brand: str
    number: str
class Order(BaseModel):
    number: str
    token: SecretStr = Field(alias="cardToken")
    cards: list[Card]
    @property
    def label(self): return self.cards[0].number
got = []
@task
async def charge(order: Order) -> None:
    got.append([order.token.get_secret_value(), order.cards[0].number])
@task
async def fail(order: Order) -> None:
    raise ValueError(order.token.get_secret_value().upper(), order.cards[0].number)
@task
async def note(text: str) -> None: ...
@task(masked="return.number")
async def issue() -> Card: return Card(brand="shown-3", number="hush" + "-3")
"""
ORDER = {"number": "shown-1", "cardToken": "hush-1", "cards": [{"brand": "shown-2", "number": "hush-2"}]}


def program(body: str, folder: Path, masked: str = "order.cards.number") -> Any:
    return module_of(
        SOURCE + main_with(body, "order: Order").replace("@workflow", f"@workflow(masked={masked!r})"), folder
    )


def seen_by_clients(run: str) -> dict[str, Any]:
    id = WfRunId(id=run)
    with LHConfig() as config:
        stub = config.stub()
        seen = {
            "run": stub.GetWfRun(id),
            "events": stub.ListExternalEvents(ListExternalEventsRequest(wf_run_id=id)),
            "nodes": stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=id)),
            "tasks": stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=id)),
            "variables": stub.ListVariables(ListVariablesRequest(wf_run_id=id)),
        }
    assert [name for name, message in seen.items() if b"hush" in message.SerializeToString().lower()] == []
    return seen


def inputs_of(task: str, seen: dict[str, Any]) -> list[VariableValue]:
    return [found.input_variables[0].value for found in seen["tasks"].results if found.task_def_id.name == task]


@pytest.mark.parametrize("is_python", [True, False])
async def test_only_the_fields_and_what_derives_from_them_are_hidden(is_python: bool, tmp_path: Path) -> None:
    body = """
    same = order
    await charge(same)
    try:
        await fail(order)
    except ValueError:
        pass
    for card in order.cards:
        await note(card.brand)
        await note(card.number[:4])
    await note(order.token.get_secret_value()[:4])
    await note(order.label)
    await note(str(order))
    await note(order.model_dump()["cards"][0]["number"])
    new = await issue()
    await note(new.brand)
    await note(new.number)
    return f"{order.number} is paid"
    """
    flows = program(body, tmp_path)
    async with serving(flows.main) as client:
        if is_python:
            await client.start(flows.main, flows.Order(**ORDER), key="order")
        else:
            with LHConfig() as config:
                given = {"order": VariableValue(json_obj=json.dumps(ORDER))}
                config.stub().RunWf(RunWfRequest(wf_spec_name="main", id="order", variables=given))
        assert await client.run("order").result(timeout=SECONDS) == "shown-1 is paid"
        with pytest.raises(MaskedValue):
            await client.run("order").variable("order", flows.Order)
        with pytest.raises(InvalidRequest, match="Give the real one"):
            await client.start("main", inputs={"order": await client.run("order").variable("order")})
    seen = seen_by_clients("order")
    assert flows.got == [["hush-1", "hush-2"]]
    assert sorted(text.str for text in inputs_of("note", seen)) == ["*****"] * 6 + ["shown-2", "shown-3"]
    shown = {"number": "shown-1", "token": "*****", "cards": [{"brand": "shown-2", "number": "*****"}]}
    variables = {variable.id.name: variable.value for variable in seen["variables"].results}
    for value in (*inputs_of("charge", seen), variables["order"], variables["same"]):
        assert json.loads(value.json_obj) == shown


@pytest.mark.parametrize(
    "body",
    ["return order", "order.number = order.cards[0].number\nawait issue()\nawait charge(order)\nreturn order.number"],
)
async def test_a_result_with_a_masked_field_is_not_returned_with_stars(body: str, tmp_path: Path) -> None:
    flows = program(body, tmp_path)
    async with serving(flows.main) as client:
        run = await client.start(flows.main, flows.Order(**ORDER))
        with pytest.raises(MaskedValue):
            await run.result(timeout=SECONDS)
    seen_by_clients(run.id)


@pytest.mark.parametrize("is_python", [True, False])
@pytest.mark.parametrize("way", ["receive", "on", "on_request"])
async def test_the_secret_field_of_an_event_is_masked(way: str, is_python: bool, tmp_path: Path) -> None:
    handler = f"""
    orders = []
    @{way}("paid")
    async def handle(paid: Order) -> str:
        orders.append(paid)
        return "thanks"
    await until(lambda: orders)
    order = orders[0]"""
    body = '\n    order = await receive("paid", Order)' if way == "receive" else handler
    body += """
    await note(order.token.get_secret_value()[:4])
    assert len(order.token.get_secret_value()) == 6
    return order.number
    """
    flows = module_of(SOURCE + main_with(body), tmp_path)
    order = ORDER | {"cards": []}
    content = flows.Order(**order) if is_python else order
    async with serving(flows.main) as client:
        run = await client.start(flows.main)
        if way == "on_request":
            assert await run.request("paid", content) == "thanks"
        else:
            await run.send_event("paid", content)
        assert await run.wait(SECONDS) == "COMPLETED"
        assert "shown-1" in str(seen_by_clients(run.id)["events"])
        if way == "receive":
            assert await run.result() == "shown-1"


async def test_the_input_of_a_job_is_masked_by_its_task(tmp_path: Path) -> None:
    flows = module_of(
        SOURCE + "@task(masked='card.number', reveals=True)\ndef check(card: Card) -> int: return len(card.number)",
        tmp_path,
    )
    async with serving(flows.check) as client:
        job = await client.run_task(flows.check, flows.Card(brand="shown", number="hush"))
        assert await job.result(timeout=SECONDS) == 4
    assert "shown" in inputs_of("check", seen_by_clients(job.id))[0].json_obj


@pytest.mark.parametrize("path", ["order.cards.numbre", "order.number.digits", "card.number"])
async def test_a_path_that_would_mask_nothing_is_refused(path: str, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=f"masked names {path}"):
        deploy(program("card = await issue()", tmp_path, path).main)


async def test_only_a_retry_gets_the_secret_of_a_checkpoint(tmp_path: Path) -> None:
    """09/E-3102"""
    source = """
@task(retries=1, backoff=Backoff(initial=0.01))
def log_in(context: WorkerContext = CONTEXT) -> None:
    got.append(context.checkpoint(lambda _: SecretStr(f"hush-{len(got)}")).get_secret_value())
    assert context.attempt_number
"""
    flows = module_of(SOURCE + source, tmp_path)
    async with serving(flows.log_in) as client:
        job = await client.run_task(flows.log_in)
        await job.result(timeout=SECONDS)
    assert flows.got == ["hush-0", "hush-0"]
    with LHConfig() as config:
        checkpoint = config.stub().GetCheckpoint(CheckpointId(task_run=seen_by_clients(job.id)["tasks"].results[0].id))
    assert b"hush" not in checkpoint.SerializeToString()


async def test_what_only_comes_back_from_a_task_is_not_shown(tmp_path: Path) -> None:
    """03/E-3121"""
    url = f"sqlite:///{tmp_path}/seats.db"
    SeatTable.metadata.create_all(session_at(url).get_bind())
    body = """seat = await create(url)\nawait change(url, seat, "seat.status = 'hu' + 'sh'")\nreturn seat.status[:2]"""
    header = "from tests.durable.values.library_types.seat_programs import *\n"
    main = module_of(header + main_with(body, "url: str"), tmp_path).main
    async with serving(main) as client:
        run = await client.start(main, url)
        assert await run.result(timeout=SECONDS) == "hu"
    seen_by_clients(run.id)


ENCRYPTED = """
import sqlalchemy as sa
from sqlalchemy import orm
def encrypt(text): return text[::-1]
class Reversed(sa.TypeDecorator):
    impl = sa.String
    cache_ok = True
    def process_bind_param(self, value, dialect): return value and encrypt(value)
    process_result_value = process_bind_param
class Lower(Reversed):
    cache_ok = True
    def process_bind_param(self, value, dialect): return value.lower()
    process_result_value = process_bind_param
class Base(orm.DeclarativeBase): ...
class Person(Base):
    __tablename__ = "person"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    name: orm.Mapped[str] = orm.mapped_column(Lower)
    iban: orm.Mapped[str] = orm.mapped_column(Reversed)
got = []
@task
def create() -> Person: return Person(name="shown", iban="hu" + "sh")
@task(reveals=True)
def save(url: str, person: Person) -> list[Person]:
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    Base.metadata.create_all(engine)
    with orm.Session(engine) as session:
        session.add(person)
        session.commit()
        return list(session.scalars(sa.select(Person)))
@task
def pay(iban: str) -> None: got.append(iban)
@task
def expired(url: str) -> Person:
    with orm.Session(sa.create_engine(url, poolclass=sa.NullPool)) as session, session.begin():
        return session.get_one(Person, 1)
"""


async def test_an_encrypted_column_is_masked(tmp_path: Path) -> None:
    """03/E-4507"""
    body = "new = await create()\nsaved = await save(url, new)\nawait pay(saved[0].iban)\nreturn saved[0].name"
    flows = module_of(ENCRYPTED + main_with(body, "url: str"), tmp_path)
    async with serving(flows.main) as client:
        run = await client.start(flows.main, f"sqlite:///{tmp_path}/people.db")
        assert await run.result(timeout=SECONDS) == "shown"
    assert flows.got == ["hush"]
    assert "shown" in str(seen_by_clients(run.id)["tasks"])


async def test_the_error_for_an_expired_row_says_to_pass_its_id(tmp_path: Path) -> None:
    body = "await save(url, await create())\nperson = await expired(url)\nreturn person.name"
    flows = module_of(ENCRYPTED.replace("(Reversed)\n", "()\n") + main_with(body, "url: str"), tmp_path)
    async with serving(flows.main) as client:
        run = await client.start(flows.main, f"sqlite:///{tmp_path}/people.db")
        with pytest.raises(RunFailed, match="Pass its id"):
            await run.result(timeout=SECONDS)
