"""Mistakes in a workflow function, which are found when it is deployed."""

from __future__ import annotations

import logging
import random
import secrets
import sys
import time
import uuid
from collections.abc import Callable
from datetime import date, datetime, timedelta
from enum import Enum
from typing import Any

import pytest

from littlehorse.config import LHConfig
from littlehorse.exceptions import LHTaskException
from littlehorse.worker import task_definition
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread


class CardExpired(Exception):
    """An exception of the task's module."""


class Colour(Enum):
    RED = "red"


async def charge(amount: int) -> str:
    return f"receipt for {amount}"


async def coroutine(thread: WorkflowThread) -> None:
    thread.fail("never", "reached")


def generator(thread: WorkflowThread) -> Any:
    yield thread.execute("charge", 5)


@pytest.mark.parametrize(
    "body",
    [
        coroutine,
        generator,
        lambda thread: thread.do_if(thread.declare_bool("a"), coroutine),
        lambda thread: thread.do_if(thread.declare_bool("a"), lambda then: None).do_else(coroutine) and None,
        lambda thread: thread.do_while(thread.declare_bool("a"), coroutine),
        lambda thread: thread.spawn_thread(coroutine, "child") and None,
        lambda thread: thread.handle_any_failure(thread.execute("charge", 5), coroutine),
        lambda thread: coroutine(thread),
    ],
)
def test_asynchronous_functions_are_refused(body: Callable[[WorkflowThread], Any]) -> None:
    """Their steps would be missing in the registered workflow."""
    with pytest.raises(TypeError, match=r"(coroutine|generator) did not run\. .* plain functions"):
        Workflow("example", body).compile()


def test_a_called_task_is_no_value() -> None:
    """`charge(5)` creates a coroutine while the workflow is built."""
    for body in (
        lambda thread: thread.complete(charge(5)),
        lambda thread: thread.declare_str("receipt").assign(charge(5)),
        lambda thread: thread.execute("notify", [charge(5)]) and None,
    ):
        with pytest.raises(TypeError, match=r"thread\.execute\(charge, \.\.\.\)"):
            Workflow("example", body).compile()


def numbered(text: Callable[[], str]) -> Callable[[WorkflowThread], None]:
    """Returns a workflow function with a constant that Python evaluates."""

    def body(thread: WorkflowThread) -> None:
        thread.execute("charge", 5)
        thread.execute("notify", text())

    return body


@pytest.mark.parametrize(
    ("body", "where"),
    [
        (numbered(lambda: str(uuid.uuid4())), "Step 2-notify-TASK of thread entrypoint"),
        (lambda thread: thread.declare_str("id", str(uuid.uuid4())) and None, "A variable of thread entrypoint"),
        (lambda thread: thread.wait_for_event(f"paid-{uuid.uuid4()}") and None, "Step 0-entrypoint-ENTRYPOINT"),
        (
            lambda thread: thread.spawn_thread(numbered(lambda: "same"), f"child-{uuid.uuid4()}") and None,
            "Thread child-",
        ),
    ],
)
def test_values_that_differ_each_time_are_refused(body: Callable[[WorkflowThread], None], where: str) -> None:
    """They would be constants of the registered workflow. The error names the step."""
    workflow = Workflow("example", body)
    with pytest.raises(ValueError, match=f"^{where}.* is different each time the workflow function runs"):
        workflow.compile_repeatably()
    workflow = Workflow("example", numbered(lambda: "same"))
    assert workflow.compile_repeatably() == workflow.compile()


@pytest.mark.parametrize("choose", [random.choice, random.Random().choice, secrets.choice])
def test_a_random_choice_is_refused(choose: Callable[[list[str]], str]) -> None:
    """It is often the same twice, so the function runs more often if it uses random values."""

    def body(thread: WorkflowThread) -> None:
        thread.execute(choose(["charge", "refund"]))

    with pytest.raises(ValueError, match="is different each time"):
        Workflow("example", body).compile_repeatably()


def log_and_return_text() -> str:
    """Writes a log record, which has the time."""
    logging.warning("deploying")
    return "same"


def year() -> str:
    """Reads the clock for a workflow function."""
    return time.strftime("%Y")


