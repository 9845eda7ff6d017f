"""Converts between the tasks and results of `django.tasks` and jobs.

A *job* is the run that executes one enqueued task; see `task_backend.py`.
"""

from __future__ import annotations

import functools
import json
import pkgutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, NamedTuple, Self

from django.apps import apps
from django.conf import settings
from django.tasks.base import Task, TaskError, TaskResult, TaskResultStatus
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import import_string
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse import model
from littlehorse._connection.admin.retry_extensions_pb2 import RetryAdvice
from littlehorse._definitions.retry_policy import extension_of
from littlehorse._runs.fallback.tracebacks import exception_class_path
from littlehorse._text.keys import id_of_key
from littlehorse.client import NotFound
from littlehorse.client.connection import Connection
from littlehorse.django.transactions import outbox_databases, rows_in
from littlehorse.exceptions import LHTaskException
from littlehorse.outbox.message import Message, stream_of
from littlehorse.worker import WorkerContext
from littlehorse.worker.calling.retry_advice import advice_for


class AttemptError(TaskError):
    """The error of an attempt. Unlike its base class, it finds nested classes such as `Order.DoesNotExist`."""

    @property
    def exception_class(self) -> type[BaseException]:
        found = pkgutil.resolve_name(self.exception_class_path)
        if not (isinstance(found, type) and issubclass(found, BaseException)):
            raise ValueError(f"{self.exception_class_path!r} is not the path of an exception class")
        return found


