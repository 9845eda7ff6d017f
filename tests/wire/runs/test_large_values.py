"""Values of almost 3 MiB, in every place where a run can have one."""

import zlib

from littlehorse.model import (
    CheckpointId,
    CompleteUserTaskRunRequest,
    ExternalEventDefId,
    ListWorkflowEventsRequest,
    PutExternalEventRequest,
    PutUserTaskDefRequest,
    PutWorkflowEventDefRequest,
    UserTaskField,
    UserTaskRunId,
    VariableType,
)
from littlehorse.utils import to_variable_value
from littlehorse.worker import WorkerContext
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client

BYTES = (3 << 20) - 100
"""Almost the largest value; the rest is for its own fields."""

STEPS = 10


def document(letter: str) -> str:
    """Returns a text of `BYTES` bytes whose beginning and end differ."""
    return f"{letter * (BYTES - 3)}end"


def test_ten_steps_read_a_large_value(client: Client) -> None:
    """01/SIZ-1, SIZ-6, SIZ-7: each worker gets the whole value, and so does the reader of the result."""

    async def measure(text: str) -> int:
        return zlib.crc32(text.encode())

    async def copy(text: str) -> str:
        return text

    measurement, copying = client.work("measure", measure), client.work("copy", copy)

    def entrypoint(thread: WorkflowThread) -> None:
        text, copied = thread.declare_str("text").required(), thread.declare_str("copied")
        for _ in range(STEPS - 1):
            thread.execute(measurement, text)
        copied.assign(thread.execute(copying, text))
        thread.complete(copied)

    sent = document("x")
    run = client.run(client.deploy("reads", entrypoint), text=sent)
    tasks = client.task_runs(run)
    assert [task.attempts[0].output.int for task in tasks[:-1]] == [zlib.crc32(sent.encode())] * (STEPS - 1)
    assert len(tasks) == STEPS
    assert client.variable(run, "copied").str == sent
    assert run.thread_runs[0].output.str == sent


def test_large_values_enter_a_run_in_many_ways(client: Client) -> None:
    """01/SIZ-1, SIZ-7: as the content of an event, the result of a user task and the input of a child workflow."""
    event, thrown, form = client.name("letter"), client.name("sent"), client.name("form")
    client.stub.PutWorkflowEventDef(PutWorkflowEventDefRequest(name=thrown))
    field = UserTaskField(name="text", type=VariableType.STR, display_name="Text", required=True)
    client.stub.PutUserTaskDef(PutUserTaskDefRequest(name=form, fields=[field]))

    def child(thread: WorkflowThread) -> None:
        thread.complete(thread.declare_str("text").required())

    child_spec = client.deploy("child", child)

    def entrypoint(thread: WorkflowThread) -> None:
        text, returned = thread.declare_str("text"), thread.declare_str("returned")
        text.assign(thread.wait_for_event(event, return_type=str))
        thread.throw_event(thrown, text)
        thread.assign_user_task(form, "ada")
        returned.assign(thread.wait_for_child_wf(thread.run_wf(child_spec, {"text": text})))

    run = client.start(client.deploy("receives", entrypoint))
    letter, answer = document("l"), document("a")
    definition = ExternalEventDefId(name=event)
    content = to_variable_value(letter)
    client.stub.PutExternalEvent(
        PutExternalEventRequest(wf_run_id=run.id, external_event_def_id=definition, content=content)
    )
    user_task = UserTaskRunId(wf_run_id=run.id, user_task_guid="0-3")
    results = {"text": to_variable_value(answer)}
    client.stub.CompleteUserTaskRun(
        CompleteUserTaskRunRequest(user_task_run_id=user_task, user_id="ada", results=results)
    )
    run = client.wait(run)
    assert client.variable(run, "returned").str == letter
    assert client.stub.GetUserTaskRun(user_task).results["text"].str == answer
    (found,) = client.stub.ListWorkflowEvents(ListWorkflowEventsRequest(wf_run_id=run.id)).results
    assert found.content.str == letter, "programs read events from the list"


def test_a_large_checkpoint(client: Client) -> None:
    """01/SIZ-1, 04/TW-65: the next attempt gets it."""

    async def work(context: WorkerContext) -> int:
        text = await context.execute_and_checkpoint(lambda _: document("c"))
        if context.attempt_number == 0:
            raise RuntimeError("after the checkpoint")
        return len(text)

    task_def = client.work("work", work)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task_def, retries=1)

    run = client.run(client.deploy("checkpoint", entrypoint))
    (task,) = client.task_runs(run)
    assert task.attempts[1].output.int == BYTES
    stored = client.stub.GetCheckpoint(CheckpointId(task_run=task.id, checkpoint_number=0))
    assert stored.value.str == document("c")
