"""What happens to versions and to open runs when the environments of the deployer and of the workers differ."""

import pytest

from tests.durable.calls.company import Company
from tests.durable.calls.generator import SHARED_MODULES
from tests.support.driver import eventually

CHANGED_TABLE = """
from littlehorse.durable import emit, receive, task, workflow
from shop import kit

CONFIG = {"mode": "dry-run"}
kit.override(CONFIG, "mode", "MODE")


@task
def note(text: str) -> str:
    return text


@workflow
async def pay() -> list[str]:
    first = await note(CONFIG["mode"])
    await emit("begun", first)
    await receive("go")
    return [first, CONFIG["mode"]]
"""

CHOSEN_COROUTINE = """
import os

from littlehorse.durable import task, workflow


@task
def note(text: str) -> str:
    return text


async def check() -> str:
    return await note("checked")


async def allow() -> str:
    return await note("allowed")


approve = check if os.getenv("STAGE") == "production" else allow


@workflow
async def pay() -> str:
    return await approve()
"""

BANK = """
import os

from littlehorse.durable import emit, receive, task, workflow


@task
def note(text: str) -> str:
    return text


class Bank:
    def __init__(self, key):
        self.key = key

    async def pay(self):
        await emit("begun", await note(self.key))
        await receive("go")
        return await note(self.key)


bank = Bank(os.getenv("KEY"))


@workflow
async def pay() -> str:
    return await bank.pay()
"""


def test_an_object_with_an_awaited_method_has_the_data_of_each_release_of_its_worker(company: Company) -> None:
    """03/E-3314."""
    company.write({"app": BANK})
    assert "stores" not in company.deploy(KEY="planted-secret")
    with company.client() as client:
        with company.working(KEY="first"):
            run, moved = client.start("pay"), client.start("pay")
            assert run.event("begun") == moved.event("begun") == "first"
        company.write({"app": BANK.replace("return await note(self.key)", 'return await note(self.key + "!")')})
        company.deploy()
        with company.working(KEY="new"):
            assert moved.migrate()
            moved.send_event("go")
            assert moved.result() == "new!"
        company.write({"app": BANK.replace("self.key", "self.token")})
        with pytest.raises(AssertionError, match=r"attribute shop\.app\.Bank\.key"):
            company.deploy()
        company.write({"app": BANK.replace("await bank.pay()", 'await note("no bank")')})
        company.deploy()
        with company.working(KEY="second"):
            run.send_event("go")
            assert run.result() == "second"
    assert not company.has_stored("planted-secret")


def test_a_run_keeps_the_values_of_its_first_worker(company: Company) -> None:
    """03/E-3312."""
    company.write({**SHARED_MODULES, "app": CHANGED_TABLE})
    company.deploy()
    with company.client() as client:
        with company.working(MODE="live"):
            earlier = client.start("pay")
            assert earlier.event("begun") == "live"
        with company.working(MODE="paused"):
            later = client.start("pay")
            for run in (earlier, later):
                run.send_event("go")
            assert earlier.result() == ["live", "live"]
            assert later.result() == ["paused", "paused"]


def test_a_worker_declines_code_that_another_environment_has_chosen(company: Company) -> None:
    """03/E-3313."""
    company.write({"app": CHOSEN_COROUTINE})
    assert "approve" in company.deploy()
    with company.client() as client, company.working(STAGE="production"):
        declined = client.start("pay")
        reason = "of pay: the environment has given shop.app.approve another value"
        eventually(lambda: reason in company.worker_log() or None, "the worker's refusal", 120)
        assert "its workers begin no run of this version" in company.deploy()
        company.deploy(STAGE="production")
        assert client.start("pay").result() == "checked"
        assert declined.status() == "RUNNING"


def test_a_worker_declines_a_task_whose_argument_it_would_have_changed(company: Company) -> None:
    """03/E-3313."""
    setting = 'import sys\nMODE = "dry-run"\nkit.override_attribute(sys.modules[__name__], "MODE", "MODE")'
    source = CHANGED_TABLE.replace('kit.override(CONFIG, "mode", "MODE")', setting).replace('CONFIG["mode"]', "MODE")
    company.write({**SHARED_MODULES, "app": source})
    company.deploy()
    with company.client() as client, company.working(MODE="live"):
        run = client.start("pay")
        eventually(lambda: "shop.app.MODE another value" in run.explain() or None, "the worker's refusal", 120)
        assert "note" in run.explain()


def test_a_worker_declines_a_version_without_its_decorator(company: Company) -> None:
    """03/E-3313."""
    guard = 'from shop import kit\ndef guarded(f): return kit.watching(f) if os.getenv("STAGE") else f\n@guarded\n'
    source = CHOSEN_COROUTINE.replace("async def check", f"{guard}async def check").replace("approve()", "check()")
    company.write({**SHARED_MODULES, "app": source})
    company.deploy()
    with company.client() as client, company.working(STAGE="production"):
        run = client.start("pay")
        eventually(lambda: "shop.app.check another value" in run.explain() or None, "the worker's refusal", 120)


OVERRIDES = """
import os
from littlehorse.durable import workflow
from shop import kit

FEE = 1
TABLE = {"mode": "sandbox"}
kit.override(TABLE, "mode", "MODE")
class Config:
    mode = "sandbox"
kit.override_attribute(Config, "mode", "MODE")
URL = "sandbox"
try:
    from shop.production import *
except ImportError:
    pass

@workflow
async def pay() -> str:
    return " ".join([TABLE["mode"], Config.mode, URL, hex(FEE)])
"""


def test_a_worker_of_another_release_keeps_its_overrides(company: Company) -> None:
    """03/E-3312: the edited constant is still that of the version."""
    company.write({**SHARED_MODULES, "app": OVERRIDES})
    company.deploy()
    company.write({**SHARED_MODULES, "app": OVERRIDES.replace("FEE = 1", "FEE = 2"), "production": 'URL = "live"'})
    with company.client() as client, company.working(MODE="live"):
        assert client.start("pay").result(timeout=120) == "live live live 0x1"
