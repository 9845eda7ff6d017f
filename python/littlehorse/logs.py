"""Provides the loggers of the SDK below `littlehorse`, whose messages name the task that they refer to.

Configurations of the earlier loggers `LHTaskWorker`, `LHConnection` and `LHConfig` remain effective: each of these is
the parent of the logger that replaces it, so its level and its handlers apply as before.

Records about a task have the attributes `task_def_name`, `wf_run_id` and `attempt_number`. The filter `TaskFields` adds
these attributes to all other records of a handler, including those that a task function logs.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, MutableMapping
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from littlehorse.model.service_pb2 import ScheduledTask

ROOT = logging.getLogger("littlehorse")


class HasTask(Protocol):
    """An attempt or an activation. It builds its task only if a log record needs it."""

    @property
    def task(self) -> ScheduledTask:
        """The task as the contract has it."""


current_task: ContextVar[HasTask | None] = ContextVar("littlehorse_current_task", default=None)
"""The attempt that the running code belongs to, in the event loop and in the threads of tasks."""

FAILURES = logging.getLogger("littlehorse.failures")
"""Gets one record with the exception for each failure (09/E-1883). Other loggers describe them for people."""
FAILURES.propagate = False


def log_failure(error: BaseException, fields: Mapping[str, Any], arguments: Mapping[str, Any]) -> None:
    """Gives a failure to the handlers of FAILURES. `fields` are those of `fields_of`."""
    if not FAILURES.handlers:
        return
    try:
        extra = {**fields, "arguments": dict(arguments)}
        FAILURES.error("%s in run %s", type(error).__name__, fields["wf_run_id"], exc_info=error, extra=extra)
    except Exception:  # a handler must not keep a report from the server
        ROOT.exception("A handler of %s has failed", FAILURES.name)


def fields_of(task: ScheduledTask | None) -> dict[str, Any]:
    """Returns the record attributes for an attempt. All are None if there is none."""
    if task is None:
        return {"task_def_name": None, "wf_run_id": None, "attempt_number": None}
    return {
        "task_def_name": task.task_def_id.name,
        "wf_run_id": task.task_run_id.wf_run_id.id,
        "attempt_number": task.attempt_number,
    }


class TaskFields(logging.Filter):
    """Adds the attributes of the current task to records, so that formats can use them."""

    def filter(self, record: logging.LogRecord) -> bool:
        """Adds missing attributes. Returns True for every record."""
        if not hasattr(record, "wf_run_id"):
            current = current_task.get()
            vars(record).update(fields_of(None if current is None else current.task))
        return True


class Log(logging.LoggerAdapter[logging.Logger]):
    """A logger of the SDK.

    Parameters: `name` is relative to `littlehorse`; `former` is the earlier name of the logger, which programs may have
    configured; `fields` are the attributes of each record.
    """

    def __init__(self, name: str, former: str | None = None, fields: Mapping[str, Any] | None = None) -> None:
        self._own = logging.getLogger(f"{ROOT.name}.{name}")
        self._former = self._own if former is None else logging.getLogger(former)
        if former is not None and self._own.parent is not self._former:
            self._former.parent, self._own.parent = self._own.parent, self._former
        self._names = name, former
        self._scope = ""
        super().__init__(self._own, fields_of(None) | dict(fields or {}))

    @property
    def logger(self) -> logging.Logger:
        """The logger itself, or the former one if a configuration that knows only the former name has disabled it."""
        return self._former if self._own.disabled else self._own

    @logger.setter
    def logger(self, logger: logging.Logger) -> None:
        """Ignores the value. The constructor of the base class assigns it."""

    def about(self, task: ScheduledTask) -> Log:
        """Returns the same logger for messages about an attempt."""
        return Log(*self._names, fields_of(task))

    def of(self, task_def_name: str, workflow: str = "") -> Log:
        """Returns the same logger for messages about the worker of a TaskDef, which may serve only one workflow."""
        log = Log(*self._names, {"task_def_name": task_def_name})
        log._scope = f" for workflow {workflow}" if workflow else ""
        return log

    def process(self, msg: Any, kwargs: MutableMapping[str, Any]) -> tuple[Any, MutableMapping[str, Any]]:
        """Adds the task to the message and to the record."""
        fields: Mapping[str, Any] = self.extra or {}
        name, run, attempt = fields["task_def_name"], fields["wf_run_id"], fields["attempt_number"]
        if run is not None:
            subject = _title_of_queue(name) or f"Task {name}"
            msg = f"{subject[0].upper()}{subject[1:]} of run {run}, attempt {attempt}: {msg}"
        elif name is not None:
            msg = f"Worker of {_title_of_queue(name) or name}{self._scope}: {msg}"
        return msg, {**kwargs, "extra": {**fields, **(kwargs.get("extra") or {})}}


def _title_of_queue(task_def_name: str) -> str:
    """Returns what people know a TaskDef as, if it executes the code of a workflow; otherwise nothing."""
    if task_def_name == "python-step":
        return "the built-in steps"
    workflow = task_def_name.removesuffix("-python-step")
    return "" if workflow == task_def_name else f"workflow {workflow}"
