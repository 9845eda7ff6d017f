"""The backend for `django.tasks`, from Django 6 on (09/E-2532).

Each of Django's queues becomes one LittleHorse task, `execute_django_task` under the name of the queue. Enqueuing a
task of Django starts a *job*, a run of that single task, with the path and the arguments as inputs. Priorities
therefore order all the tasks of a queue, and `lh work --only` chooses queues.
"""

from __future__ import annotations

import json
import os
import socket
import traceback
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, DEFAULT_TASK_QUEUE_NAME, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import Task, TaskContext, TaskResult, TaskResultStatus
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json

from littlehorse import durable
from littlehorse._text.keys import id_of_key
from littlehorse.client import ClientError
from littlehorse.django.task_results import AttemptError, Request, find_result, is_retried, new_result
from littlehorse.django.transactions import outbox
from littlehorse.durable import CONTEXT, Limit, TaskDefinition
from littlehorse.durable.task_defaults import TaskDefaults
from littlehorse.outbox.writer import KeyOptions
from littlehorse.worker import WorkerContext
from littlehorse.worker.call_keys import key_of_call

_DEFAULT_OPTIONS = {"retries": 0, "timeout": 86_400, "heartbeat_timeout": 60}
"""Django's tasks have no time limit and are not repeated. Heartbeats still reveal a dead worker soon."""

_OPTIONS = tuple(TaskDefaults.__annotations__)

_queue_tasks: dict[str, tuple[Mapping[str, Any], TaskDefinition[..., str]]] = {}
"""The task of each queue with its options, by its name. Django creates a backend for each thread."""


class TaskBackend(BaseTaskBackend):
    """Enqueues tasks through the outbox, so that they are part of the present transaction."""

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        if unknown := sorted(self.options.keys() - set(_OPTIONS)):
            raise ImproperlyConfigured(f'TASKS["{alias}"] has no option {unknown[0]}; it has {", ".join(_OPTIONS)}')

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        self.validate_task(task)
        request = Request.of(task, args, kwargs)
        delay = 0.0 if task.run_after is None else max(task.run_after.timestamp() - timezone.now().timestamp(), 0)
        # The retry of a task enqueues the same job, although the request has another time.
        key = key_of_call(request.path, [args, kwargs])
        of_key: KeyOptions = {} if key is None else {"if_open": "join", "if_ended": "join"}
        start = outbox.task(self.task_of_queue(task.queue_name), key=key, delay=delay, **of_key)
        result = new_result(start(*request), request, task)
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        return find_result(result_id)

    def task_of_queue(self, queue: str) -> TaskDefinition[..., str]:
        """Returns the task that executes a queue. If QUEUES is empty, which allows any name, there is only one."""
        words = ["django", queue if self.queues else DEFAULT_TASK_QUEUE_NAME]
        if self.alias != DEFAULT_TASK_BACKEND_ALIAS:
            words.insert(1, self.alias)
        name = id_of_key("-".join(words).replace("_", "-"))
        options: Any = _DEFAULT_OPTIONS | self.options
        known = _queue_tasks.get(name)
        if known is None or known[0] != options:
            define = durable.task(name=name, limits=Limit(name, priority="priority"), **options)
            known = _queue_tasks[name] = options, define(execute_django_task)
        return known[1]


def queue_tasks() -> Iterator[TaskDefinition[..., str]]:
    """Yields the tasks for all queues of the project."""
    for backend in task_backends.all():
        if isinstance(backend, TaskBackend):
            yield from map(backend.task_of_queue, sorted(backend.queues or [DEFAULT_TASK_QUEUE_NAME]))


def execute_django_task(
    path: str, arguments: str, priority: int, details: str, context: WorkerContext = CONTEXT
) -> str:
    """Executes a task of Django and sends its signals. The parameters are those of `Request`; returns JSON."""
    request = Request(path, arguments, priority, details)
    result = _running_result(request, context)
    sender = type(result.task.get_backend())
    task_started.send(sender, task_result=result)
    try:
        leading = [TaskContext(task_result=result)] if result.task.takes_context else []
        value = normalize_json(result.task.call(*leading, *result.args, **result.kwargs))
        encoded = json.dumps(value)
    except BaseException as error:
        if _has_further_attempt(error, result, context):
            raise
        path = f"{type(error).__module__}.{type(error).__qualname__}"
        errors = [*result.errors, AttemptError(exception_class_path=path, traceback=traceback.format_exc())]
        failed = replace(result, status=TaskResultStatus.FAILED, finished_at=timezone.now(), errors=errors)
        task_finished.send(sender, task_result=failed)
        raise
    successful = replace(result, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
    object.__setattr__(successful, "_return_value", value)
    task_finished.send_robust(sender, task_result=successful)  # the error of a receiver must not repeat the task
    return encoded


def _has_further_attempt(error: BaseException, result: TaskResult, context: WorkerContext) -> bool:
    """Returns whether a failed attempt is not the end of its task, so that no signal may say FAILED."""
    retries: int = result.task.get_backend().options.get("retries", 0)
    try:
        return retries > 0 and is_retried(error, context)
    except ClientError:  # it must not replace the task's own error
        return context.attempt_number < retries


def _running_result(request: Request, context: WorkerContext) -> TaskResult:
    """Returns the result at the start of an attempt. Only a retry needs the server, for the earlier attempts."""
    result = new_result(context.wf_run_id.id, request, request.task())
    if context.attempt_number:
        result = find_result(result.id, skips_outbox=True)
    now = timezone.now()
    worker_ids = result.worker_ids or [f"{socket.gethostname()}:{os.getpid()}"]
    return replace(
        result,
        status=TaskResultStatus.RUNNING,
        started_at=result.started_at or now,
        last_attempted_at=now,
        worker_ids=worker_ids,
    )
