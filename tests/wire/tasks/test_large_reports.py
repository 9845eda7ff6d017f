"""Reports larger than a stored object or a message may be, from any client (04 section 6.4)."""

from typing import Any

import pytest

from littlehorse.model import (
    LHStatus,
    LHTaskError,
    LHTaskException,
    ReportTaskRun,
    TaskAttempt,
    TaskRun,
    TaskStatus,
    VariableValue,
    WfRun,
)
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client

# Values may have 3 MiB, messages 4 MiB.
LENGTHS = [3_500_000, 9_000_000]


async def answer() -> str:
    """Never called: the test reports itself."""
    return ""


def started(client: Client, retries: int = 1) -> tuple[str, WfRun]:
    """Returns the name of a task and a run that waits for it."""
    task = client.register("answer", answer)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task, retries=retries)

    return task, client.start(client.deploy("asks", entrypoint))


def report(client: Client, task: str, status: "TaskStatus.ValueType", **fields: Any) -> None:
    """Polls the next attempt and reports it with this status."""
    taken = client.take(task)
    client.stub.ReportTask(
        ReportTaskRun(task_run_id=taken.task_run_id, attempt_number=taken.attempt_number, status=status, **fields)
    )


def attempts(client: Client, run: WfRun) -> list[TaskAttempt]:
    """Returns the attempts of the run's only task."""
    task_run: TaskRun = client.task_runs(run)[0]
    return list(task_run.attempts)


@pytest.mark.parametrize("length", LENGTHS)
def test_long_texts_change_nothing(client: Client, length: int) -> None:
    """04/TW-47, TW-49, TW-55: the length of error message and log changes neither a retry nor a success."""
    task, run = started(client)
    text = "first line\n" + "x" * length
    report(client, task, TaskStatus.TASK_FAILED, error=LHTaskError(message=text))
    report(client, task, TaskStatus.TASK_SUCCESS, output=VariableValue(str="done"), log_output=VariableValue(str=text))
    client.wait(run)
    failed, succeeded = attempts(client, run)
    assert (failed.status, succeeded.output.str) == (TaskStatus.TASK_FAILED, "done")
    for shown in (failed.error.message, succeeded.log_output.str):
        assert shown.startswith("first line\nxxx")
        assert f"of {len(text)} bytes were cut out here]" in shown


@pytest.mark.parametrize("length", LENGTHS)
def test_a_large_result_fails_at_once(client: Client, length: int) -> None:
    """04/TW-47, TW-49, 01/SIZ-3: there is one attempt, and its error names the reason."""
    task, run = started(client)
    report(client, task, TaskStatus.TASK_SUCCESS, output=VariableValue(str="x" * length))
    failed = client.wait(run, LHStatus.ERROR)
    (attempt,) = attempts(client, run)
    assert attempt.status == TaskStatus.TASK_OUTPUT_SERDE_ERROR
    assert "RESOURCE_EXHAUSTED: The result has" in attempt.error.message
    assert "a value can have 3145728" in failed.thread_runs[0].error_message


@pytest.mark.parametrize("length", LENGTHS)
def test_an_exception_keeps_its_name(client: Client, length: int) -> None:
    """04/TW-47, TW-59: its handler catches it, with its content."""
    task = client.register("answer", answer)

    def entrypoint(thread: WorkflowThread) -> None:
        asked = thread.execute(task)

        def handler(handling: WorkflowThread) -> None:
            handling.declare_str("INPUT")

        thread.handle_exception(asked, handler, "no-card")

    run = client.start(client.deploy("catches", entrypoint))
    exception = LHTaskException(name="no-card", message="x" * length, content=VariableValue(str="4711"))
    report(client, task, TaskStatus.TASK_EXCEPTION, exception=exception)
    client.wait(run)
    (failure,) = [failure for node in client.node_runs(run) for failure in node.failures]
    assert (failure.failure_name, failure.content.str) == ("no-card", "4711")
    assert f"of {length} bytes were cut out here]" in attempts(client, run)[0].exception.message