@pytest.mark.parametrize(
    ("text", "call"),
    [
        (lambda: f"due on {date.today()}", "date.today"),
        (lambda: str(datetime.today().date()), "datetime.today"),
        (lambda: str(datetime.now().date()), "datetime.now"),
        (lambda: str(time.time() // 1e6), "time.time"),
        (lambda: str(time.time_ns() // 10**15), "time.time_ns"),
        (year, "time.strftime"),
    ],
)
def test_clocks_that_give_the_same_result_twice_are_reported(
    text: Callable[[], str], call: str, caplog: pytest.LogCaptureFixture
) -> None:
    """All runs would get the date of the deployment. Other uses of clocks, as in log records, are not reported."""
    Workflow("example", numbered(lambda: "same")).compile_repeatably()
    Workflow("example", numbered(log_and_return_text)).compile_repeatably()
    assert [record.message for record in caplog.records if record.name.startswith("littlehorse")] == []
    Workflow("example", numbered(text)).compile_repeatably()
    warning = caplog.records[-1].message
    assert warning.startswith(f"Workflow example: {call}() in test_building.py, line ")
    assert "only when the workflow is deployed" in warning


def test_a_profiler_stays_active() -> None:
    """It excludes the search for clocks, but not for random choices."""

    def profiler(*_: object) -> None:
        """Ignores all events."""

    sys.setprofile(profiler)
    try:
        with pytest.raises(ValueError, match="is different each time"):
            Workflow("example", numbered(lambda: random.choice("ab"))).compile_repeatably()
        assert sys.getprofile() is profiler
    finally:
        sys.setprofile(None)


def test_parallel_threads_have_handlers_of_their_own() -> None:
    """Two threads with the same first step, event and handler."""

    def leg(child: WorkflowThread) -> None:
        child.add_interrupt_handler("cancelled", lambda handler: handler.execute("undo"))
        paid = child.execute("charge", 5)
        child.handle_any_failure(paid, lambda handler: handler.execute("refund"))
        child.handle_exception(paid, lambda handler: handler.execute("refund"), "denied")

    def body(thread: WorkflowThread) -> None:
        thread.wait_for_threads(SpawnedThreads.from_list(*(thread.spawn_thread(leg, name) for name in ("a", "b"))))

    threads = Workflow("example", body).compile().thread_specs
    for number, name in ((1, "a"), (2, "b")):
        handlers = [handler.handler_spec_name for handler in threads[name].nodes["1-charge-TASK"].failure_handlers]
        handlers += [interrupt.handler_spec_name for interrupt in threads[name].interrupt_defs]
        suffix = "" if number == 1 else "-2"
        expected = ["exn-handler-1-charge-TASK-any-failure", "exn-handler-1-charge-TASK-denied", "interrupt-cancelled"]
        assert handlers == [f"{each}{suffix}" for each in expected]
        assert set(handlers) <= threads.keys()


def test_a_second_handler_for_the_same_failure_is_refused() -> None:
    """The server would never start it."""

    def body(thread: WorkflowThread) -> None:
        paid = thread.execute("charge", 5)
        thread.handle_any_failure(paid, lambda handler: None)
        thread.handle_any_failure(paid, lambda handler: None)

    with pytest.raises(ValueError, match="already added"):
        Workflow("example", body).compile()


def test_python_exceptions_are_no_business_exceptions(caplog: pytest.LogCaptureFixture) -> None:
    """The workflow sees TASK_FAILURE, so such a handler would never run."""

    def handling(name: Any) -> Workflow:
        return Workflow("example", lambda t: t.handle_exception(t.execute("charge", 5), lambda handler: None, name))

    for kind in (ConnectionError, LHTaskException):
        with pytest.raises(TypeError, match=rf"class {kind.__name__}: .* thread\.handle_error"):
            handling(kind).compile()
    task_definition.put_task_def_request(charge, "charge")
    handling("out-of-stock").compile_repeatably()
    assert caplog.messages == []
    for name in ("ConnectionError", "CardExpired"):
        caplog.clear()
        handling(name).compile_repeatably()
        assert len(caplog.messages) == 1
        assert f"class {name}: " in caplog.messages[0]


def test_only_connections_to_other_machines_need_encryption(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """No warning for a server on the same machine."""
    monkeypatch.setattr(LHConfig, "_has_warned_about_plaintext", False)
    for server in ("localhost:2023", "127.0.0.1:2023", "[::1]:2023"):
        LHConfig._warn_about_plaintext(server)
    assert caplog.messages == []
    LHConfig._warn_about_plaintext("db.example:2023")
    assert "db.example:2023 is not encrypted" in caplog.text


def test_names_must_be_text() -> None:
    """protobuf would say "bad argument type for built-in operation"."""
    mistakes: list[tuple[Callable[[Any], Any], str]] = [
        (
            lambda thread: thread.wait_for_event(Colour.RED),
            r"The name of an event must be text, not <Colour\.RED.* value",
        ),
        (lambda thread: thread.add_interrupt_handler(5, lambda handler: None), "The name of an event"),
        (lambda thread: thread.throw_event(charge, 5), "The name of an event"),
        (lambda thread: thread.execute(5), "The name of a task"),
        (lambda thread: thread.run_wf(Workflow("other", lambda other: None)), "The workflow that is run"),
        (lambda thread: thread.declare_str(5), "The name of a variable"),
        (lambda thread: thread.spawn_thread(lambda child: None, 5), "The name of a thread"),
        (lambda thread: thread.assign_user_task(5, "ada"), "The name of a form"),
        (lambda thread: thread.fail(5, "text"), "The name of a failure"),
        (lambda thread: thread.fail("denied", ValueError("text")), "The message of a failure"),
        (lambda thread: thread.execute("charge", retries=2.5), r"retries must be a whole number, not 2\.5"),
        (
            lambda thread: thread.execute("charge", timeout_seconds="5"),
            "timeout_seconds must be a whole number, not '5'",
        ),
        (lambda thread: thread.sleep(timedelta(minutes=1)), "A sleep needs a number of seconds"),
    ]
    for body, problem in mistakes:
        with pytest.raises(TypeError, match=problem):
            Workflow("example", body).compile()


def test_a_loop_that_can_never_end(caplog: pytest.LogCaptureFixture) -> None:
    """Python's assignment changes nothing in the workflow."""

    def looping(change: Callable[[Any], Any]) -> Callable[[WorkflowThread], None]:
        def body(thread: WorkflowThread) -> None:
            number = thread.declare_int("number", 0)
            thread.do_while(number < 3, lambda loop: change(number) and None)

        return body

    Workflow("example", looping(lambda number: number.assign(number + 1))).compile()
    assert caplog.messages == []
    Workflow("example", looping(lambda number: (number := number + 1) is not None)).compile()
    assert "write n.assign(n + 1)" in caplog.text
