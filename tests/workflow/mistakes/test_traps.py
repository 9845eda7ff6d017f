"""Handlers and child threads of the builder see what their program suggests, or it is refused."""

import functools
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse.utils import extract_value
from littlehorse.workflow import Workflow, WorkflowThread

Build = Callable[[WorkflowThread], Any]


def cancellations(entrypoint: Build) -> list[list[Any]]:
    """Returns the arguments of the tasks of each thread but the first, in the order of their names."""
    threads = Workflow("flow", entrypoint).compile_repeatably().thread_specs
    tasks = (sorted(threads[name].nodes.items()) for name in sorted(threads) if name != "entrypoint")
    return [[extract_value(it.literal_value) for _, node in nodes for it in node.task.variables] for nodes in tasks]


def cancel_all(booked: Any, handler: WorkflowThread) -> None:
    for what in booked:
        handler.execute("cancel", what)


class Saga:
    def __init__(self) -> None:
        self.undo: list[Build] = []

    def compensate(self, handler: WorkflowThread) -> None:
        for each in self.undo:
            each(handler)


def with_list(thread: WorkflowThread) -> None:
    booked: list[str] = []
    for what in "abc":
        thread.handle_exception(thread.execute("book", what), lambda handler: cancel_all(booked, handler))
        booked.append(what)


def with_dict_and_partial(thread: WorkflowThread) -> None:
    booked: dict[str, Any] = {}
    for what in "abc":
        step = thread.execute("book", what)
        thread.handle_any_failure(step, functools.partial(cancel_all, booked))
        booked[what] = step


def with_new_tuples(thread: WorkflowThread) -> None:
    booked: tuple[str, ...] = ()
    for what in "abc":
        thread.spawn_thread(lambda child: cancel_all(booked, child), what)  # noqa: B023
        booked += (what,)


def with_object(thread: WorkflowThread) -> None:
    saga = Saga()
    for what in "abc":
        thread.handle_error(thread.execute("book", what), saga.compensate)
        saga.undo.append(functools.partial(cancel_all, what))


@pytest.mark.parametrize("saga", [with_list, with_dict_and_partial, with_new_tuples, with_object])
def test_a_handler_sees_the_steps_before_it(saga: Build) -> None:
    """09/PY-52."""
    assert cancellations(saga) == [[], ["a"], ["a", "b"]]


def test_a_handler_that_needs_later_state_gets_it() -> None:
    """09/PY-52: a name that is bound later, a key that is added later, a shared counter, and an interrupt."""

    def flow(thread: WorkflowThread) -> None:
        reserved: Any = None
        names: dict[str, str] = {}
        counted: list[int] = []

        def count(handler: WorkflowThread) -> None:
            counted.append(len(counted))
            cancel_all(counted, handler)

        def nested(handler: WorkflowThread) -> None:
            handler.spawn_thread(lambda _: None, "nested")
            handler.execute("cancel", names["late"])

        thread.handle_error(thread.execute("book"), lambda handler: handler.execute("cancel", reserved, unbound))
        thread.handle_error(thread.execute("book"), nested)
        thread.handle_error(thread.execute("book"), count)
        thread.handle_error(thread.execute("book"), count)
        thread.add_interrupt_handler("stop", lambda handler: cancel_all(names, handler))
        reserved, unbound, names["late"] = "r", "u", "l"
        counted.append(0)

    assert cancellations(flow) == [["r", "u"], ["l"], [0, 1], [0, 1, 2], ["late"], []]


@pytest.mark.parametrize(
    "use", [lambda item, thread: thread.execute("report", item["name"]), lambda item, _: item.assign(None)]
)
@pytest.mark.parametrize("depth", [1, 2])
def test_a_hidden_input_is_refused(use: Callable[[Any, WorkflowThread], Any], depth: int) -> None:
    """09/PY-55."""

    def workflow(hides: bool) -> Workflow:
        def each(child: WorkflowThread) -> None:
            item = child.declare_json_obj("INPUT")

            def failed(handler: WorkflowThread) -> None:
                use(item, handler) if depth == 1 else handler.spawn_thread(lambda inner: use(item, inner), "inner")
                handler.declare_str("INPUT" if hides else "other")

            child.handle_exception(child.execute("index", item), failed)

        return Workflow(
            "flow", lambda thread: thread.spawn_thread_for_each(thread.declare_json_arr("all"), each, "each")
        )

    workflow(hides=False).compile()
    with pytest.raises(ValueError, match="INPUT of an outer thread"):
        workflow(hides=True).compile()
