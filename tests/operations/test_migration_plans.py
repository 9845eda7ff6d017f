"""Which steps of two versions a plan pairs."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from littlehorse._operations.migrate.planning import Migration, plan_migration
from littlehorse.model import WfSpec, WfSpecId
from littlehorse.workflow import Workflow, WorkflowThread

Steps = Callable[[WorkflowThread], None]


def plan(old: Steps, new: Steps, renamed: dict[str, str] | None = None) -> Migration:
    """Returns the plan between two functions."""

    def version(steps: Steps, revision: int) -> WfSpec:
        request = Workflow("order", steps).compile()
        id = WfSpecId(name="order", revision=revision)
        return WfSpec(id=id, thread_specs=request.thread_specs, entrypoint_thread_name=request.entrypoint_thread_name)

    return plan_migration(version(old, 0), version(new, 1), renamed)


def pairs(migration: Migration) -> dict[int, int]:
    """Returns the numbers of the paired steps of the first thread."""
    nodes = migration.request.thread_migrations["entrypoint"].node_migrations
    return {int(old.split("-")[0]): int(new.new_node_name.split("-")[0]) for old, new in nodes.items()}


def tasks(text: str) -> Steps:
    """Returns steps that execute these tasks; `price:tea` has an argument."""

    def steps(thread: WorkflowThread) -> None:
        for word in text.split():
            thread.execute(*word.split(":"))

    return steps


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("a b", "b x a", {1: 3, 2: 1}),
        ("price:tea price:piano", "price:piano price:tea", {1: 2, 2: 1}),
        ("price:tea price:piano", "price:cake price:tea price:piano", {1: 2, 2: 3}),
        ("price:tea price:piano", "price:coffee price:piano", {1: 1, 2: 2}),
        ("poll a poll", "poll a poll poll", {1: 1, 2: 2}),
    ],
)
def test_steps_of_one_task_differ_by_arguments_and_position(old: str, new: str, expected: dict[int, int]) -> None:
    """Their order decides only if nothing else does."""
    assert pairs(plan(tasks(old), tasks(new))) == expected


def test_steps_differ_by_the_results_that_they_use() -> None:
    """Both versions have the same names of nodes, and the same text for each `bill`."""

    def version(*items: str) -> Steps:
        def steps(thread: WorkflowThread) -> None:
            for price in [thread.execute("price", item) for item in items]:
                thread.execute("bill", price)

        return steps

    assert pairs(plan(version("tea", "piano"), version("piano", "tea"))) == {1: 2, 2: 1, 3: 4, 4: 3}


def test_a_step_that_may_have_moved_must_be_named() -> None:
    """Without a pair, a run that has charged would charge again."""
    old, new = tasks("charge approve"), tasks("approve charge charge")
    with pytest.raises(ValueError, match="which of the steps 1-charge-TASK become 2-charge-TASK, 3-charge-TASK"):
        plan(old, new)
    assert pairs(plan(old, new, {"1-charge-TASK": "2-charge-TASK"})) == {1: 2, 2: 1}
    removed = plan(old, new, {"1-charge-TASK": ""})
    assert removed.unmatched == ("1-charge-TASK",)


def test_the_target_of_a_jump_keeps_its_counterpart() -> None:
    """02/M-23: this is what distinguishes a jump from a renamed step."""
    assert pairs(plan(tasks("a b c"), tasks("a b c"), {"1-a-TASK": "3-c-TASK"})) == {1: 3, 2: 2, 3: 3}


def test_handlers_follow_their_steps() -> None:
    """Their names contain the number of the step."""

    def version(*items: str) -> Steps:
        def steps(thread: WorkflowThread) -> None:
            for item in items:
                thread.handle_any_failure(thread.execute("price", item), tasks("report"))

        return steps

    threads = plan(version("tea"), version("cake", "tea")).request.thread_migrations
    assert threads["exn-handler-1-price-TASK-any-failure"].new_thread_name == "exn-handler-2-price-TASK-any-failure"
