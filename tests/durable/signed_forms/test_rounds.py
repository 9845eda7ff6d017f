"""Forms that are asked again, rejections and batches: what a run pays, and which signatures it reports as changed."""

from dataclasses import dataclass, make_dataclass
from typing import Any

import pytest
from pydantic import BaseModel

from littlehorse.client import RunFailed
from littlehorse.durable import ask_signed, on, receive, task, workflow
from littlehorse.durable.activation.signed_values.forms import is_rejection
from littlehorse.durable.activation.signed_values.watcher import Watcher
from littlehorse.testing import World


@dataclass
class Ok:
    approved: bool
    amount: int = 0


@dataclass
class Invoice:
    iban: str
    amount: int


@task
async def settle(paid: Invoice | int) -> int:
    return paid if isinstance(paid, int) else paid.amount


@task
async def mail(first: Any, second: Any = None) -> None:
    pass


Step = int | tuple[str, Any]
"""The content of an event, or a signer and their answer."""
YES, NO = ("ann", Ok(True)), ("bob", Ok(False))


@pytest.fixture
def changed(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The signers whose signatures get a change in the export."""
    found: set[str] = set()
    report = Watcher.report

    def recording(watcher: Watcher, binding: Any, *arguments: str) -> None:
        found.update([binding.signed["signer"]] if binding.signed else [])
        report(watcher, binding, *arguments)

    monkeypatch.setattr(Watcher, "report", recording)
    return found


def result_of(definition: Any, steps: list[Step]) -> object:
    with World() as world:
        world.allow(settle, mail)
        run = world.start(definition, 1000)
        for step in steps:
            if isinstance(step, int):
                run.send_event("draw", step)
            else:
                run.answer(step[1], user=step[0])
        return run.result()


@workflow
async def old_object(amount: int) -> int:
    iban = "DE1"
    payment = Invoice(iban, amount)
    while True:
        signed = await ask_signed(Ok, group="fin", shows=("iban", "amount"))
        if signed.answer.approved:
            break
        amount = await receive("draw", int)
    return await settle(payment)


@workflow
async def old_object_after_an_offer(amount: int) -> int:
    payment = Invoice("DE1", amount)
    while True:
        signed = await ask_signed(Ok, group="fin", shows="amount")
        if signed.answer.approved:
            break
        amount = signed.answer.amount
    return await settle(payment)


@workflow
async def old_net(amount: int) -> int:
    net = amount - amount // 100
    while not (await ask_signed(Ok, group="board" if amount > 900 else "clerks", shows="amount")).answer.approved:
        amount = await receive("draw", int)
        await mail(f"We have received your new request for {amount}")
    return await settle(net)


@workflow
async def old_object_after_a_flag(amount: int) -> int:
    payment, is_done = Invoice("DE1", amount), False
    while True:
        if is_done:
            return await settle(payment)
        is_done = (await ask_signed(Ok, group="fin", shows="amount")).answer.approved
        if not is_done:
            amount = await receive("draw", int)


@workflow
async def old_object_after_an_approval(amount: int) -> int:
    payment = Invoice("DE1", amount)
    while True:
        await ask_signed(Ok, group="fin", shows="amount")
        if not (drawn := await receive("draw", int)):
            return await settle(payment)
        amount = drawn


@pytest.mark.parametrize(
    ("definition", "steps"),
    [
        (old_object, [NO, 500, YES]),
        (old_object, [NO, 700, NO, 700, NO, 500, YES]),
        (old_object_after_an_offer, [("bob", Ok(False, 500)), YES]),
        (old_object_after_an_offer, [("bob", Ok(False, 700)), ("bob", Ok(False, 500)), YES]),
        (old_net, [NO, 500, YES]),
        (old_net, [NO, 950, NO, 500, YES]),
        (old_object_after_a_flag, [NO, 500, YES]),
        (old_object_after_an_approval, [YES, 500, YES, 0]),
    ],
)
def test_a_loop_that_asks_again_does_not_pay_the_old_value(definition: Any, steps: list[Step]) -> None:
    """06/E-8117."""
    with pytest.raises(RunFailed, match=r"(payment|net) comes from a value that amount had before ann signed it"):
        result_of(definition, steps)


@workflow
async def rebuilt(amount: int) -> int:
    payment, net, refused = Invoice("DE1", amount), amount - 10, []
    while not (await ask_signed(Ok, group="fin", shows="amount")).answer.approved:
        refused.append(amount)
        amount = await receive("draw", int)
        payment.amount, net = amount, amount - 10
    await mail(refused)
    await mail(net)
    return await settle(payment)


@workflow
async def acknowledged(amount: int) -> int:
    while not (await ask_signed(Ok, group="board" if amount > 900 else "clerks", shows="amount")).answer.approved:
        amount = await receive("draw", int)
        await mail(f"We have received your new request for {amount}")
    return await settle(amount)


@workflow
async def by_amount(amount: int) -> int:
    while not (await ask_signed(Ok, group="board" if amount > 900 else "clerks", shows="amount")).answer.approved:
        amount = await receive("draw", int)
    return await settle(amount)


@workflow
async def escalated(amount: int) -> int:
    if not (await ask_signed(Ok, group="clerks", shows="amount")).answer.approved:
        amount = await receive("draw", int)
        await ask_signed(Ok, group="managers", shows="amount")
    return await settle(amount)


@workflow
async def within_a_budget(budget: int) -> int:
    for _ in range(3):
        amount = await receive("draw", int)
        if (await ask_signed(Ok, group="fin", shows="amount")).answer.approved:
            await mail(budget)
            budget -= await settle(amount)
        else:
            await mail(amount)
    return budget


@pytest.mark.parametrize(
    ("definition", "steps", "result"),
    [
        (rebuilt, [NO, 700, NO, 500, YES], 500),
        (acknowledged, [NO, 950, NO, 500, YES], 500),
        (by_amount, [NO, 500, YES], 500),
        (escalated, [NO, 500, YES], 500),
        (within_a_budget, [100, NO, 200, YES, 300, NO], 800),
        (within_a_budget, [100, YES, 200, NO, 300, YES], 600),
    ],
)
def test_a_rejection_blocks_no_correct_program(
    definition: Any, steps: list[Step], result: int, changed: set[str]
) -> None:
    """06/E-8117, E-8119."""
    assert result_of(definition, steps) == result
    assert "ann" not in changed


@workflow
async def rejected_after_an_approval(amount: int) -> int:
    await ask_signed(Ok, group="fin", shows="amount")
    amount = await receive("draw", int)
    await ask_signed(Ok, group="fin", shows="amount")
    return await settle(amount)


@workflow
async def rejected_in_a_later_round(amount: int) -> int:
    for is_first in (True, False):
        if not is_first:
            amount = await receive("draw", int)
        await ask_signed(Ok, group="fin", shows="amount")
    return await settle(amount)


@pytest.mark.parametrize("definition", [rejected_after_an_approval, rejected_in_a_later_round])
def test_a_rejection_does_not_take_the_place_of_an_approval(definition: Any) -> None:
    """06/E-8119."""
    with pytest.raises(RunFailed, match="amount was changed by draw after ann had signed it"):
        result_of(definition, [YES, 9000, NO])


@workflow
async def ignored_answer(amount: int) -> int:
    await ask_signed(Ok, group="fin", shows="amount")
    amount = await receive("draw", int)
    return await settle(amount)


def test_a_change_after_a_rejection_is_still_exported(changed: set[str]) -> None:
    """06/E-8119."""
    assert result_of(ignored_answer, [NO, 9000]) == 9000
    assert changed == {"bob"}


class Model(BaseModel):
    is_accepted: bool


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (Ok(False), True),
        (Model(is_accepted=False), True),
        (Ok(True), False),
        (make_dataclass("Form", [("is_rejected", bool)])(False), False),
        (make_dataclass("Form", [("not_approved", bool)])(False), False),
        (make_dataclass("Form", [("approved", bool, False)])(), False),
        (make_dataclass("Form", [("ok", bool), ("pay_anyway", bool)])(False, True), False),
        (make_dataclass("Form", [("approved", int)])(0), False),
        ({"approved": False}, False),
    ],
)
def test_only_a_clear_no_is_a_rejection(answer: object, expected: bool) -> None:
    """06/E-8119."""
    assert is_rejection(answer) == expected


@workflow
async def summed_again(amount: int) -> int:
    invoices = [Invoice("DE1", amount), Invoice("DE2", 200)]
    total = sum(it.amount for it in invoices)  # noqa: F841
    await ask_signed(Ok, group="fin", shows="total")
    invoices.append(Invoice("DE1", await receive("draw", int)))
    return await settle(sum(it.amount for it in invoices))


@workflow
async def summed_backwards(amount: int) -> int:
    invoices, due = [Invoice("DE1", amount), Invoice("DE2", 200)], 0
    total = sum(it.amount for it in invoices)  # noqa: F841
    await ask_signed(Ok, group="fin", shows="total")
    invoices.append(Invoice("DE1", await receive("draw", int)))
    for invoice in reversed(invoices):
        due += invoice.amount
    return await settle(due)


@workflow
async def each_paid(amount: int) -> int:
    invoices, paid = [Invoice("DE1", amount)], 0

    @on("draw")
    def draw(new: int) -> None:
        invoices.append(Invoice("DE1", new))

    total = sum(it.amount for it in invoices)  # noqa: F841
    await ask_signed(Ok, group="fin", shows="total")
    for invoice in invoices:
        paid += await settle(invoice.amount * 100)
    return paid


@workflow
async def each_signed(amount: int) -> int:
    invoices = [Invoice("DE1", amount), Invoice("DE2", 200)]

    @on("draw")
    def draw(new: int) -> None:
        invoices.append(Invoice("DE1", new))

    for invoice in list(invoices):  # noqa: B007
        await ask_signed(Ok, group="fin", shows="invoice")
    return sum([await settle(it) for it in invoices])


@pytest.mark.parametrize(
    ("definition", "steps"),
    [
        (summed_again, [YES, 9000]),
        (summed_again, [YES, 1000]),
        (summed_backwards, [YES, 9000]),
        (each_paid, [9000, YES]),
        (each_paid, [1000, YES]),
        (each_signed, [9000, YES, YES]),
    ],
)
def test_an_item_that_an_event_adds_to_a_signed_batch_is_not_paid(definition: Any, steps: list[Step]) -> None:
    """06/E-8123."""
    with pytest.raises(RunFailed, match=r"invoices was changed by draw, but ann has signed (total|invoice) without"):
        result_of(definition, steps)


@workflow
async def with_tax(amount: int) -> int:
    invoices = [Invoice("DE1", amount)]
    total = sum(it.amount for it in invoices) * 2  # noqa: F841
    await ask_signed(Ok, group="fin", shows="total")
    invoices.append(Invoice("DE1", await receive("draw", int)))
    return await settle(sum(it.amount for it in invoices) * 2)


def test_an_added_item_is_exported_if_the_signed_number_is_no_plain_sum(changed: set[str]) -> None:
    """06/E-8123."""
    assert result_of(with_tax, [YES, 9000]) == 20_000
    assert changed == {"ann"}


@workflow
async def closed_batch(amount: int) -> int:
    invoices = [Invoice("DE1", amount), Invoice("DE2", 200)]

    @on("draw")
    async def draw(new: int) -> None:
        added = Invoice("DE1", new)
        invoices.append(added)
        await mail(added)

    batch = list(invoices)
    total = sum(it.amount for it in batch)
    await ask_signed(Ok, group="fin", shows="total")
    await mail(total * 100)
    return sum([await settle(it.amount * 100) for it in batch])


@workflow
async def signed_again(amount: int) -> int:
    invoices = [Invoice("DE1", amount)]
    total = sum(it.amount for it in invoices)  # noqa: F841
    await ask_signed(Ok, group="fin", shows="total")
    invoices.append(Invoice("DE1", await receive("draw", int)))
    new_total = sum(it.amount for it in invoices)  # noqa: F841
    await ask_signed(Ok, group="fin", shows="new_total")
    return sum([await settle(it) for it in invoices])


@workflow
async def queue_of_two(amount: int) -> int:
    queue, paid = [Invoice("DE1", amount), Invoice("DE2", 200)], 0

    @on("draw")
    def draw(new: int) -> None:
        queue.append(Invoice("DE1", new))

    while queue:
        invoice = queue.pop(0)
        if (await ask_signed(Ok, group="fin", shows="invoice")).answer.approved:
            paid += await settle(invoice)
        await mail(len(queue), queue)
    return await settle(paid)


@workflow
async def sorted_out(amount: int) -> int:
    approved: list[Invoice] = []
    rejected: list[Invoice] = []
    for _ in range(3):
        invoice = Invoice("DE1", await receive("draw", int))
        if (await ask_signed(Ok, group="fin", shows="invoice")).answer.approved:
            approved.append(invoice)
        else:
            rejected.append(invoice)
    await mail(rejected)
    return sum([await settle(it) for it in approved])


@workflow
async def reused_name(amount: int) -> int:
    invoices, approved, paid = [Invoice("DE1", amount), Invoice("DE2", 200), Invoice("DE1", 30)], [], 0
    for invoice in invoices:
        if (await ask_signed(Ok, group="fin", shows="invoice")).answer.approved:
            approved.append(invoice)
    for invoice in approved:
        paid += await settle(invoice)
    return paid


@workflow
async def reused_name_of_events(amount: int) -> int:
    approved, paid = [], 0
    for _ in range(3):
        invoice = Invoice("DE1", await receive("draw", int))
        signed = await ask_signed(Ok, group="fin", shows=("invoice.iban", "invoice.amount"))
        if signed.answer.approved:
            approved.append(invoice)
    for invoice in approved:
        paid += await settle(invoice)
    return paid


@pytest.mark.parametrize(
    ("definition", "steps", "paid"),
    [
        (closed_batch, [9000, YES], 120_000),
        (signed_again, [YES, 9000, YES], 10_000),
        (queue_of_two, [30, YES, 4, YES, NO, YES], 1204),
        (queue_of_two, [30, NO, YES, YES], 230),
        (sorted_out, [1, NO, 20, YES, 300, YES], 320),
        (sorted_out, [1, YES, 20, YES, 300, NO], 21),
        (reused_name, [YES, YES, YES], 1230),
        (reused_name, [YES, NO, YES], 1030),
        (reused_name, [YES, YES, NO], 1200),
        (reused_name_of_events, [1, YES, 20, YES, 300, YES], 321),
        (reused_name_of_events, [1, YES, 20, YES, 300, NO], 21),
    ],
)
def test_a_correct_batch_is_paid_and_unchanged(
    definition: Any, steps: list[Step], paid: int, changed: set[str]
) -> None:
    """06/E-8121, E-8123."""
    assert result_of(definition, steps) == paid
    assert not changed


@workflow
async def back_to_the_first(amount: int) -> int:
    amounts = [amount, 500]
    for each in amounts:  # noqa: B007
        await ask_signed(Ok, group="fin", shows="each")
    each = amounts[0]
    return await settle(each)


def test_a_statement_that_returns_to_a_rejected_value_is_a_change(changed: set[str]) -> None:
    """06/E-8121."""
    assert result_of(back_to_the_first, [NO, YES]) == 1000
    assert "ann" in changed
