"""Each example keeps its promise in every scenario with two faults. The Django example has its own such test."""

from decimal import Decimal
from unittest import mock

import pytest
from pydantic_ai import ModelMessage, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import AgentInfo, FunctionModel

from examples.agent import support
from examples.approvals import process as approvals
from examples.documents import process as documents
from examples.fan_out import process as fan_out
from examples.java_worker import process as java_worker
from examples.llm_review import process as llm_review
from examples.payment import process as payment
from examples.quickstart import process as quickstart
from examples.saga import process as saga
from examples.web_app import process as web_app
from littlehorse.exceptions import LHTaskException
from littlehorse.pydantic_ai import ToolApproval, worker_context
from littlehorse.testing import World, explore


def calls_of(world: World, task: object) -> int:
    """Counts the effects of a task, as a provider does that honours idempotency keys."""
    return len({effect.key for effect in world.done(task)})


@pytest.mark.parametrize("city", ["Rome", "Venice"])
@explore(faults=2)
def test_a_trip_is_booked_wholly_or_not_at_all(world: World, city: str) -> None:
    world.allow(saga)
    world.rely_on(saga.cancel)
    run = world.run(saga.trip, city)
    booked = set()
    for effect in world.effects:
        if effect.task == "cancel":
            booked.discard(effect.arguments["booking"])
        else:
            booked.add(effect.arguments["booking"])
    assert len(booked) == (3 if run.status() == "COMPLETED" else 0)


@explore(faults=2)
def test_only_the_signed_text_is_archived(world: World) -> None:
    world.allow(documents)
    world.send_event("replaced", "We pay 5")
    world.send_event("signed", "Ada")
    world.run(documents.document, "contract", "We pay 100")
    for archived in world.done(documents.archive):
        assert archived.arguments["text"] == ("We pay 5" if world.arrived[0] == "replaced" else "We pay 100")
        assert world.done(documents.index, text=archived.arguments["text"])


@explore(faults=2)
def test_a_withdrawn_document_is_shredded(world: World) -> None:
    world.allow(documents)
    world.send_event("signed", "Ada")
    world.send_event("withdrawn")
    run = world.run(documents.document, "contract", "We pay 100")
    if "withdrawn" in world.arrived and not run.is_cancelled:
        assert world.effects[-1].task == "shred"


@pytest.mark.parametrize("objector", [None, "finance"])
@explore(faults=2)
def test_an_invoice_is_paid_only_after_three_approvals(world: World, objector: str | None) -> None:
    world.allow(approvals)
    for user in approvals.APPROVERS:
        world.answer(approvals.Approval(user != objector), user=user)
    run = world.run(approvals.invoice, "7")
    is_approved = objector is None and len(world.arrived) == 3
    assert calls_of(world, approvals.pay) == is_approved or (is_approved and run.is_cancelled)
    assert not (is_approved and world.done(approvals.send_back))


@explore(faults=2)
def test_every_readable_chapter_is_counted(world: World) -> None:
    world.allow(fan_out)
    run = world.run(fan_out.book, ["one two", "", "three"])
    assert run.is_cancelled or run.result() == {"total": 3, "unreadable": 1}


@explore(faults=2)
def test_only_the_approved_draft_is_published(world: World) -> None:
    world.allow(llm_review)
    world.answer(llm_review.Review(False, "shorter"))
    world.answer(llm_review.Review(True))
    run = world.run(llm_review.article, "tea")
    assert calls_of(world, llm_review.publish) == (run.status() == "COMPLETED") or run.is_cancelled
    for published in world.done(llm_review.publish):
        assert run.variable("review")["approved"]
        assert published.arguments["text"] == world.done(llm_review.write_draft)[-1].result


@explore(faults=2)
def test_an_order_is_shipped_if_its_payment_is_settled(world: World) -> None:
    world.allow(payment)
    world.rely_on(payment.ship)
    world.send_event(payment.CALLBACK, "receipt", key="payment-of-7-100")
    world.run(payment.order, "7", 100)
    assert calls_of(world, payment.ship) == len(world.arrived)


@pytest.mark.parametrize("item", ["coffee", "tea"])
@explore(faults=2, cancel=False)  # the first example has no cleanup
def test_an_order_is_charged_once_and_then_shipped_or_refunded(world: World, item: str) -> None:
    world.allow(quickstart)
    world.run(quickstart.order, "7", item, 9.5)
    counts = [calls_of(world, task) for task in (quickstart.charge_card, quickstart.ship, quickstart.refund)]
    assert counts == ([1, 1, 0] if item == "coffee" else [1, 0, 1])


@explore(faults=2)
def test_a_paid_sale_is_shipped_or_refunded(world: World) -> None:
    world.allow(web_app)
    world.rely_on(web_app.ship, web_app.refund)
    world.answer(web_app.Approval(True))
    world.send_event("paid", 9.5, key="payment-of-7")
    world.run(web_app.sell, web_app.Order(number="7", item="tea", amount=9.5))
    assert calls_of(world, web_app.ship) + calls_of(world, web_app.refund) == ("paid" in world.arrived)


@explore(faults=2)
def test_a_return_is_paid_back_once_or_refused(world: World) -> None:
    world.replace(java_worker.pay_back, returns="receipt")
    world.may_raise(java_worker.pay_back, LHTaskException("too-high", "the amount is too high"))
    run = world.run(java_worker.return_order, "7", Decimal("9.90"))
    assert run.is_cancelled or calls_of(world, java_worker.pay_back) == (run.result() == "receipt")


async def refunding_model(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
    script: list[ToolCallPart | TextPart] = [
        ToolCallPart("find_order", {"number": "7"}),
        ToolCallPart("refund", {"number": "7", "amount": 9.9}),
        TextPart("Done"),
    ]
    return ModelResponse([script[len(messages) // 2]])


@pytest.mark.parametrize("is_approved", [True, False])
@explore(faults=2)
def test_the_agent_refunds_once_and_only_with_an_approval(world: World, is_approved: bool) -> None:
    """09/E-2915"""
    world.allow(support.support)
    world.answer(ToolApproval(is_approved))
    with (
        support.agent.override(model=FunctionModel(refunding_model)),
        mock.patch.object(support, "worker_context", wraps=worker_context) as refunds,
    ):
        run = world.run(support.support, "Where is order 7?")
    assert refunds.call_count <= (is_approved and bool(world.arrived))
    if world.arrived and not run.is_cancelled:
        assert (run.result(), refunds.call_count) == ("Done", is_approved)
