"""Keeps what the tree of calls and the log need of each step, in a form that is small enough for very long runs."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable
from dataclasses import dataclass, field

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.admin_pb2 import WfRunHistory
from littlehorse._runs.arguments import written_arguments
from littlehorse._runs.fallback.messages import own_error, titled
from littlehorse._runs.fallback.tracebacks import reason_of
from littlehorse._runs.story.build import threads_of
from littlehorse._runs.story.function_steps import is_computing, task_run_as_call
from littlehorse._runs.story.python_values import raised_in, raising_function
from littlehorse._runs.story.resumable.step_context import context_of
from littlehorse._text.run_ids import run_name
from littlehorse._values.files.descriptions import with_described_files
from littlehorse._values.passing.saved_rows import without_placeholder
from littlehorse._values.readers.variables import value_text
from littlehorse.model import (
    COMPLETED,
    LHStatus,
    NodeRun,
    TaskAttempt,
    TaskRun,
    TaskStatus,
    UserTaskRun,
    UserTaskRunStatus,
    VariableValue,
    WfRun,
)

VALUE_LENGTH_MAX = 60
"""Number of characters that a row has of one value. Its details have the whole value."""
ARGUMENTS_MAX = 8

_SUPPLYING_WORKER = "rescue"
"""The worker of an attempt whose result an operator has supplied (03/E-2231)."""

_STATUSES = {number: name for name, number in LHStatus.items()}
_TASK_STATUSES = {number: name for name, number in TaskStatus.items()}

StepKey = tuple[int, int]
"""The number of a thread, and the position of a step in it."""
Version = tuple[int, int]
"""The major version and the revision of a workflow."""


@dataclass(frozen=True, slots=True)
class StepFailure:
    """Why a step or a branch has failed, in one line. `function` is the one that a branch was executing."""

    name: str
    text: str
    is_handled: bool
    function: str = ""


@dataclass(frozen=True, slots=True)
class IgnoredFields:
    """The values in the event of a step that its version does not read (03/E-6315)."""

    event: str
    paths: tuple[str, ...]


@dataclass(slots=True)
class StepRecord:
    """A NodeRun. Times are in milliseconds since the epoch. `arrival` to `call_trace` are as in `StepContext`."""

    thread: int
    position: int
    thread_spec: str
    node: str
    kind: str
    version: Version
    status: str
    arrived: int
    ended: int | None
    arrival: int
    branch: int
    operation: int
    call_path: tuple[int, ...]
    call_trace: bytes | None
    failure: StepFailure | None = None
    raised: StepFailure | None = None
    """The exception with which its branch has ended here."""
    started_threads: tuple[int, ...] = ()
    child_run: str = ""
    arguments: str = ""
    ignored: IgnoredFields | None = None

    @property
    def key(self) -> StepKey:
        """The thread and the position."""
        return self.thread, self.position


@dataclass(frozen=True, slots=True)
class AttemptRecord:
    """An attempt of a task. `started` is None while it waits for a worker."""

    status: str
    scheduled: int
    started: int | None
    ended: int | None
    error: str
    log: str


@dataclass(slots=True)
class TaskRecord:
    """The TaskRun of a step, with the beginnings of its values."""

    name: str
    status: str
    arguments: str
    result: str
    attempts: tuple[AttemptRecord, ...]
    is_supplied: bool
    """Whether a rescue has given it its result, so that no worker has executed it."""


@dataclass(frozen=True, slots=True)
class FormRecord:
    """Who has completed a user task, and the beginnings of the answers."""

    user: str
    answers: str


@dataclass(slots=True)
class RunRecords:
    """The steps of one run, as far as they have been read."""

    run: WfRun
    steps: dict[StepKey, StepRecord] = field(default_factory=dict)
    tasks: dict[StepKey, TaskRecord] = field(default_factory=dict)
    forms: dict[StepKey, FormRecord] = field(default_factory=dict)
    history: WfRunHistory = field(default_factory=WfRunHistory)

    def add(
        self, nodes: Iterable[NodeRun] = (), tasks: Iterable[TaskRun] = (), user_tasks: Iterable[UserTaskRun] = ()
    ) -> RunRecords:
        """Adds or replaces the records of these messages, and returns itself."""
        for node in nodes:
            step = step_record(node)
            self.steps[step.key] = step
        for task in tasks:
            # The other TaskRuns are the reminders of user tasks.
            if task.source.HasField("task_node"):
                self.tasks[key_of_task(task)] = task_record(task)
        for user_task in user_tasks:
            if user_task.status == UserTaskRunStatus.DONE:
                id = user_task.node_run_id
                answers = arguments_text(sorted(user_task.results.items()))
                self.forms[id.thread_run_number, id.position] = FormRecord(user_task.user_id, answers)
        return self

    def in_order(self) -> list[StepRecord]:
        """Returns the steps in the order in which they have begun."""
        return sorted(self.steps.values(), key=lambda step: (step.arrival, step.arrived, step.thread, step.position))


def milliseconds(time: Timestamp) -> int:
    """Does what `ToMilliseconds` does, several times as fast."""
    return time.seconds * 1000 + time.nanos // 1_000_000


def key_of_task(task: TaskRun) -> StepKey:
    """Returns the step to which a TaskRun belongs."""
    source = task.source
    id = source.task_node.node_run_id if source.HasField("task_node") else source.user_task_trigger.node_run_id
    return id.thread_run_number, id.position


def step_record(node: NodeRun) -> StepRecord:
    """Returns the record of a NodeRun."""
    context = context_of(node)
    id = node.id
    spec = node.wf_spec_id
    step = StepRecord(
        thread=id.thread_run_number,
        position=id.position,
        thread_spec=sys.intern(node.thread_spec_name),
        node=sys.intern(node.node_name),
        kind=sys.intern(node.WhichOneof("node_type") or "nop"),
        version=(spec.major_version, spec.revision),
        status=_STATUSES[node.status],
        arrived=milliseconds(node.arrival_time),
        ended=milliseconds(node.end_time) if node.HasField("end_time") else None,
        arrival=context.arrival,
        branch=context.branch,
        operation=context.operation,
        call_path=tuple(context.call_path),
        call_trace=context.call_trace if context.HasField("call_trace") else None,
    )
    if node.status != COMPLETED or node.failures:
        step.failure = _failure_of(node)
    if context.HasField("raised"):
        step.raised = failure_in_output(context.raised)
    if context.ignored_fields:
        step.ignored = IgnoredFields(node.external_event.external_event_def_id.name, tuple(context.ignored_fields))
    if node.failures or step.kind not in ("task", "entrypoint", "exit"):
        _add_relatives(step, node)
    return step


def failure_in_output(output: VariableValue) -> StepFailure | None:
    """Returns the exception that a branch has as its output, if any."""
    raised = raised_in(output)
    return None if raised is None else StepFailure(raised.name, reason_of(raised.told), True, raising_function(output))


def _failure_of(node: NodeRun) -> StepFailure | None:
    if node.failures:
        failure = node.failures[-1]
        text = own_error(reason_of(titled(failure.failure_name, failure.message)))
        is_technical = failure.failure_name.isupper()
        if not is_technical and failure.failure_name not in text:
            text = f"{failure.failure_name}: {text}".removesuffix(": ")
        return StepFailure(failure.failure_name, text, failure.was_properly_handled)
    return StepFailure("", reason_of(node.error_message), False) if node.error_message else None


def _add_relatives(step: StepRecord, node: NodeRun) -> None:
    # A thread has a greater number than the one that has started it. This check prevents cycles.
    step.started_threads = tuple(number for number in threads_of(node) if number > step.thread)
    if step.kind == "run_child_wf":
        started = node.run_child_wf
        step.arguments = arguments_text(sorted(started.inputs.items()))
        step.child_run = run_name(started.child_wf_run_id) if started.HasField("child_wf_run_id") else ""
    elif node.wait_for_child_wf.HasField("child_wf_run_id"):
        step.child_run = run_name(node.wait_for_child_wf.child_wf_run_id)
    elif node.external_event.HasField("correlation_key"):
        step.arguments = arguments_text([("key", VariableValue(str=node.external_event.correlation_key))])


def task_record(task: TaskRun) -> TaskRecord:
    """Returns the record of a TaskRun."""
    if is_computing(task.task_def_id.name, (given.var_name for given in task.input_variables)):
        task = task_run_as_call(task)
    last = task.attempts[-1] if task.attempts else TaskAttempt()
    output = without_placeholder(last.output)
    return TaskRecord(
        name=sys.intern(task.task_def_id.name),
        status=_TASK_STATUSES[task.status],
        arguments=arguments_text([(given.var_name, given.value) for given in task.input_variables]),
        result=short_text(output) if output.WhichOneof("value") else "",
        attempts=tuple(map(_attempt_record, task.attempts)),
        is_supplied=last.task_worker_id == _SUPPLYING_WORKER,
    )


def _attempt_record(attempt: TaskAttempt) -> AttemptRecord:
    error = ""
    if attempt.HasField("error"):
        error = reason_of(attempt.error.message)
    elif attempt.HasField("exception"):
        error = reason_of(attempt.exception.message) or attempt.exception.name
    # Workers send text, but the contract allows any value.
    log = value_text(attempt.log_output).strip() if attempt.log_output.WhichOneof("value") else ""
    return AttemptRecord(
        status=_TASK_STATUSES[attempt.status],
        scheduled=milliseconds(attempt.schedule_time),
        started=milliseconds(attempt.start_time) if attempt.HasField("start_time") else None,
        ended=milliseconds(attempt.end_time) if attempt.HasField("end_time") else None,
        error=error,
        log=log,
    )


def arguments_text(arguments: list[tuple[str, VariableValue]]) -> str:
    """Returns arguments as a call has them: `customer="Acme", cents=4500`."""
    arguments = list(written_arguments(arguments))
    shown = [f"{name}={short_text(value)}" for name, value in arguments[:ARGUMENTS_MAX]]
    if len(arguments) > ARGUMENTS_MAX:
        shown.append("…")
    return ", ".join(shown)


def short_text(value: VariableValue) -> str:
    """Returns the beginning of a value, on one line."""
    match value.WhichOneof("value"):
        case None:
            return "None"
        case "bool":
            return str(value.bool)
        case "bytes":
            return f"<{len(value.bytes):,} bytes>"
        case "str":
            text = json.dumps(with_described_files(value.str)[:VALUE_LENGTH_MAX], ensure_ascii=False)
        case _:
            text = " ".join(value_text(value)[: 2 * VALUE_LENGTH_MAX].splitlines())
    return text if len(text) <= VALUE_LENGTH_MAX else f"{text[: VALUE_LENGTH_MAX - 1]}…"
