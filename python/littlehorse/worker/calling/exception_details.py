"""Describes the exception of a task, so that a workflow can catch it by class (04/TW-57b)."""

from __future__ import annotations

import json
import traceback
from pathlib import Path
from typing import Any

from littlehorse.connection.admin.admin_pb2 import ExceptionDetails, ReportExtension
from littlehorse.definitions.spec_extensions import TASK_FRAMES, class_names, new_failure
from littlehorse.exceptions import LHTaskException
from littlehorse.utils import sendable
from littlehorse.worker.reports import truncate_text

_PART_BYTES_MAX = 8 * 1024
"""Maximum size of the text, and of all attributes together. The server accepts 32 KiB for the whole."""

_FRAMES_BYTES_MAX = 4 * 1024
"""Maximum size of the frames of a business exception. As JSON, they take up to three times as much."""

_WORKER_FOLDER = str(Path(__file__).parents[1])


def describe(error: BaseException) -> bytes:
    """Returns the serialized fields that a report of this exception gets in addition."""
    fields = public_attributes(error)
    if isinstance(error, LHTaskException):  # its report has no traceback
        fields[TASK_FRAMES] = _frames(error)
    details = ExceptionDetails(
        classes=map(sendable, class_names(type(error))),
        text=_text(error),
        fields=json.dumps(fields),
    )
    return ReportExtension(exception=details).SerializeToString()


def _text(error: BaseException) -> str:
    try:
        text = str(error)
    except Exception:  # `__str__` is code of the task's author; tracebacks have the same text then
        text = "<exception str() failed>"
    return truncate_text(sendable(text), _PART_BYTES_MAX)


def _frames(error: BaseException) -> str:
    """Returns the frames of an exception as Python prints them, from the task function on."""
    frames = traceback.extract_tb(error.__traceback__)
    callers = [at for at, frame in enumerate(frames) if frame.filename.startswith(_WORKER_FOLDER)]
    return truncate_text(
        sendable("".join(traceback.format_list(frames[max(callers, default=-1) + 1 :]))), _FRAMES_BYTES_MAX
    )


def _member(error: BaseException) -> dict[str, Any]:
    """Returns a member of a group as the failure that a workflow stores."""
    failure = new_failure(type(error), _text(error)) | {"fields": public_attributes(error)}
    if isinstance(error, LHTaskException):
        failure |= {"name": sendable(str(error.exception_name)), "message": sendable(str(error.message))}
    return failure


def public_attributes(error: BaseException) -> dict[str, Any]:
    """Returns the public attributes that JSON preserves, as far as they fit. Those of a group include its members."""
    attributes = vars(error)
    if type(error) is ExceptionGroup:  # a subclass decides itself how it is split
        attributes = {"message": error.message, "exceptions": list(map(_member, error.exceptions))} | attributes
    kept: dict[str, Any] = {}
    remaining = _PART_BYTES_MAX
    for name, value in attributes.items():
        if name.startswith("_"):
            continue
        try:
            text = json.dumps({name: value}, allow_nan=False)
        except (TypeError, ValueError, RecursionError):
            continue
        if len(text) <= remaining and json.loads(text)[name] == value:  # a tuple would come back as a list
            kept[name] = value
            remaining -= len(text)
    return kept
