"""A run pays no copy, source or later round of a value in place of the signed one, and correct programs continue."""

from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any

import pytest

from littlehorse.client import RunFailed
from littlehorse.durable import ask_signed, on, receive, task, workflow
from littlehorse.testing import World


@dataclass
class Offer:
    amount: int = 0
    is_approved: bool = True


@dataclass
class Payment:
    amount: int
    phone: str = ""


@task
async def remit(amount: int) -> int:
    return amount


@task
async def remit_whole(payment: Payment) -> int:
    return payment.amount


@task
async def open_ticket(amount: int) -> int:
    return 77


@task
async def record(first: Any, second: Any = None) -> None:
    pass


@workflow
async def computed_before(amount: int) -> int:
    @on("change")
    def change(new: int) -> None:
        nonlocal amount
        amount = new

    net = Decimal(amount) * Decimal("0.995")
    await ask_signed(Offer, group="a", shows="amount")
    await record(net)
    return amount


@workflow
async def built_before_a_second_form(amount: int) -> int:
    payment = Payment(amount)
    await ask_signed(Offer, group="a", shows="amount")
    amount = await receive("change", int)
    await ask_signed(Offer, group="a", shows="amount")
    return await remit_whole(payment)


@workflow
async def changed_factor(amount: int) -> int:
    total = amount * 3  # noqa: F841
    await ask_signed(Offer, group="a", shows="total")
    amount = await receive("change", int)
    return await remit(amount * 3)


@workflow
async def replaced_number(amount: int) -> int:
    amounts = [amount, amount + 1]

    @on("change")
    def change(new: int) -> None:
        amounts[0] = new

    for each in amounts:  # noqa: B007
        await ask_signed(Offer, group="a", shows="each")
    return sum([await remit(it) for it in amounts])


@workflow
async def four_eyes_in_a_loop(amount: int) -> int:
    for _ in range(2):
        amount = (await ask_signed(Offer, group="a", shows="amount", distinct="pair")).answer.amount or amount
    return await remit(amount)


@workflow
async def copy_signed_by_others(amount: int) -> int:
    payment = Payment(amount)  # noqa: F841
    await ask_signed(Offer, group="a", shows="payment")
    amount = await receive("change", int)
    await ask_signed(Offer, group="b", shows="amount")
    return await remit(amount)


@workflow
async def unrelated_uses(amount: int) -> int:
    payment, ticket, first, history = Payment(amount), await open_ticket(amount), amount, [amount]

    @on("change")
    def change(new: int) -> None:
        nonlocal amount
        amount, payment.amount, payment.phone = new, new, "555"

    await ask_signed(Offer, group="a", shows="amount")
    await record(ticket)
    await record(first, amount)
    await record(history)
    await remit(amount * 100)
    return await remit_whole(payment)


@workflow
async def other_field(amount: int) -> int:
    payment = Payment(amount)
    await ask_signed(Offer, group="a", shows="amount")
    payment.phone = str(await receive("change", int))
    return await remit_whole(payment)


@workflow
async def computed_again(amount: int) -> int:
    @on("change")
    def change(new: int) -> None:
        nonlocal amount
        amount = new

    net = amount - 1
    await ask_signed(Offer, group="a", shows="amount", notes=f"Net: {net}")
    net = amount - 1
    return await remit(net)


@workflow
async def queued_items(amount: int) -> int:
    queue, total = [Payment(amount)], 0

    @on("change")
    def change(new: int) -> None:
        queue.append(Payment(new))

    while queue:
        payment = queue[0]
        await record(payment)
        await ask_signed(Offer, group="a" if payment.amount > 500 else "b", shows="payment")
        total += await remit_whole(payment)
        queue.pop(0)
    return await remit(total)


@workflow
async def budgets(amount: int) -> int:
    total = 0
    for group in ("a", "b"):
        amount = await receive("change", int)
        if (await ask_signed(Offer, group=group, shows="amount")).answer.is_approved:
            await remit(amount)
            total += amount
    return await remit(total)


@workflow
async def requests(amount: int) -> int:
    for _ in range(2):
        request = Payment(await receive("change", int))
        await record(request)
        amount = request.amount
        await ask_signed(Offer, group="a", shows="amount")
        await remit_whole(request)
    return await remit(amount)


@workflow
async def until_all_agree(amount: int) -> int:
    seen = 0
    while seen != amount:
        seen = amount
        for group in ("a", "b"):
            amount = (await ask_signed(Offer, group=group, shows="amount")).answer.amount or amount
    return await remit(amount)


@workflow
async def first_signers_offer(amount: int) -> int:
    for group in ("a", "b"):
        amount = (await ask_signed(Offer, group=group, shows="amount")).answer.amount or amount
    return await remit(amount)


@workflow
async def growing_batch(amount: int) -> int:
    payments, total = [Payment(amount)], 0

    @on("change")
    def change(new: int) -> None:
        payments.append(replace(payments[0], amount=new))

    for payment in payments:
        await ask_signed(Offer, group="a" if payment.amount > 500 else "b", shows="payment")
    for payment in payments:
        total += await remit_whole(payment)
    return total


Step = int | tuple[str, Offer]
"""The content of an event, or a signer and their answer."""
ANN, BOB = ("ann", Offer()), ("bob", Offer())


def result_of(definition: Any, steps: list[Step]) -> object:
    with World() as world:
        world.allow(remit, remit_whole, open_ticket, record)
        run = world.start(definition, 1000)
        for step in steps:
            if isinstance(step, int):
                run.send_event("change", step)
            else:
                run.answer(step[1], user=step[0])
        return run.result()


@pytest.mark.parametrize(
    ("definition", "steps", "reason"),
    [
        (computed_before, [100, ANN], "net comes from a value that amount had before ann signed it"),
        (built_before_a_second_form, [ANN, 100, BOB], "payment comes from a value that amount had before bob signed"),
        (changed_factor, [ANN, 9000], "amount was changed by change, but ann has signed total without that change"),
        (replaced_number, [ANN, 9000, ANN], "amounts was changed by change, but ann has signed each"),
        (copy_signed_by_others, [ANN, 9000, BOB], "amount was changed by change, but ann has signed payment"),
        (four_eyes_in_a_loop, [ANN, ("bob", Offer(9000))], "after ann had signed it.*rerun from before ann's form"),
    ],
)
def test_a_call_with_a_value_that_a_signer_has_not_seen_is_refused(
    definition: Any, steps: list[Step], reason: str
) -> None:
    """06/E-8116, E-8117, E-8122."""
    with pytest.raises(RunFailed, match=reason):
        result_of(definition, steps)


@pytest.mark.parametrize(
    ("definition", "steps", "paid"),
    [
        (unrelated_uses, [100, ANN], 100),
        (other_field, [ANN, 555], 1000),
        (computed_again, [100, ANN], 99),
        (queued_items, [100, ANN, 700, BOB, ANN], 1800),
        (budgets, [100, ANN, 200, BOB], 300),
        (budgets, [100, ("ann", Offer(is_approved=False)), 200, BOB], 200),
        (requests, [100, ANN, 200, ANN], 200),
        (until_all_agree, [ANN, ("bob", Offer(9000)), ANN, BOB], 9000),
        (first_signers_offer, [("ann", Offer(500)), BOB], 500),
        (growing_batch, [100, ANN, BOB], 1100),
    ],
)
def test_a_program_that_pays_what_was_signed_continues(definition: Any, steps: list[Step], paid: int) -> None:
    """06/E-8116, E-8117, E-8121, E-8122."""
    assert result_of(definition, steps) == paid
