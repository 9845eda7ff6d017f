"""What passes between applications arrives as it was meant, and a deployment names the callers that it would break."""

import json

import pytest

from littlehorse._connection.reads import Call
from littlehorse.client import Client, ClientError
from littlehorse.durable import external_workflow
from littlehorse.model import ListTaskRunsRequest
from littlehorse.workflow import Workflow, WorkflowThread
from tests.durable.teams.company import Company
from tests.support.driver import DEADLINE_SECONDS

FIELD = "flagged: bool = False"
ALIASED = 'is_fraud: bool = field(default=False, metadata={"formerly": "flagged"})'
VERDICT = f"""
@dataclass
class Verdict:
    score: int
    {FIELD}
"""
PAYMENTS = f"""
application("payments")
{VERDICT}
class Unknown(Exception): ...

@task(retries=2, timeout=30)
async def screen(order: str) -> Verdict:
    if not order:
        raise Unknown()
    return Verdict(97, True)
"""
DECLARED = VERDICT + "\n@external_task\nasync def screen(number: str) -> Verdict: ..."
IMPORTED = "from payments import Unknown, screen"
CHECKOUT = """
application("orders")

@workflow
async def checkout() -> str:
    return "held" if (await screen("o-1")).flagged else "shipped"
"""


def unnamed(source: str) -> str:
    return source.replace("application(", "str(")


def outcome(client: Client) -> object:
    return client.start("checkout").result(timeout=DEADLINE_SECONDS)


@pytest.mark.parametrize(
    ("payments", "orders", "caller"),
    [
        (PAYMENTS, IMPORTED + CHECKOUT, "orders"),
        (PAYMENTS, DECLARED + CHECKOUT, "orders"),
        (unnamed(PAYMENTS), unnamed(DECLARED + CHECKOUT), None),
    ],
    ids=["imported", "declared", "unnamed"],
)
def test_a_renamed_field_needs_its_alias(
    company: Company, client: Client, payments: str, orders: str, caller: str | None
) -> None:
    """02/E-4204, E-4208: the caller has no open run."""
    company.release(payments=payments).deploy()
    company.release(orders=orders, payments=payments).roll_out()
    renamed = company.release(payments=payments.replace("flagged", "is_fraud"))
    (breaking_change,) = json.loads(renamed.refusal("--check -o json"))["harms"]
    assert (breaking_change.get("application"), breaking_change["workflow"], breaking_change["text"].split()[0]) == (
        caller,
        "checkout",
        "result.flagged",
    )
    company.release(payments=payments.replace(FIELD, ALIASED)).roll_out()
    assert outcome(client) == "held"
    renamed.deploy("--force")
    assert (
        "result.flagged is not sent by the deployed code" in company.release(orders=orders, payments=payments).refusal()
    )


@pytest.mark.parametrize(
    "orders",
    [
        DECLARED.replace(FIELD, f'{FIELD}\n    note: str = ""') + CHECKOUT,
        DECLARED.replace("-> Verdict", "-> dict") + CHECKOUT.replace(".flagged", '.get("flagged")'),
    ],
    ids=["further field", "dict"],
)
def test_a_loose_declaration_works_and_gets_no_renamed_field(company: Company, client: Client, orders: str) -> None:
    """02/E-4204, E-4208: no worker would rename the field for it."""
    company.release(payments=PAYMENTS).roll_out()
    company.release(orders=unnamed(orders)).roll_out()
    assert outcome(client) == "held"
    company.release(payments=PAYMENTS).deploy()
    assert "is named flagged in the run" in company.release(payments=PAYMENTS.replace(FIELD, ALIASED)).refusal()


def test_a_loose_declaration_must_not_lose_a_field(company: Company) -> None:
    """02/E-4204: the task would drop a field of its input, or the caller would miss a renamed one of the result."""
    echo = "@task\nasync def echo(verdict: Verdict) -> None: ...\n"
    company.release(payments=PAYMENTS.replace(FIELD, ALIASED) + echo).deploy()
    further = '\n    note: str = ""'
    sender = VERDICT.replace(FIELD, ALIASED + further) + echo.replace("@task", "@external_task")
    sender += "@workflow\nasync def checkout() -> None:\n    await echo(Verdict(1, note='urgent'))"
    assert "verdict.note" in company.release(orders=sender).refusal()
    reader = DECLARED.replace(FIELD, FIELD + further) + CHECKOUT
    assert "result.note" in company.release(orders=unnamed(reader)).refusal()


def test_a_declaration_may_have_the_names_of_the_owner_as_aliases(company: Company, client: Client) -> None:
    """02/E-4204."""
    model = "from pydantic import BaseModel, Field\nclass Card(BaseModel):\n    {}\n"
    echo = "@task\nasync def echo(card: Card) -> Card:\n    return Card(lastDigits=card.lastDigits + '2')\n"
    company.release(payments=model.format("lastDigits: str = ''") + echo).roll_out()
    declared = model.format("digits: str = Field('', alias='lastDigits')") + echo.replace("@task", "@external_task")
    checkout = "@workflow\nasync def checkout() -> str:\n    return (await echo(Card(lastDigits='4'))).digits"
    company.release(orders=declared + checkout).roll_out()
    assert outcome(client) == "42"


