"""Describes the exception of a task, so that a workflow can catch it by class (04/TW-57b)."""

from __future__ import annotations

import json
from typing import Any

from littlehorse.admin.admin_pb2 import ExceptionDetails, ReportExtension
from littlehorse.spec_extensions import class_names
from littlehorse.utils import sendable
from littlehorse.worker.reports import truncate_text

_PART_BYTES_MAX = 8 * 1024
"""Maximum size of the text, and of all attributes together. The server accepts 32 KiB for the whole."""


def describe(error: BaseException) -> bytes:
    """Returns the serialized fields that a report of this exception gets in addition."""
    try:
        text = str(error)
    except Exception:  # `__str__` is code of the task's author; tracebacks have the same text then
        text = "<exception str() failed>"
    details = ExceptionDetails(
        classes=map(sendable, class_names(type(error))),
        text=truncate_text(sendable(text), _PART_BYTES_MAX),
        fields=json.dumps(public_attributes(error)),
    )
    return ReportExtension(exception=details).SerializeToString()


def public_attributes(error: BaseException) -> dict[str, Any]:
    """Returns the public attributes that JSON preserves, as far as they fit."""
    kept: dict[str, Any] = {}
    remaining = _PART_BYTES_MAX
    for name, value in vars(error).items():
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
