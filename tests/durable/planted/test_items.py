"""Whatever a fix does to the items of a payout, a forced rescue pays each seller once or is refused (03/E-4412)."""

import itertools
import logging
import random
from pathlib import Path

import pytest

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationVariable
from tests.durable.changes.company import WORLD
from tests.durable.planted.recorded_run import RecordedRun, Release
from tests.durable.versions.releases import Shop

PROGRAM = """
import asyncio
from uuid import uuid4
from littlehorse.durable import each, task, workflow
from tests.durable.changes.company import WORLD

@task
async def transfer_N(reference: str | int, seller: str, cents: int) -> int:
    if not cents:
        raise ValueError("the amount must be positive")
    WORLD.calls.append(("transfer", seller))
    return cents

async def pay(style: str, index: int, seller: str) -> int:
    reference = uuid4().hex[:9] if style == "random" else index if style == "counted" else "none"
    return await transfer_N(reference, seller, "zabcde".index(seller))

@workflow
async def payouts_N(shape: str, style: str, sellers: str) -> int:
    items = list(enumerate(sellers))
    if shape == "gather":
        return sum(await asyncio.gather(*[pay(style, *item) for item in items]))
    if shape == "each":
        return sum(await each([pay(style, *item) for item in items], at_once=3))
    total = 0
    for item in items:
        total += await pay(style, *item)
    return total
"""
FIXES = {
    "drops the failed item": {"enumerate(sellers)": "enumerate(sellers.replace('z', ''))"},
    "drops another too": {"enumerate(sellers)": "enumerate(sellers.replace('z', '').replace('a', ''))"},
    "sorts": {"enumerate(sellers)": "enumerate(sorted(sellers.replace('z', '')))"},
    "changes amounts": {".index(seller)": ".index(seller) + 100"},
}


@pytest.mark.parametrize("fix", FIXES)
def test_no_seller_is_paid_twice_or_left_out(
    fix: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.CRITICAL, "littlehorse")
    shop = Shop(tmp_path, monkeypatch)
    wrong, fixed = (Release(shop.load(edits, PROGRAM)[-1]) for edits in ({}, FIXES[fix]))
    for shape, style, seed in itertools.product(("gather", "each", "loop"), ("random", "counted", "none"), range(3)):
        dice = random.Random(f"{fix}{shape}{style}{seed}")
        given = {"shape": shape, "style": style, "sellers": "".join(dice.sample("zabcde", 6))}
        WORLD.calls.clear()
        run = RecordedRun(wrong, [ActivationVariable(name=name, value={"str": given[name]}) for name in given], dice)
        run.proceed()
        [report] = run.rescue(fixed, is_forced=True)
        if report.refusal:
            assert "cannot be matched" in report.refusal, given
            assert fix != "changes amounts", given
            assert (fix, style) != ("drops the failed item", "none"), given
            continue
        run.proceed()
        paid = [seller for _, seller in WORLD.calls]
        assert sorted(seller for seller in paid if seller in "bcde") == list("bcde"), given
        assert paid.count("a") <= 1, given
