"""An application catches the exceptions of another, and the owner cannot change them under it (02/E-4262)."""

import importlib
from pathlib import Path

import pytest

from littlehorse.client import Client
from littlehorse.testing import World
from tests.durable.teams.company import IMPORTS, Company
from tests.support.driver import DEADLINE_SECONDS

CLASSES = """
class PayError(Exception): ...

class Declined(PayError):
    def __init__(self, reason: str) -> None:
        self.reason = reason
"""
PAYMENTS = f"""
application("payments")
{CLASSES}
@task
async def pay() -> None:
    raise Declined("stolen")
"""
IMPORTED = "from payments import Declined, PayError, pay"
CHECKOUT = """
application("orders")

@workflow
async def checkout() -> str:
    try:
        await pay()
    except Declined as error:
        return error.reason
    except PayError:
        return "failed"
    return "paid"
"""


@pytest.mark.parametrize("kind", ["task", "workflow"])
@pytest.mark.parametrize("way", ["source", "installed", "declared"])
def test_a_caught_exception_stays_caught(company: Company, client: Client, kind: str, way: str) -> None:
    payments = PAYMENTS.replace("@task", f"@{kind}")
    if way == "declared":
        orders = company.release(orders=f"{CLASSES}\n@external_{kind}\nasync def pay() -> None: ...{CHECKOUT}")
    elif way == "installed":
        path = "import os, sys\nsys.path.append(os.path.abspath('site-packages'))\n"
        orders = company.release(orders=path + IMPORTED + CHECKOUT, payments=payments)
        (orders.folder / "site-packages").mkdir()
        (orders.folder / "payments.py").rename(orders.folder / "site-packages/payments.py")
    else:
        orders = company.release(orders=IMPORTED + CHECKOUT, payments=payments)
    worker = company.release(payments=payments).roll_out()
    orders.roll_out()
    assert client.start("checkout").result(timeout=DEADLINE_SECONDS) == "stolen"

    renamed = payments.replace("Declined", "Refused")
    refusal = company.release(payments=renamed).refusal("--check")
    assert "application orders, used by its future runs: exception payments.Declined: no class has" in refusal
    refusal = company.release(payments=payments.replace("(PayError)", "(Exception)").replace("reason", "why")).refusal()
    assert "no longer a PayError" in refusal
    assert "no longer has the attribute reason" in refusal

    worker.stop()
    company.release(moved=renamed + "Declined = Refused").roll_out()
    assert client.start("checkout").result(timeout=DEADLINE_SECONDS) == "stolen"


def test_an_exception_is_protected_on_its_way_through_a_third_application(company: Company) -> None:
    shipping = f'{IMPORTED}\napplication("shipping")\n@workflow\nasync def ship() -> None:\n    await pay()'
    company.release(payments=PAYMENTS).deploy()
    company.release(shipping=shipping, payments=PAYMENTS).deploy()
    orders = "from shipping import Declined, PayError, ship as pay" + CHECKOUT
    company.release(orders=orders, shipping=shipping, payments=PAYMENTS).deploy()
    assert (
        "checkout in the application orders" in company.release(payments=PAYMENTS.replace("Declined", "No")).refusal()
    )


@pytest.mark.parametrize("kind", ["task", "workflow"])
def test_a_new_caller_cannot_catch_a_class_of_an_outdated_copy(company: Company, kind: str) -> None:
    payments = PAYMENTS.replace("@task", f"@{kind}")
    company.release(payments=payments.replace("Declined", "Refused")).deploy()
    assert "payments.Declined: no class" in company.release(orders=IMPORTED + CHECKOUT, payments=payments).refusal()


@pytest.mark.parametrize("kind", ["task", "workflow"])
def test_a_world_catches_a_declared_exception(
    world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, kind: str
) -> None:
    declared = f"{CLASSES}\n@external_{kind}\nasync def pay() -> None: ...{CHECKOUT}"
    (tmp_path / f"raising_{kind}.py").write_text(IMPORTS + PAYMENTS.replace("@task", f"@{kind}(name='pay-in-world')"))
    (tmp_path / f"catching_{kind}.py").write_text(
        IMPORTS + declared.replace(f"_{kind}", f"_{kind}(name='pay-in-world')")
    )
    monkeypatch.syspath_prepend(tmp_path)
    world.allow(importlib.import_module(f"raising_{kind}"))
    assert world.start(importlib.import_module(f"catching_{kind}").checkout).result() == "stolen"


@pytest.mark.parametrize("way", ["imported", "declared", "through a workflow"])
def test_an_old_worker_raises_the_renamed_exception(company: Company, client: Client, way: str) -> None:
    """04/E-5450: only the owner's new release has the alias, and none of its workers runs yet."""
    payments, kind = PAYMENTS, "task"
    if way == "through a workflow":
        payments = (
            PAYMENTS.replace("def pay", "def charge") + "@workflow\nasync def pay() -> None:\n    await charge()\n"
        )
        kind = "workflow"
    company.release(payments=payments).roll_out()
    renamed = payments.replace("Declined", "Refused") + "Declined = Refused"
    company.release(payments=renamed).deploy()
    head = IMPORTED if way == "imported" else f"{CLASSES}\n@external_{kind}\nasync def pay() -> None: ..."
    copy = {"payments": renamed} if way == "imported" else {}
    company.release(orders=(head + CHECKOUT).replace("Declined", "Refused"), **copy).roll_out()
    assert client.start("checkout").result(timeout=DEADLINE_SECONDS) == "stolen"


@pytest.mark.parametrize("caught", ["Declined", "Refused"])
def test_an_old_worker_raises_the_renamed_exception_in_a_child(company: Company, client: Client, caught: str) -> None:
    """03/E-6410: the child's own code raises it, and the caller knows the class by either name."""
    payments = PAYMENTS.replace("@task", "@workflow")
    company.release(payments=payments).roll_out()
    renamed = payments.replace("Declined", "Refused") + "Declined = Refused"
    company.release(payments=renamed).deploy()
    orders = f"{CLASSES}\n@external_workflow\nasync def pay() -> None: ...{CHECKOUT}"
    company.release(orders=orders.replace("Declined", caught)).roll_out()
    assert client.start("checkout").result(timeout=DEADLINE_SECONDS) == "stolen"
