"""A run does not pay a replaced amount from a helper's variable, but may record it."""

from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse.client import RunFailed
from littlehorse.durable import ask_signed, on, task, workflow
from littlehorse.testing import World


@dataclass
class Consent:
    approved: bool


@task
async def transfer(first: Any, second: Any = None) -> None:
    pass


@workflow
async def kept_in_a_helper(amount: int, use: str) -> int:
    @on("change")
    def change(new: int) -> None:
        nonlocal amount
        amount = new

    async def settle() -> None:
        old, payment = amount, {"euros": amount}
        await ask_signed(Consent, group="a", shows="amount")
        match use:
            case "number":
                await transfer(old)
            case "object":
                await transfer(payment)
            case "both":
                await transfer(old, amount)
            case "text":
                await transfer(f"It was {old}")
            case "history":
                await transfer([old])
            case "constant":
                await transfer(1000)
            case "afterwards":
                await transfer(amount)
                await transfer(old)

    await settle()
    return amount


def result_of(use: str, first: int, *later: int) -> object:
    with World() as world:
        world.allow(transfer)
        run = world.start(kept_in_a_helper, first, use)
        for amount in later:
            run.send_event("change", amount)
        run.answer(Consent(True), user="ann")
        return run.result()


@pytest.mark.parametrize("use", ["number", "object"])
@pytest.mark.parametrize("later", [[500], [700, 500]])
def test_a_replaced_amount_is_refused_wherever_it_was_kept(use: str, later: list[int]) -> None:
    """06/E-8127."""
    with pytest.raises(RunFailed, match="the argument first comes from a value that amount had before ann signed it"):
        result_of(use, 1000, *later)


@pytest.mark.parametrize(
    ("use", "amounts"),
    [
        *((use, [1000, 500]) for use in ("both", "text", "history", "constant", "afterwards")),
        ("number", [3, 4]),
        ("number", [1000, 500, 1000]),
    ],
)
def test_a_replaced_amount_may_be_recorded(use: str, amounts: list[int]) -> None:
    """06/E-8127."""
    assert result_of(use, *amounts) == amounts[-1]
