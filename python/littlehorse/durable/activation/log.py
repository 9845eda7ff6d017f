"""Collects what the workflow's own code logs during one activation (03/E-2605)."""

from __future__ import annotations

import logging
import re
import sys
from types import FrameType
from typing import NamedTuple

from littlehorse.durable.activation.host import RunHost
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.machine.scope import scope
from littlehorse.worker.calling import task_log
from littlehorse.worker.calling.masked_texts import MASK
from littlehorse.worker.calling.task_log import FORMATTER, is_of_library

_MACHINE_LOGGERS = ("littlehorse", "asyncio")
_PLACEHOLDER = re.compile(r"%(?:\(\w*\))?[-#0 +*.\d]*[a-zA-Z%]")

# The worker's log handler cannot import this package, so it finds the current activation's logger through this hook.
task_log.find_activation_log = lambda: scope.current.logger


class WorkflowLogger(NamedTuple):
    """Collects the log records of a workflow that have at least this `level`.

    Records from libraries are left out, except those of the workflow's own `package`, which may be installed too.
    """

    package: str
    level: int

    def add_record(self, record: logging.LogRecord) -> None:
        """Adds a record to the log of the current activation."""
        host = getattr(scope, "host", None)
        package = record.name.partition(".")[0]
        is_own = package == self.package or not is_of_library(record.pathname)
        if record.levelno < self.level or not is_own or package in _MACHINE_LOGGERS or not isinstance(host, RunHost):
            return
        try:
            if record.exc_info or record.stack_info:
                text = FORMATTER.format(record)
            else:  # a handler has usually left the message in the record
                text = f"{record.levelname} {getattr(record, 'message', None) or record.getMessage()}"
        except Exception as error:  # as in any handler, arguments that do not fit must not fail the run
            text = f"{record.levelname} The record of line {record.lineno} is invalid: {type(error).__name__}"
        if host.masks.is_active:
            text = _masked(record, text, host.masks)
        host.add_to_log(text)


def add_warning(text: str) -> None:
    """Adds a warning about the workflow's code to the log of the current activation, and to that of the worker."""
    logging.getLogger("littlehorse.workflow").warning("%s (run %s)", text, scope.host.run_id)
    if scope.logger is not None and isinstance(scope.host, RunHost):
        scope.host.add_to_log(f"WARNING {text}")


def _masked(record: logging.LogRecord, text: str, masks: Masks) -> str:
    """Returns the text of a record. If it may show a masked value, only the words that are in the source remain."""
    error = record.exc_info[1] if record.exc_info else None
    lines = []
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        lines.append(f"{frame.f_code.co_filename}:{frame.f_lineno}")
        frame = frame.f_back
    if not (masks.hides_text(lines, text) or (error is not None and masks.hides_error(error))):
        return text
    shown = _without_arguments(record) if isinstance(record.msg, str) and masks.is_in_source(record.msg) else MASK
    return f"{record.levelname} {shown}" + ("" if error is None else f"\n{type(error).__name__}: {MASK}")


def _without_arguments(record: logging.LogRecord) -> str:
    """Returns the format string of a record, with a mask in place of each placeholder such as `%s`."""
    return _PLACEHOLDER.sub(lambda found: "%" if found[0] == "%%" else MASK, record.msg) if record.args else record.msg