class Request(NamedTuple):
    """The inputs of a job. JSON is passed as text, because Django allows numbers that the server's JSON lacks."""

    path: str
    """The dotted path of the task."""
    arguments: str
    """JSON with the list of the positional arguments and the dict of the named arguments."""
    priority: int
    details: str
    """The backend, the queue and the times."""

    @classmethod
    def of(cls, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Self:
        """Converts a call. Raises TypeError or ValueError for an argument that is not JSON."""
        details = {
            "backend": task.backend,
            "queue_name": task.queue_name,
            "run_after": task.run_after and task.run_after.isoformat(),
            "enqueued_at": timezone.now().isoformat(),
        }
        return cls(
            task.module_path, json.dumps(normalize_json([args, kwargs])), int(task.priority), json.dumps(details)
        )

    def task(self) -> Task:
        """Returns the task as it was enqueued. Raises InvalidTask or ImportError."""
        module = self.path.rpartition(".")[0]
        project = (settings.SETTINGS_MODULE or "").partition(".")[0]
        is_own = apps.get_containing_app_config(module) is not None or module.partition(".")[0] == project
        if module not in sys.modules and not is_own:  # the inputs of a job must not choose any code to import
            raise InvalidTask(f'{module} is not part of an installed app: add it to LITTLEHORSE["MODULES"]')
        task = import_string(self.path)
        if not isinstance(task, Task):
            raise InvalidTask(f"{self.path} is not a task of django.tasks: put @task above all other decorators")
        details = json.loads(self.details)
        run_after = details["run_after"] and datetime.fromisoformat(details["run_after"])
        return task.using(
            priority=self.priority, queue_name=details["queue_name"], run_after=run_after, backend=details["backend"]
        )


def new_result(id: str, request: Request, task: Task) -> TaskResult:
    """Returns the result of a task that no worker has begun."""
    args, kwargs = json.loads(request.arguments)
    return TaskResult(
        task=task,
        id=id,
        status=TaskResultStatus.READY,
        enqueued_at=datetime.fromisoformat(json.loads(request.details)["enqueued_at"]),
        started_at=None,
        finished_at=None,
        last_attempted_at=None,
        args=args,
        kwargs=kwargs,
        backend=task.backend,
        errors=[],
        worker_ids=[],
    )


def find_result(id: str, *, skips_outbox: bool = False) -> TaskResult:
    """Returns the present state of a task. Raises TaskResultDoesNotExist, and ClientError if the server cannot say."""
    if not (isinstance(id, str) and id and id_of_key(id) == id):
        raise TaskResultDoesNotExist(id)
    # The outbox comes first, because a row is deleted only after the server has its job.
    rows = rows_in(outbox_databases()[0]).filter(stream=stream_of(id)).values_list("message", flat=True)
    if not skips_outbox and (stored := rows.first()) is not None:
        return _result_of_inputs(id, Message.decode(stored).values)
    connection, run_id = _connection(), model.WfRunId(id=id)
    try:
        run = connection.call(connection.rpcs.GetWfRun, run_id)
    except NotFound:
        raise TaskResultDoesNotExist(id) from None
    variables = connection.call(connection.rpcs.ListVariables, model.ListVariablesRequest(wf_run_id=run_id)).results
    result = _result_of_inputs(id, {variable.id.name: variable.value for variable in variables})
    tasks = connection.call(connection.rpcs.ListTaskRuns, model.ListTaskRunsRequest(wf_run_id=run_id)).results
    claimed = [attempt for task in tasks for attempt in task.attempts if attempt.HasField("start_time")]
    # An attempt with this error was handed back by its worker, and does not count as an attempt for Django.
    begun = [attempt for attempt in claimed if attempt.error.type != model.LHErrorType.INTERNAL_ERROR]
    return _with_attempts(result, run, sorted(begun, key=lambda attempt: attempt.start_time.ToNanoseconds()))


def is_retried(error: BaseException, context: WorkerContext) -> bool:
    """Returns whether the server will retry the present attempt after this error (04/TW-56b). Raises ClientError."""
    advice = RetryAdvice.FromString(advice_for(error))
    if advice.is_final or isinstance(error, LHTaskException):
        return False
    connection = _connection()
    task: model.TaskRun = connection.call(connection.rpcs.GetTaskRun, context.task_run_id)
    if context.attempt_number + 1 >= task.total_attempts:
        return False
    policy = task.exponential_backoff
    deadline_ms = extension_of(policy).deadline_ms
    delay_ms = float(policy.base_interval_ms)
    for _ in range(context.attempt_number):
        delay_ms = min(delay_ms * policy.multiplier, policy.max_delay_ms)
    elapsed_ms = (timezone.now() - _moment(task.scheduled_at)).total_seconds() * 1000
    return not deadline_ms or elapsed_ms + (advice.retry_after_ms or delay_ms) <= deadline_ms


@functools.cache
def _connection() -> Connection:
    return Connection(None)


def _result_of_inputs(id: str, inputs: Mapping[str, model.VariableValue]) -> TaskResult:
    if not inputs.keys() >= set(Request._fields):  # the id is that of another run
        raise TaskResultDoesNotExist(id)
    request = Request(inputs["path"].str, inputs["arguments"].str, inputs["priority"].int, inputs["details"].str)
    return new_result(id, request, request.task())


def _with_attempts(result: TaskResult, run: model.WfRun, attempts: Sequence[model.TaskAttempt]) -> TaskResult:
    status = TaskResultStatus.READY
    if run.status == model.COMPLETED:
        status = TaskResultStatus.SUCCESSFUL
    elif run.status in (model.ERROR, model.EXCEPTION):
        status = TaskResultStatus.FAILED
    elif attempts and attempts[-1].status == model.TASK_RUNNING:
        status = TaskResultStatus.RUNNING
    errors = [error for attempt in attempts if (error := _error_of(attempt)) is not None]
    if status == TaskResultStatus.FAILED and not errors:  # as after a cancellation
        errors.append(
            AttemptError(exception_class_path="builtins.RuntimeError", traceback=run.thread_runs[0].error_message)
        )
    result = replace(
        result,
        status=status,
        started_at=_moment(attempts[0].start_time) if attempts else None,
        last_attempted_at=_moment(attempts[-1].start_time) if attempts else None,
        errors=errors,
        worker_ids=[attempt.task_worker_id for attempt in attempts],
    )
    if result.is_finished:
        result = replace(result, finished_at=_moment(run.end_time))
    if status == TaskResultStatus.SUCCESSFUL and attempts:
        object.__setattr__(result, "_return_value", json.loads(attempts[-1].output.str or "null"))
    return result


def _error_of(attempt: model.TaskAttempt) -> TaskError | None:
    if attempt.status == model.TASK_TIMEOUT:
        text = attempt.error.message or "The task has timed out, or its worker has died"
        return AttemptError(exception_class_path="builtins.TimeoutError", traceback=text)
    if attempt.HasField("exception"):
        path = "littlehorse.exceptions.LHTaskException"
        return AttemptError(
            exception_class_path=path, traceback=f"{attempt.exception.name}: {attempt.exception.message}"
        )
    if not attempt.HasField("error"):
        return None
    return AttemptError(
        exception_class_path=exception_class_path(attempt.error.message), traceback=attempt.error.message
    )


def _moment(timestamp: Timestamp) -> datetime:
    moment = timestamp.ToDatetime(tzinfo=UTC)
    return moment if settings.USE_TZ else timezone.make_naive(moment)
