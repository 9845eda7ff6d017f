"""Draws the details of a step in the tree of a WfRun: inputs, attempts, results, failures with their tracebacks."""

from __future__ import annotations

from collections.abc import Callable

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._runs.display.named_files import with_named_files
from littlehorse._runs.display.terminal import faint, one_line, problem, status, visible
from littlehorse._runs.display.tree import Branch
from littlehorse._runs.display.user_task_log import entry_text
from littlehorse._runs.story.attempts import equal_attempts, repeats_attempt
from littlehorse._runs.story.model import (
    Attempt,
    AwaitedEvent,
    AwaitedThreads,
    ChildRun,
    Failure,
    Sleep,
    Step,
    Task,
    ThrownEvent,
    UserTask,
)
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.timestamps import time_text
from littlehorse._values.readers.variables import value_text
from littlehorse.model import VariableValue

# Longer values are truncated in the tree. JSON contains everything.
VALUE_LENGTH_MAX = 500

# Formats a moment relative to the start of the run, and the duration if there is an end.
Clock = Callable[[Timestamp, Timestamp | None], str]


def short_value(value: VariableValue) -> str:
    """Returns a value on one line, truncated if it is very long."""
    text = value_text(with_named_files(value)).replace("\n", "\\n")
    return visible(text if len(text) <= VALUE_LENGTH_MAX else text[: VALUE_LENGTH_MAX - 1] + "…")


def draw_step(step: Step, branch: Branch, clock: Clock) -> None:
    """Adds all details of a step below its branch."""
    if step.role == "activation" or not step.is_internal:
        _draw_detail(step, branch, clock)
    for failure in step.failures:
        _draw_failure(step, failure, branch)
    if step.error is not None:
        branch.add(problem(visible(f"error: {step.error.told}")))


def _draw_detail(step: Step, branch: Branch, clock: Clock) -> None:
    match step.detail:
        case Task() as task:
            _draw_task(step, task, branch, clock)
        case UserTask() as user_task:
            _draw_user_task(step, user_task, branch, clock)
        case AwaitedEvent() as event:
            _draw_awaited_event(step, event, branch, clock)
        case ThrownEvent(name=name, number=number, content=content):
            text = f"threw {one_line(name)} {number}"
            branch.add(text if content is None else f"{text}  {short_value(content)}")
        case Sleep(until=until):
            branch.add(f"until {time_text(until)}")
        case AwaitedThreads(threads=threads):
            for thread in threads:
                words = thread.state.removeprefix("THREAD_").replace("_", " ").lower()
                branch.add(f"waits for thread {thread.number}: {words} ({status(thread.status)})")
        case ChildRun() as child:
            _draw_child_run(child, branch)


def _draw_task(step: Step, task: Task, branch: Branch, clock: Clock) -> None:
    withdrawn = "  (withdrawn)" if task.is_withdrawn else ""
    head = "activation" if step.role == "activation" else f"task {one_line(task.name)}"
    below = branch.add(f"{head} {faint(one_line(task.guid))}  {status(task.status)}{withdrawn}")
    for input in task.inputs:
        below.add(f"in {one_line(input.name)} = {short_value(input.value)}")
    for checkpoint in task.checkpoints:
        below.add(visible(f"checkpoint {checkpoint.number}: {checkpoint.text}" if checkpoint.time else checkpoint.text))
    for series in equal_attempts(task.attempts):
        _draw_attempts(series, below, clock)


def _draw_attempts(series: tuple[Attempt, ...], branch: Branch, clock: Clock) -> None:
    attempt, last = series[0], series[-1]
    text = f"attempt {attempt.number}" if attempt is last else f"attempts {attempt.number} to {last.number}"
    text += f"  {status(attempt.status)}"
    if attempt.started is not None:
        text += f"  {clock(attempt.started, last.ended)}"
    if workers := {it.worker for it in series if it.worker}:
        text += faint(f"  by {one_line(min(workers))}" if len(workers) == 1 else f"  by {len(workers)} workers")
    if attempt.same_as is not None:
        text += f"  (the same error as in attempt {attempt.same_as})"
    below = branch.add(text)
    if attempt.output is not None:
        below.add(f"out {short_value(attempt.output)}")
    if attempt.problem is not None and attempt.same_as is None:
        below.add(problem(visible(f"{attempt.problem.name}: {attempt.problem.told}")))
        if attempt.problem.content is not None:
            below.add(f"content {short_value(attempt.problem.content)}")
    if attempt.log:
        below.add(visible(f"log\n{attempt.log}"))


def _draw_user_task(step: Step, task: UserTask, branch: Branch, clock: Clock) -> None:
    owner = f"  user {task.owner.user}" if task.owner.user else ""
    owner += f"  group {task.owner.group}" if task.owner.group else ""
    head = f"user task {one_line(task.form)} {faint(one_line(task.guid))}"
    below = branch.add(f"{head}  {status(task.status)}{one_line(owner)}")
    if task.notes:
        below.add(visible(f"notes: {task.notes}"))
    for field in task.results:
        below.add(f"{one_line(field.name)} = {short_value(field.value)}")
    for entry in task.log:
        line = below.add(f"{clock(entry.time, None)}  {visible(entry_text(entry))}")
        if entry.task is not None:
            _draw_task(step, entry.task, line, clock)


def _draw_awaited_event(step: Step, event: AwaitedEvent, branch: Branch, clock: Clock) -> None:
    name = one_line(event.name)
    if event.key is not None:
        branch.add(f"key = {one_line(event.key)}")
    if event.is_timed_out:
        branch.add(f"event {name} did not arrive in time")
    elif event.guid:
        text = f"event {name} {faint(one_line(event.guid))}"
        text += "" if event.came is None else f"  {clock(event.came, None)}"
        branch.add(text if event.content is None else f"{text}  {short_value(event.content)}")
    elif step.ended is None:
        branch.add(f"waits for event {name}")


def _draw_child_run(child: ChildRun, branch: Branch) -> None:
    for input in child.inputs:
        branch.add(f"in {one_line(input.name)} = {short_value(input.value)}")
    if child.id is not None:
        of = "" if child.is_awaited else f" of {child.wf_spec}"
        branch.add(one_line(f"child run {run_name(child.id)}{of}"))


def _draw_failure(step: Step, failure: Failure, branch: Branch) -> None:
    handled = "handled" if failure.is_handled else "not handled"
    text = f"failure {failure.problem.name} ({handled})"
    if not repeats_attempt(step, failure.problem):
        text += f": {failure.problem.told}"
    below = branch.add(problem(visible(text)))
    if failure.problem.content is not None:
        below.add(f"content {short_value(failure.problem.content)}")
    if step.added_at and not failure.is_handled:
        below.add(faint(one_line(f"the step is at {step.added_at}")))