DEFAULTS = """
application("payments")

@task
async def price(cents: int, currency: str = "old", note: str | None = "old", tags: tuple[str, ...] = ("old",)) -> str:
    return f"{currency} {note} {tags[0]}"
"""
PRICES = """
from payments import price

application("orders")

@workflow
async def checkout() -> list[str]:
    return [await price(1), await price(2, "old", None), *await each([price(3, note="own")], at_once=2)]
"""


@pytest.mark.parametrize("kind", ["task", "workflow"])
def test_an_omitted_argument_gets_the_default_of_the_owner(company: Company, client: Client, kind: str) -> None:
    """04/E-4265."""
    payments = DEFAULTS.replace("@task", f"@{kind}")
    company.release(payments=payments).deploy()
    company.release(orders=PRICES, payments=payments).roll_out()
    company.release(payments=payments.replace("old", "new")).roll_out()
    assert outcome(client) == ["new new new", "old None new", "new own new"]
    required = company.release(payments=payments.replace('note: str | None = "old"', "*, note: str | None"))
    assert "note has no default any more" in required.refusal()
    required.deploy("--force")
    assert "note has no default any more" in company.release(orders=PRICES, payments=payments).refusal()


@pytest.mark.parametrize("kind", ["task", "workflow"])
def test_a_rescue_recognises_calls_with_omitted_arguments(company: Company, client: Client, kind: str) -> None:
    """04/E-4265."""
    payments = DEFAULTS.replace("@task", f"@{kind}")
    orders = PRICES.replace("return", "prices =") + "    return [prices[7].title()]"
    company.release(payments=payments.replace("old", "new")).roll_out()
    worker = company.release(orders=orders, payments=payments).roll_out()
    run = client.start("checkout")
    with pytest.raises(ClientError, match="IndexError"):
        run.result(timeout=DEADLINE_SECONDS)
    worker.stop()
    company.release(orders=orders.replace("7", "0"), payments=payments).roll_out()
    company.lh(f"runs rescue {run.id} --migrate")
    assert run.result(timeout=DEADLINE_SECONDS) == ["New New New"]


OPTIONS = """
application("orders")

@workflow
async def checkout() -> None:
    await screen("first")
    await asyncio.gather(screen("second"), screen.with_options(retries=2)("third"))
    await screen("")
"""


@pytest.mark.parametrize(
    ("orders", "timeout"),
    [
        (IMPORTED + OPTIONS, 45),
        (DECLARED + OPTIONS, 45),
        (DECLARED.replace("@external_task", "@external_task(timeout=50)") + OPTIONS, 50),
        (unnamed(DECLARED + OPTIONS), 60),
    ],
    ids=["imported", "declared", "declared with a timeout", "unnamed"],
)
def test_the_options_of_the_owner_apply(
    company: Company, client: Client, call: Call, orders: str, timeout: int
) -> None:
    """04/E-4210: without a deployment of the caller, and also after a rescue."""
    company.release(payments=PAYMENTS).deploy()
    company.release(orders=orders, payments=PAYMENTS).roll_out()
    company.release(payments=PAYMENTS.replace("retries=2, timeout=30", "timeout=45")).roll_out()
    run = client.start("checkout")
    with pytest.raises(ClientError, match="Unknown"):
        run.result(timeout=DEADLINE_SECONDS)
    run.rescue()
    with pytest.raises(ClientError, match="Unknown"):
        run.result(timeout=DEADLINE_SECONDS)
    tasks = call("ListTaskRuns", ListTaskRunsRequest(wf_run_id={"id": run.id})).results
    options = sorted((it.total_attempts, it.timeout_seconds) for it in tasks if it.task_def_id.name == "screen")
    assert options == [(1, timeout)] * 4 + [(3, timeout)]


def test_a_caller_keeps_the_major_version_that_it_can_read(company: Company, client: Client) -> None:
    """02/E-4205."""
    payments = PAYMENTS.replace("@task(retries=2, timeout=30)", "@workflow")
    declared = DECLARED.replace("external_task", "external_workflow").replace("number", "order") + CHECKOUT
    orders = company.release(orders=declared)
    assert "starts screen, which is not deployed" in orders.refusal()
    company.release(payments=payments).deploy()
    orders.roll_out()
    renamed = company.release(payments=payments.replace("flagged", "is_fraud").replace("97, True", "0, False"))
    assert "keeps starting major version 0 of screen" in renamed.deploy()
    renamed.work()
    assert "starts screen in version 0.0" in orders.deploy()
    assert outcome(client) == "held"
    company.release(orders=declared.replace("flagged", "is_fraud")).roll_out()
    assert outcome(client) == "shipped"


def test_an_external_workflow_may_have_been_built_with_the_contract(
    company: Company, client: Client, call: Call
) -> None:
    """09/E-4232."""

    def double(thread: WorkflowThread) -> None:
        thread.complete(thread.declare_int("cents").required().multiply(2))

    call("PutWfSpec", Workflow("double", double).compile())
    orders = """
        @external_workflow(name="double")
        async def twice(cents: int) -> int: ...

        @workflow
        async def checkout() -> int:
            return await twice(20) + 2
    """
    assert (
        "it has no variable euros; it requires cents"
        in company.release(orders=orders.replace("cents", "euros")).refusal()
    )
    company.release(orders=orders).roll_out()
    assert outcome(client) == 42

    @external_workflow(name="double")
    async def twice(cents: int) -> int: ...

    assert client.start(twice, 4).result(timeout=DEADLINE_SECONDS) == 8
    with pytest.raises(NotImplementedError, match="external workflow"):
        twice(4)
