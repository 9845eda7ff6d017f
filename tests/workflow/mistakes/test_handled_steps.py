"""Assignments after a step whose failure was handled (03/E-321)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from littlehorse.workflow import Workflow, WorkflowThread


async def charge(amount: int) -> str:
    if amount == 5:
        raise ConnectionError("down")
    return f"receipt for {amount}"


def after_the_handler(thread: WorkflowThread) -> None:
    receipt, attempts = thread.declare_str("receipt", "none"), thread.declare_int("attempts", 0)
    paid = thread.execute("charge", thread.declare_int("amount"))
    thread.handle_any_failure(paid, lambda handler: None)
    attempts.assign(attempts + 1)
    receipt.assign(paid)
    attempts.assign(attempts + 1)
    thread.complete(thread.format("{0}, {1}", attempts, receipt))


def before_the_handler(thread: WorkflowThread) -> None:
    receipt, attempts = thread.declare_str("receipt", "none"), thread.declare_int("attempts", 0)
    paid = thread.execute("charge", thread.declare_int("amount"))
    attempts.assign(2)
    receipt.assign(paid)
    thread.sleep(1)
    thread.handle_any_failure(paid, lambda handler: None)
    thread.complete(thread.format("{0}, {1}", attempts, receipt))


def in_a_loop(thread: WorkflowThread) -> None:
    attempts, amount = thread.declare_int("attempts", 0), thread.declare_int("amount")

    def body(loop: WorkflowThread) -> None:
        loop.handle_any_failure(loop.execute("charge", amount), lambda handler: None)
        attempts.assign(attempts + 1)

    thread.do_while(attempts < 2, body)
    thread.complete(thread.format("{0}, {1}", attempts, "none"))


@pytest.mark.parametrize("body", [after_the_handler, before_the_handler, in_a_loop])
def test_assignments_follow_a_handled_failure(execute: Any, body: Callable[[WorkflowThread], None]) -> None:
    """Only those that need the result of the failed step are omitted."""
    assert execute(body, {"charge": charge}, {"amount": 5}) == "2, none"


def test_assignments_follow_a_success_in_their_order(execute: Any) -> None:
    """Assignments with and without the result of the step have the same effect as without a handler."""
    assert execute(after_the_handler, {"charge": charge}, {"amount": 6}) == "2, receipt for 6"


def test_other_workflows_stay_as_they_are() -> None:
    """A registered workflow gets no new version if it has no such assignment."""

    def body(thread: WorkflowThread) -> None:
        receipt = thread.declare_str("receipt")
        paid = thread.execute("charge", 5)
        receipt.assign(paid)
        thread.handle_any_failure(paid, lambda handler: None)
        thread.declare_int("count").assign(1)

    nodes = Workflow("example", body).compile().thread_specs["entrypoint"].nodes
    assert len(nodes) == 4, "one NOP node, for the assignment that needs nothing of the step"
    body_without = lambda thread: thread.handle_any_failure(thread.execute("charge", 5), lambda _: None)  # noqa: E731
    assert len(Workflow("example", body_without).compile().thread_specs["entrypoint"].nodes) == 3
