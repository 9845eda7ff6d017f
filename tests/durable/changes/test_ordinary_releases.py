"""New handlers, new members of enums, and the rollback of an optional parameter need no `--force`."""

import pytest

from littlehorse.worker import Workers
from littlehorse.worker.compatibility.unknown_members import lacks_member
from tests.durable.changes.company import WORLD, Company, Edits, result_of, until_it_says
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.anyio

SUBSCRIPTION = """
@dataclass
class Pause:
    days: int

class Account:
    plan = "basic"

    def change(self, plan: str) -> None:
        self.plan = plan

@task
async def mail_N(text: str) -> None:
    WORLD.call("mail", text)

@workflow
async def main_N(price: int) -> str:
    account = Account()
    # variables

    @on_request("plan-N")
    def plan() -> str:
        return account.plan

    # handlers
    while await receive("renew-N", bool):
        pass  # loop
    return f"{account.plan} {price}"
"""
PAUSE = """@on_request("pause-N")
    async def pause(request: Pause, unit: str = "days") -> str:
        nonlocal paused
        paused += request.days
        await mail_N(f"paused {account.plan}")
        return f"{paused} {unit}"
"""
WITH_PAUSE = {"# variables": "paused = 0", "# handlers": PAUSE, "{price}": "{price} {paused}"}


async def waiting_subscription(company: Company):
    company.program = SUBSCRIPTION
    await company.deploy()
    async with company.workers():
        run = await company.start(price=9)
        assert await run.request(company.name("plan"), timeout=DEADLINE_SECONDS) == "basic"
    return run


async def test_a_migration_adds_handlers_and_their_variables(company: Company) -> None:
    """03/E-2470"""
    edits = WITH_PAUSE | {"    while await": '    on("change-N")(account.change)\n    while await'}
    run = await waiting_subscription(company)
    async with company.workers(edits):
        await company.deploy(edits, "--migrate")
        await run.send_event(company.name("change"), "team")
        assert await run.request(company.name("plan"), timeout=DEADLINE_SECONDS) == "team"
        assert await run.request(company.name("pause"), {"days": 3}, timeout=DEADLINE_SECONDS) == "3 days"
    async with company.workers(edits):  # from its rows
        assert await run.request(company.name("pause"), {"days": 4}, timeout=DEADLINE_SECONDS) == "7 days"
        await run.send_event(company.name("renew"), False)
        assert await result_of(run) == "team 9 7"
    assert WORLD.subjects("mail") == ["paused team"] * 2


@pytest.mark.parametrize(
    ("edits", "reason"),
    [
        ({"# handlers": 'if price > 5:\n        on("change-N")(account.change)'}, "lack the handler of change"),
        (WITH_PAUSE | {"pass  # loop": "paused += 1"}, "lack a value for paused"),
        (WITH_PAUSE | {"# variables": "paused = price"}, "lack a value for paused"),
    ],
)
async def test_a_run_stays_if_its_past_would_matter(company: Company, edits: Edits, reason: str) -> None:
    """03/E-2470"""
    await waiting_subscription(company)
    async with company.workers(edits):
        assert reason in await company.deploy(edits, "--migrate", exit_code=1)


SCREENING = """
from typing import Literal
from pydantic import BaseModel

class Risk(Enum):
    LOW = "low"
    # more

class Report(BaseModel):
    risks: list[Risk | None]

@task
async def screen_N() -> Risk:
    return list(Risk)[-1]

@task
async def report_N() -> Report:
    return Report(risks=list(Risk))

@task
async def grade_N() -> Literal["a", "b"]:
    return "a"

@task
async def file_N(risk: Risk) -> str:
    return risk.name

@workflow
async def main_N() -> str:
    await receive("go-N", bool)
    risk, report, grade = await screen_N(), await report_N(), await grade_N()
    await receive("again-N", bool)
    return f"{await file_N(risk)} {await file_N(report.risks[-1])} {len(Risk)}"
"""
NEW_MEMBER = {"# more": 'HIGH = "high"'}


