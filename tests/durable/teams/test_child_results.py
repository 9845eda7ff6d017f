"""A compatible change of a workflow's result reaches the callers that are already deployed (02/E-5440, 03/E-5441)."""

import pytest

from littlehorse._connection.reads import Call
from littlehorse.client import Client
from littlehorse.workflow import Workflow
from tests.durable.teams.company import Company
from tests.support.driver import DEADLINE_SECONDS

PARCEL = """
from datetime import datetime
from typing import Annotated
from zoneinfo import ZoneInfo
from pydantic import AliasChoices, BaseModel, Field, SecretStr

class Parcel(BaseModel):
    carrier: str = "unset"
    due: datetime | None = None
    pin: SecretStr | None = None
"""
SHIPPING = f"""{PARCEL}
application("shipping")

@workflow
async def ship() -> TYPE:
    parcel = Parcel(carrier="post", due=datetime(2030, 1, 1, tzinfo=ZoneInfo("Asia/Tokyo")), pin="hun" + "ter")
    return VALUE
"""
ORDERS = f"""{PARCEL}
application("orders")

@external_workflow
async def ship() -> TYPE: ...

@workflow
async def checkout() -> str:
    result = await ship()
    return READ
"""


def program(source: str, type: str = "Parcel", value: str = "parcel", read: str = "result.carrier") -> str:
    return source.replace("TYPE", type).replace("VALUE", value).replace("READ", read)


def renamed(source: str) -> str:
    """Renames all fields, adds another, and changes the carrier."""
    for old, rest in (
        ("carrier", 'str = "unset"'),
        ("due", "datetime | None = None"),
        ("pin", "SecretStr | None = None"),
    ):
        type, _, default = rest.partition(" = ")
        field = f'new_{old}: {type} = Field({default}, validation_alias=AliasChoices("new_{old}", "{old}"))'
        source = source.replace(f"{old}: {rest}", field).replace(f"{old}=", f"new_{old}=")
    return with_weight(source).replace("post", "embargo")


def with_weight(source: str) -> str:
    return source.replace("(BaseModel):", "(BaseModel):\n    weight: int = 0")


@pytest.mark.parametrize(
    ("type", "value", "part"),
    [
        ("Parcel", "parcel", "result"),
        ("dict[str, list[Parcel | None]]", '{"new_due": [None, parcel]}', "result['new_due'][1]"),
    ],
)
def test_a_caller_follows_renamed_fields(company: Company, client: Client, type: str, value: str, part: str) -> None:
    """The time zone is a type note, and the mask has a path. Both name their fields too."""
    shipping = program(SHIPPING, type, value)
    company.release(shipping=shipping).roll_out()
    orders = company.release(orders=program(ORDERS, type, read=f'f"{{{part}.carrier}} {{{part}.due.tzinfo}}"'))
    orders.roll_out()
    assert company.release(shipping=renamed(shipping)).deploy().startswith("KIND NAME VERSION workflow ship 0.1")
    run = client.start("checkout")
    assert run.result(timeout=DEADLINE_SECONDS) == "embargo Asia/Tokyo"
    assert "hunter" not in company.lh(f"runs describe {run.id} -o json")
    assert orders.deploy().startswith("KIND NAME VERSION workflow checkout 0.0")

    without_alias = renamed(shipping).replace(', "carrier")', ")").replace("embargo", "later")
    assert "keeps starting major version 0" in company.release(shipping=without_alias).deploy()
    assert client.start("checkout").result(timeout=DEADLINE_SECONDS) == "embargo Asia/Tokyo"


@pytest.mark.parametrize(("declared", "read"), [("Parcel", "result.carrier"), ("dict", "result.get('carrier', '')")])
def test_a_child_is_rescued_with_renamed_fields(company: Company, client: Client, declared: str, read: str) -> None:
    """03/E-1393: unless its parent reads a plain dict, whose keys the server does not rename."""
    company.release(shipping=program(SHIPPING, value="[parcel][1]")).roll_out()
    company.release(orders=program(ORDERS, declared, read=read)).roll_out()
    run = client.start("checkout")
    run.wait(DEADLINE_SECONDS)
    (child,) = client.runs("ship")
    company.release(shipping=renamed(program(SHIPPING))).deploy()
    if declared == "dict":
        assert "Its parent expects the old result" in company.lh(f"runs rescue {child.id} --migrate", 1)
    else:
        company.lh(f"runs rescue {child.id} --migrate")
        assert run.result(timeout=DEADLINE_SECONDS) == "embargo"


@pytest.mark.parametrize(
    ("type", "declared"), [("tuple[Parcel, int]",) * 2, ("list[Parcel | int]",) * 2, ("Parcel", "dict")]
)
@pytest.mark.slow
def test_a_caller_stays_if_the_server_cannot_rename_a_field(company: Company, type: str, declared: str) -> None:
    shipping = program(SHIPPING, type)
    company.release(shipping=shipping).deploy()
    company.release(orders=program(ORDERS, declared, read="str(result)")).deploy()
    assert "workflow ship 1.0" in company.release(shipping=renamed(shipping)).deploy()


@pytest.mark.slow
def test_a_caller_in_another_language_stays(company: Company, call: Call) -> None:
    company.release(shipping=program(SHIPPING)).deploy()
    company.release(orders=program(ORDERS)).deploy()
    call("PutWfSpec", Workflow("legacy", lambda thread: thread.run_wf("ship", {})).compile())
    assert "workflow ship 1.0" in company.release(shipping=renamed(program(SHIPPING))).deploy()


@pytest.mark.parametrize("first", ["shipping", "billing"])
@pytest.mark.slow
def test_no_new_field_is_lost_on_its_way_to_a_third_application(company: Company, first: str) -> None:
    bill = "async def bill(parcel: Parcel) -> str: ..."
    sources = {"shipping": program(SHIPPING), "billing": f'{PARCEL}\napplication("billing")\n@task\n{bill}'}
    for source in sources.values():
        company.release(app=source).deploy()
    company.release(orders=program(ORDERS, read="await bill(result)") + f"\n@external_task\n{bill}").deploy()
    shipping, billing = (company.release(app=with_weight(source)) for source in sources.values())
    if first == "shipping":
        assert "workflow ship 0.1" in shipping.deploy()
        assert "so bill would get its default instead" in billing.refusal()
    else:
        billing.deploy()
        assert "workflow ship 1.0" in shipping.deploy()
