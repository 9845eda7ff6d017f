"""Describes the exception of a task, so that a workflow can catch it by class (04/TW-57b)."""

from __future__ import annotations

import json
import traceback
from pathlib import Path
from typing import Any

from littlehorse._connection.admin.admin_pb2 import ExceptionDetails, ReportExtension
from littlehorse._definitions.spec_extensions import EXCEPTION_DATA, TASK_FRAMES, new_failure
from littlehorse._text.truncation import truncate_text
from littlehorse._values.compiled.checks import is_plain_json
from littlehorse._values.notes.stand_ins import original_of
from littlehorse._values.passing.saved_rows import current_rows
from littlehorse._values.raised.writer import MISSING, classes_of, exception_data, text_of
from littlehorse.exceptions import LHTaskException
from littlehorse.model import VariableValue
from littlehorse.utils import sendable
from littlehorse.worker.calling.masked_texts import MASK, MaskedTexts
from littlehorse.worker.calling.retry_advice import advice_for

_DETAILS_BYTES_MAX = 31 * 1024
"""Maximum size of a description. The server accepts 32 KiB."""

_PUBLIC_BYTES_MAX = 8 * 1024
"""Maximum size of the public attributes, which any client can read."""

_FRAMES_BYTES_MAX = 4 * 1024
"""Maximum size of the frames of a business exception. As JSON, they take up to three times as much."""

_WORKER_FOLDER = str(Path(__file__).parents[1])


def describe(error: BaseException) -> bytes:
    """Returns the serialized fields that a report of this exception gets in addition."""
    frames = {TASK_FRAMES: _frames(error)} if isinstance(error, LHTaskException) else {}  # its report has no traceback
    details = ExceptionDetails(classes=classes_of(error), text=text_of(error))
    receipt = {} if (rows := current_rows.get()) is None else rows.receipt_of_failure()
    fields = fields_of(error, frames, details.ByteSize() + len(json.dumps(receipt)))
    if receipt:
        fields.setdefault(EXCEPTION_DATA, {}).update(receipt)
    details.fields = json.dumps(fields)
    return ReportExtension(exception=details).SerializeToString() + advice_for(error)


def fields_of(
    error: BaseException, others: dict[str, Any], used_bytes: int = 0, has_causes: bool = True
) -> dict[str, Any]:
    """Returns the public attributes of an exception with the fields in `others`, and its other data as far as it fits.

    `used_bytes` is the part of the maximum size that the description already takes.
    """
    fields = public_attributes(error) | others
    # An attribute counts as sent only if JSON preserves it exactly, which it does not for enums or a group's members.
    own = vars(error)
    sent = {name for name in fields.keys() & own.keys() if repr(json.loads(json.dumps(own[name]))) == repr(own[name])}
    if isinstance(error, LHTaskException) and (is_plain_json(error.content) or error.content == VariableValue()):
        sent.add("content")  # the failure has its JSON
    data = exception_data(error, sent, _DETAILS_BYTES_MAX - used_bytes - len(json.dumps(fields)), has_causes)
    return fields | {EXCEPTION_DATA: data} if data else fields


def masked_details(described: bytes, masked: MaskedTexts) -> bytes:
    """Removes masked inputs from a description, and all bytes and times, in which they cannot be recognised."""

    def cleared(part: Any) -> Any:
        if isinstance(part, list):
            return MISSING if part[:1] in (["bytes"], ["datetime"]) else list(map(cleared, part))
        return {name: cleared(each) for name, each in part.items()} if isinstance(part, dict) else part

    extension = ReportExtension.FromString(described)
    fields = json.loads(extension.exception.fields or "{}")
    if (data := fields.pop(EXCEPTION_DATA, None)) is not None and not masked.hides_all:
        fields[EXCEPTION_DATA] = cleared(data)
    extension.exception.fields = json.dumps(masked.mask_data(fields))
    extension.exception.text = masked.mask(extension.exception.text)
    if extension.ByteSize() > _DETAILS_BYTES_MAX:  # the mask is longer than a short value
        extension.exception.fields, extension.exception.text = "{}", MASK
    return extension.SerializeToString()


def _frames(error: BaseException) -> str:
    """Returns the frames of an exception as Python prints them, from the task function on."""
    frames = traceback.extract_tb(error.__traceback__)
    callers = [at for at, frame in enumerate(frames) if frame.filename.startswith(_WORKER_FOLDER)]
    return truncate_text(
        sendable("".join(traceback.format_list(frames[max(callers, default=-1) + 1 :]))), _FRAMES_BYTES_MAX
    )


def _member(error: BaseException) -> dict[str, Any]:
    """Returns a member of a group as the failure that a workflow stores."""
    failure = new_failure(type(error), text_of(error))
    failure |= {"classes": classes_of(error), "fields": public_attributes(error)}
    if isinstance(error, LHTaskException):
        failure |= {"name": sendable(str(error.exception_name)), "message": sendable(str(error.message))}
    return failure


def public_attributes(error: BaseException) -> dict[str, Any]:
    """Returns the public attributes that JSON preserves, as far as they fit. Those of a group include its members."""
    attributes = vars(error)
    if type(error) is ExceptionGroup:  # a subclass decides itself how it is split
        attributes = {"message": error.message, "exceptions": list(map(_member, error.exceptions))} | attributes
    kept: dict[str, Any] = {}
    remaining = _PUBLIC_BYTES_MAX
    for name, value in attributes.items():
        if name.startswith("_") or ((original := original_of(value)) and original.compares_differently):
            continue
        try:
            text = json.dumps({name: value}, allow_nan=False)
        except TypeError, ValueError, RecursionError:
            continue
        if len(text) <= remaining and json.loads(text)[name] == value:  # a tuple would come back as a list
            kept[name] = value
            remaining -= len(text)
    return kept
