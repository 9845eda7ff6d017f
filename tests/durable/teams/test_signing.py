"""A team signs all the versions that it needs for a new key, and no version of another team (03/E-5462)."""

import json

from littlehorse.client import Client
from tests.durable.teams.company import Company
from tests.support.driver import DEADLINE_SECONDS

OLD, NEW, OTHER = "old" * 12, "new" * 12, "other" * 8
SHIPPING = """
application("shipping")

@workflow
async def ship() -> str:
    return "post".title().swapcase()
"""
ORDERS = """
application("orders")

@external_workflow
async def ship() -> str: ...

@workflow
async def checkout() -> str:
    return (await ship()).swapcase()
"""


def signed(company: Company, options: str) -> list[str]:
    output = company.lh(f"workflows sign --yes -o json {options}", LHC_CODE_KEY=NEW)
    content, _ = json.JSONDecoder().raw_decode(output, output.rindex("{", 0, output.index('"versions"')))
    return [f"{row['workflow']} {row['version']}" for row in content["versions"]]


def test_a_version_is_signed_although_its_only_caller_is_idle(company: Company, client: Client) -> None:
    company.release(shipping=SHIPPING).deploy(LHC_CODE_KEY=OLD)
    company.release(orders=ORDERS).roll_out(LHC_CODE_KEY=OTHER)
    second = company.release(shipping=SHIPPING.replace("ship()", "ship(country: str)"))
    second.deploy(LHC_CODE_KEY=f"{NEW},{OLD}")
    assert signed(company, "") == ["ship 0.0"]
    second.work(LHC_CODE_KEY=NEW)
    assert client.start("checkout").result(timeout=DEADLINE_SECONDS) == "Post"


def test_an_admin_signs_one_application(company: Company, client: Client) -> None:
    company.release(shipping=SHIPPING).deploy(LHC_CODE_KEY=OLD)
    company.release(orders=ORDERS).deploy(LHC_CODE_KEY=OTHER)
    client.start("checkout")
    assert signed(company, "--application shipping") == ["ship 0.0"]
    assert "There is no application" in company.lh("workflows sign --application shiping", 1, LHC_CODE_KEY=NEW)
