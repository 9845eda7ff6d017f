"""Describes the details of a step: a task with its attempts, a user task with its log, an event, a wait."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.retry_extensions_pb2 import NextAttempt
from littlehorse._definitions.retry_policy import extension_of
from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse._runs.arguments import written_arguments
from littlehorse._runs.fallback.messages import titled
from littlehorse._runs.fallback.tracebacks import own_part
from littlehorse._runs.story.model import (
    Attempt,
    AwaitedEvent,
    AwaitedThread,
    AwaitedThreads,
    ChildRun,
    Condition,
    Detail,
    LogEntry,
    NamedValue,
    Owner,
    Problem,
    Sleep,
    Task,
    ThrownEvent,
    Turn,
    UserTask,
    Worker,
)
from littlehorse._runs.story.run_data import RunData
from littlehorse._runs.story.stops import Stops, is_held
from littlehorse._text.colour_codes import without_colour_codes
from littlehorse._values.passing.saved_rows import without_placeholder
from littlehorse.model import (
    ExternalEvent,
    LHErrorType,
    LHStatus,
    NodeRun,
    TaskAttempt,
    TaskRun,
    TaskStatus,
    TaskWorkerGroup,
    UserTaskEvent,
    UserTaskRunStatus,
    VariableValue,
    WaitForThreadsRun,
    WorkflowEvent,
)

_YEAR_9999 = 253_370_764_800
"""In seconds since the epoch. Later times cannot be shown."""


def optional(message: Any, field: str) -> Any:
    """Returns a field of a message, or None if it is not set."""
    return getattr(message, field) if message.HasField(field) else None


def is_dropped_wait(role: str, node: NodeRun) -> bool:
    """Returns whether the wait of a deadline or a handler was cancelled, because the workflow is done with it."""
    return role in ("deadline", "handler") and [it.failure_name for it in node.failures] == ["cancelled"]


def named_values(values: Mapping[str, VariableValue]) -> tuple[NamedValue, ...]:
    """Returns values by name, sorted by name."""
    return tuple(NamedValue(name, value) for name, value in sorted(values.items()))


def problem(name: str, message: str, content: VariableValue | None = None) -> Problem:
    """Returns an error with its original text, and the part that is relevant to the author of a task."""
    has_content = content is not None and content.WhichOneof("value") is not None
    return Problem(name, message, titled(name, own_part(message)), content if has_content else None)


def turn_of(data: RunData, task_guid: str = "") -> Turn | None:
    """Returns the place of a task, or of the run itself, that waits for a limit."""
    wait = data.permit_waits.get(task_guid)
    if wait is None:
        return None
    use = wait.limit_use
    return Turn(
        use.limit, use.by, use.value, use.running, use.starts, wait.before, wait.waits_for_period, wait.weight_by
    )


class StepDetails:
    """Finds the data that belongs to a step."""

    def __init__(self, data: RunData) -> None:
        self.stops = Stops(data.run)
        self._tasks = {
            task.id.task_guid: replace(
                _task(task, data.workers),
                turn=turn_of(data, task.id.task_guid),
                is_withdrawn=self.stops.is_withdrawn(task),
                is_held=is_held(task),
                checkpoints=data.checkpoints.get(task.id.task_guid, ()),
            )
            for task in data.tasks
        }
        self._user_tasks = {task.id.user_task_guid: task for task in data.user_tasks}
        self._events: dict[tuple[str, str], ExternalEvent] = {
            (event.id.external_event_def_id.name, event.id.guid): event for event in data.events
        }
        self._thrown: dict[tuple[str, int], WorkflowEvent] = {
            (event.id.workflow_event_def_id.name, event.id.number): event for event in data.thrown
        }

    def of(self, node: NodeRun) -> Detail | None:
        """Returns the details of a step, or None if it has none."""
        match node.WhichOneof("node_type"):
            case "task":
                return self._tasks.get(node.task.task_run_id.task_guid)
            case "user_task":
                return self._user_task(node)
            case "external_event":
                return self._awaited_event(node)
            case "throw_event":
                return self._thrown_event(node)
            case "sleep":
                return Sleep(node.sleep.maturation_time)
            case "wait_for_threads":
                return AwaitedThreads(tuple(map(_awaited_thread, node.wait_for_threads.threads)))
            case "run_child_wf":
                started = node.run_child_wf
                child_id = optional(started, "child_wf_run_id")
                return ChildRun(child_id, started.wf_spec_id.name, named_values(started.inputs), is_awaited=False)
            case "wait_for_child_wf":
                return ChildRun(optional(node.wait_for_child_wf, "child_wf_run_id"), "", (), is_awaited=True)
            case "wait_for_condition":
                return Condition()
        return None

    def _user_task(self, node: NodeRun) -> UserTask | None:
        run = self._user_tasks.get(node.user_task.user_task_run_id.user_task_guid)
        if run is None:
            return None
        return UserTask(
            form=run.user_task_def_id.name,
            guid=run.id.user_task_guid,
            status=UserTaskRunStatus.Name(run.status),
            owner=Owner(run.user_id, run.user_group),
            notes=run.notes,
            results=named_values(run.results),
            log=tuple(self._log_entry(event) for event in run.events),
        )

    def _log_entry(self, event: UserTaskEvent) -> LogEntry:
        entry = log_entry(event)
        started = self._tasks.get(event.task_executed.task_run.task_guid)
        return entry if started is None else replace(entry, task=started)

    def _awaited_event(self, node: NodeRun) -> AwaitedEvent:
        awaited = node.external_event
        name, guid = awaited.external_event_def_id.name, awaited.external_event_id.guid
        event = self._events.get((awaited.external_event_id.external_event_def_id.name, guid))
        key = optional(awaited, "correlation_key")
        return AwaitedEvent(
            name=name,
            key="(masked)" if key is not None and awaited.mask_correlation_key else key,
            guid=guid,
            came=optional(awaited, "event_time"),
            content=None if event is None else event.content,
            is_timed_out=awaited.timed_out,
        )

    def _thrown_event(self, node: NodeRun) -> ThrownEvent | None:
        if not node.throw_event.HasField("workflow_event_id"):  # it sends an event or a reply
            return None
        event_id = node.throw_event.workflow_event_id
        event = self._thrown.get((event_id.workflow_event_def_id.name, event_id.number))
        return ThrownEvent(
            event_id.workflow_event_def_id.name, event_id.number, None if event is None else event.content
        )


def _awaited_thread(awaited: WaitForThreadsRun.WaitForThread) -> AwaitedThread:
    state = WaitForThreadsRun.WaitingThreadStatus.Name(awaited.waiting_status)
    return AwaitedThread(awaited.thread_run_number, state, LHStatus.Name(awaited.thread_status))


def log_entry(event: UserTaskEvent) -> LogEntry:
    """Returns an entry of an audit log, without the task that the event may have started."""
    kind = event.WhichOneof("event") or "unknown"
    if kind == "assigned":
        assigned = event.assigned
        owner = Owner(assigned.new_user_id, assigned.new_user_group)
        return LogEntry(event.time, kind, owner=owner, before=Owner(assigned.old_user_id, assigned.old_user_group))
    if kind == "saved":
        return LogEntry(event.time, kind, by=event.saved.user_id, fields=named_values(event.saved.results))
    if kind == "cancelled":
        return LogEntry(event.time, kind, text=event.cancelled.message)
    if kind == "task_executed":
        return LogEntry(event.time, kind, text=event.task_executed.task_run.task_guid)
    if kind in ("comment_added", "comment_edited"):
        comment = getattr(event, kind)
        return LogEntry(event.time, kind, by=comment.user_id, comment=comment.user_comment_id, text=comment.comment)
    if kind == "comment_deleted":
        deleted = event.comment_deleted
        return LogEntry(event.time, kind, by=deleted.user_id, comment=deleted.user_comment_id)
    return LogEntry(event.time, kind)


def _workers(group: TaskWorkerGroup | None) -> tuple[Worker, ...]:
    members = [] if group is None else sorted(group.task_workers.items())
    return tuple(Worker(id, member.latest_heartbeat) for id, member in members)


def _task(run: TaskRun, workers: Mapping[str, TaskWorkerGroup | None]) -> Task:
    attempts: list[Attempt] = []
    for number, attempt in enumerate(run.attempts):
        found = _problem(attempt)
        same = [other.number for other in attempts if found is not None and other.problem == found]
        attempts.append(
            Attempt(
                number=number,
                status=TaskStatus.Name(attempt.status),
                worker=attempt.task_worker_id,
                started=optional(attempt, "start_time"),
                ended=optional(attempt, "end_time"),
                output=without_placeholder(attempt.output) if attempt.HasField("output") else None,
                problem=found,
                log=_log(attempt.log_output),
                same_as=same[0] if same else None,
            )
        )
    arguments = written_arguments((input.var_name, input.value) for input in run.input_variables)
    inputs = tuple(NamedValue(*argument) for argument in arguments)
    name, status = run.task_def_id.name, TaskStatus.Name(run.status)
    polling = _workers(workers[name]) if status == "TASK_SCHEDULED" and name in workers else None
    workflow = run.source.wf_spec_id.name if name == COMPUTING_TASK else ""
    due = _next_attempt(run) if status == "TASK_PENDING" else None
    task = Task(name, run.id.task_guid, status, inputs, tuple(attempts), polling, workflow=workflow, next_attempt=due)
    has_retries = status in ("TASK_FAILED", "TASK_TIMEOUT") and len(attempts) < run.total_attempts
    return replace(task, deadline_ms=extension_of(run.exponential_backoff).deadline_ms) if has_retries else task


def _next_attempt(run: TaskRun) -> Timestamp | None:
    """Returns the end of the pause before a retry (04/E-1634)."""
    due_ms = NextAttempt.FromString(run.SerializeToString()).next_attempt_ms
    seconds, rest_ms = divmod(due_ms, 1000)
    return Timestamp(seconds=seconds, nanos=rest_ms * 1_000_000) if 0 < seconds < _YEAR_9999 else None


def _problem(attempt: TaskAttempt) -> Problem | None:
    case = attempt.WhichOneof("result")
    if case == "error":
        is_declined = attempt.status == TaskStatus.TASK_SCHEDULED  # a declined task stays queued (04/E-1300)
        return problem("declined" if is_declined else LHErrorType.Name(attempt.error.type), attempt.error.message)
    if case == "exception":
        return problem(attempt.exception.name, attempt.exception.message, attempt.exception.content)
    return None


def _log(value: VariableValue) -> str:
    """Returns the log output of a task. Workers send text, but the contract allows any value."""
    case = value.WhichOneof("value")
    return "" if case is None else without_colour_codes(str(getattr(value, case))).strip()
