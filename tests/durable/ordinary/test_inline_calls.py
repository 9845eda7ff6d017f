"""The options of a call inside a task are never ignored silently (09/E-5140)."""

import asyncio
from pathlib import Path
from types import ModuleType

import pytest

from littlehorse.testing import World
from tests.durable.values.modules import module_of, result_of

pytestmark = [pytest.mark.usefixtures("lh_server"), pytest.mark.parametrize("way", ["server", "world", "direct"])]

PROGRAM = """
from littlehorse.durable import Limit
paid = []
BANK = Limit("bank-WAY", running=1)
@task(limits=BANK)
async def charge() -> None: paid.append(1)
@workflow
async def payout() -> None: await charge()
@task(OPTIONS)
async def agent() -> list[str]:
    errors = []
    for call in (CALLS):
        try: await call()
        except RuntimeError as error: errors.append(str(error))
    return errors
@workflow
async def main() -> list[str]:
    await charge.with_options(retries=1)()
    return await agent()
"""


def execute(calls: str, way: str, folder: Path, options: str = "") -> tuple[ModuleType, list[str]]:
    flows = module_of(PROGRAM.replace("CALLS", calls).replace("WAY", way).replace("OPTIONS", options), folder)
    if way != "world":
        return flows, asyncio.run(result_of(flows.main) if way == "server" else flows.main())
    with World() as world:
        world.allow(flows.charge, flows.agent)
        return flows, world.run(flows.main).result()


def test_options_raise_an_error_before_any_effect(way: str, tmp_path: Path) -> None:
    calls = "charge.with_options(timeout=5), payout.with_options(key='a'), payout.with_options(key='a').start"
    flows, errors = execute(calls, way, tmp_path)
    assert [error.partition(". ")[0] for error in errors] == [
        f"The task agent calls {name} as a plain function, which cannot have options ({option})"
        for name, option in (("charge", "timeout"), ("payout", "key"), ("payout", "key"))
    ]
    assert len(flows.paid) == 1


def test_a_limit_is_not_bypassed(way: str, tmp_path: Path) -> None:
    flows, errors = execute("charge, payout", way, tmp_path)
    assert [error.partition(". ")[0] for error in errors] == [
        f"The task agent calls charge as a plain function, which would bypass its limits (bank-{way})"
    ] * 2
    assert len(flows.paid) == 1


def test_a_caller_with_the_same_limit_has_its_permit(way: str, tmp_path: Path) -> None:
    flows, errors = execute("charge, payout", way, tmp_path, "limits=BANK")
    assert (len(flows.paid), errors) == (3, [])
