"""The story of a WfRun, built from messages as a server sends them."""

from __future__ import annotations

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._runs.story import RunData, describe_run
from littlehorse._runs.story.model import Task, ThreadOrigin
from littlehorse.model import (
    CHILD,
    COMPLETED,
    ERROR,
    RUNNING,
    TASK_FAILED,
    EntrypointRun,
    ExternalEvent,
    ExternalEventDefId,
    ExternalEventId,
    Failure,
    LHTaskError,
    NodeRun,
    NodeRunId,
    StartThreadRun,
    TaskAttempt,
    TaskDefId,
    TaskNodeRun,
    TaskRun,
    TaskRunId,
    ThreadRun,
    VariableValue,
    VarNameAndVal,
    WfRun,
    WfRunId,
)

RUN_ID = WfRunId(id="r1")
START = Timestamp(seconds=1000)


def node(thread: int, position: int, name: str, **fields: object) -> NodeRun:
    """Returns a NodeRun that arrived when the run started."""
    node_run_id = NodeRunId(wf_run_id=RUN_ID, thread_run_number=thread, position=position)
    return NodeRun(id=node_run_id, node_name=name, arrival_time=START, **fields)  # type: ignore[arg-type]


def run(*threads: ThreadRun) -> WfRun:
    """Returns a run with these threads."""
    return WfRun(id=RUN_ID, status=RUNNING, start_time=START, thread_runs=threads)


def test_steps_are_in_order_and_some_only_pass_on() -> None:
    """An entrypoint that has failed or is not completed is more than a pass-through step."""
    failure = Failure(failure_name="TIMEOUT", message="too late")
    nodes = [
        node(0, 2, "2-exit", status=COMPLETED, entrypoint=EntrypointRun(), failures=[failure]),
        node(0, 1, "1-nop", status=COMPLETED),
        node(0, 0, "0-entrypoint", status=RUNNING, entrypoint=EntrypointRun()),
    ]
    (thread,) = describe_run(RunData(run(ThreadRun(start_time=START)), nodes=nodes)).threads
    assert [(step.node, step.kind, step.passes_on) for step in thread.steps] == [
        ("0-entrypoint", "entrypoint", False),
        ("1-nop", "nop", True),
        ("2-exit", "entrypoint", False),
    ]
    assert thread.steps[2].failures[0].problem.message == "too late"


def test_a_thread_knows_where_it_comes_from() -> None:
    """The step that started it; otherwise its parent; None if its parent is archived and was not fetched."""
    threads = [
        ThreadRun(number=number, type=CHILD, parent_thread_id=parent, start_time=START)
        for number, parent in [(1, 0), (2, 0), (9, 5)]
    ]
    starts = node(0, 1, "1-start", start_thread=StartThreadRun(child_thread_id=1))
    story = describe_run(RunData(run(ThreadRun(start_time=START), *threads), nodes=[starts]))
    assert [thread.origin for thread in story.threads] == [None, ThreadOrigin(0, 1), ThreadOrigin(0, None), None]


def test_attempts_name_the_first_one_with_the_same_error() -> None:
    """A display can therefore show each error once."""
    attempts = [
        TaskAttempt(status=TASK_FAILED, error=LHTaskError(message=message))
        for message in ("down", "up", "down", "down")
    ]
    task_run = TaskRun(
        id=TaskRunId(task_guid="g"),
        task_def_id=TaskDefId(name="pay"),
        status=TASK_FAILED,
        attempts=[*attempts, TaskAttempt()],
        input_variables=[VarNameAndVal(var_name="to", value=VariableValue(str="ann"))],
    )
    pays = node(0, 0, "0-pay", status=ERROR, task=TaskNodeRun(task_run_id=task_run.id), error_message="down")
    story = describe_run(RunData(run(ThreadRun(start_time=START)), nodes=[pays], tasks=[task_run]))
    step = story.threads[0].steps[0]
    assert isinstance(step.detail, Task)
    assert [attempt.same_as for attempt in step.detail.attempts] == [None, None, 0, 0, None]
    assert (step.detail.inputs[0].name, step.detail.workers) == ("to", None)
    assert step.error is not None


def test_events_that_nothing_has_taken() -> None:
    """05/E-19: they may have been posted before the run started."""
    came = Timestamp(seconds=900)
    events = [
        ExternalEvent(
            id=ExternalEventId(external_event_def_id=ExternalEventDefId(name="paid"), guid=guid),
            created_at=came,
            claimed=guid == "taken",
        )
        for guid in ("taken", "waiting")
    ]
    story = describe_run(RunData(run(), events=events))
    assert [(event.name, event.guid, event.came) for event in story.unclaimed_events] == [("paid", "waiting", came)]