async def test_open_runs_take_a_new_member_of_an_enum(company: Company, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-2460"""
    company.program = SCREENING
    await company.deploy()
    run = await company.start()
    assert 'may be "c"' in await company.deploy({'"a", "b"': '"a", "b", "c"'}, exit_code=1)
    await company.deploy(NEW_MEMBER)
    assert "may get the new member Risk.HIGH" in caplog.text
    async with company.workers(NEW_MEMBER):
        await run.send_event(company.name("go"), True)
        await until_it_says(run, company.name("again"))
    async with company.workers():  # the server passes the member on to the next task
        await run.send_event(company.name("again"), True)
        await until_it_says(run, "needs a newer worker")
    async with company.workers(NEW_MEMBER):
        assert await result_of(run) == "HIGH HIGH 1"


async def test_an_old_worker_leaves_a_new_member_to_a_new_one(company: Company) -> None:
    """03/E-2460: in a result, and in an event whose class is the worker's own."""
    edits = {"class Report": "def remember(name):\n    Risk.seen = name\n\nclass Report", 'go-N", bool': 'go-N", Risk'}
    company.program = SCREENING
    await company.deploy(edits)
    old = await company.start()
    await company.deploy(edits | NEW_MEMBER, "--force")
    new = await company.start()
    tasks = [
        definition for definition in company.definitions(edits | NEW_MEMBER) if definition.name != company.workflow
    ]
    steps = company.definitions(edits)[-1].compile().steps
    async with Workers(tasks), Workers(steps):
        await old.send_event(company.name("go"), "low")
        await new.send_event(company.name("go"), "high")
        for run in (old, new):
            await run.send_event(company.name("again"), True)
        await until_it_says(old, "lacks a member of an enum")
        await until_it_says(new, "lacks a member of an enum")
    async with company.workers(edits | NEW_MEMBER):
        assert [await result_of(run) for run in (old, new)] == ["HIGH HIGH 2"] * 2


MAIL = """
@task
def mail_N(to: str) -> str:
    return "sent"

@workflow
async def main_N() -> str:
    await receive("go-N", bool)
    return await mail_N("customer")
"""
LANGUAGE = {"to: str": 'to: str, language: str = "en"'}


async def test_an_optional_parameter_is_rolled_back(company: Company) -> None:
    """02/E-2443"""
    company.program = MAIL
    await company.deploy()
    await company.deploy(LANGUAGE)
    run = await company.start()
    await company.lh("rollback", company.file())
    async with company.workers():
        await run.send_event(company.name("go"), True)
        assert await result_of(run) == "sent"


@pytest.mark.parametrize("call", ['mail_N("customer", "de")', 'mail_N("customer", language="de")', 'mail_N(*"ab")'])
async def test_a_parameter_that_runs_pass_is_not_dropped(company: Company, call: str) -> None:
    """02/E-2443"""
    company.program = MAIL
    await company.deploy(LANGUAGE | {'mail_N("customer")': call})
    run = await company.start()
    assert "language is sent by the run" in await company.deploy(exit_code=1)
    await company.deploy({}, "--force")
    async with company.workers():
        await run.send_event(company.name("go"), True)
        await until_it_says(run, "has no parameter language")


CHECKOUT = """
@dataclass
class Price:
    cents: int

@task
async def price_N() -> Price:
    return Price(5)

async def helper():
    return await price_N()

@workflow
async def main_N() -> None:
    await receive("begin-N", bool)
    for _ in range(1):
        await price_N()
        pass  # loop
    await receive("go-N", bool)
    pass  # end
"""
RENAMED = {"cents": "amount"}


@pytest.mark.parametrize(
    ("edits", "is_passed"),
    [
        ({}, True),
        ({"pass  # end": "await price_N()"}, False),
        ({"pass  # loop": 'await receive("go-N", bool)'}, False),
        ({"pass  # end": "await helper()"}, False),
        ({"await price_N()\n        pass": "later = price_N()", "pass  # end": "await later"}, False),
        (
            {'    await receive("go-N", bool)': '    try: await receive("go-N", bool)\n    finally: await price_N()'},
            False,
        ),
    ],
    ids=["passed", "again", "in a loop", "in a helper", "awaited later", "in finally"],
)
async def test_a_task_that_all_runs_have_passed_may_change(company: Company, edits: Edits, is_passed: bool) -> None:
    """03/E-2455"""
    company.program = CHECKOUT
    await company.deploy(edits)
    async with company.workers(edits):
        run = await company.start()
        await company.deploy(edits | RENAMED, "--check", exit_code=1)
        await run.send_event(company.name("begin"), True)
        await until_it_says(run, company.name("go"))
    await company.deploy(edits | RENAMED, "--check", exit_code=int(not is_passed))


CATCHING = """
class Declined(Exception):
    pass

@task
async def charge_N() -> None:
    raise Declined

@workflow
async def main_N() -> None:
    try:
        await charge_N()
    except Declined:
        pass
    await receive("go-N", bool)
"""


async def test_the_exception_of_a_passed_task_keeps_its_name(company: Company) -> None:
    """03/E-2455: a new run would not catch what an old worker raises during the rollout."""
    company.program = CATCHING
    await company.deploy()
    async with company.workers():
        await until_it_says(await company.start(), company.name("go"))
    assert "Keep the old name" in await company.deploy({"Declined": "Refused"}, "--check", exit_code=1)


def test_an_error_that_is_its_own_cause_lacks_no_member() -> None:
    """A validator may raise it, and the worker follows the causes in its event loop."""
    error = ValueError("no price")
    error.__cause__ = error
    assert not lacks_member(error)
