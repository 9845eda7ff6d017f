"""Creates reports that the server accepts: truncates long texts, and replaces results that are too large by errors.

A server limits the texts of all attempts of a task together. A long text could fail a successful task, and a message
that the server rejects would be sent repeatedly until the task times out, and then the task would run again.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.worker_views_pb2 import EncodedReport
from littlehorse._values.compiled.wire import BYTES, VARINTS, tag
from littlehorse.model.common_enums_pb2 import TASK_SUCCESS, LHErrorType, TaskStatus
from littlehorse.model.service_pb2 import ReportTaskRun, ScheduledTask
from littlehorse.model.task_run_pb2 import LHTaskError

if TYPE_CHECKING:
    from littlehorse.worker.attempt import RunningAttempt

STORED_VALUE_MAX_BYTES = 3 * 1024 * 1024
"""Limit of the server for a value (01/SIZ-1). Servers of LittleHorse have another one, so the server decides."""

_REFUSED_BYTES_MIN = 512 * 1024
"""Minimum size of a message that a server may refuse for its size, with the lowest usual limit."""

_FULL_LENGTH_ATTEMPTS = 6
"""Number of attempts whose texts may have the full length. Together they take half of a record."""

_TEXT_BYTES_MIN = 1024
"""Minimum text length of later attempts. A record has space for some two hundred of them."""

_ID = tag(EncodedReport, "task_run_id")
_TIME = tag(EncodedReport, "time")
_OUTPUT = tag(EncodedReport, "output")
_NUMBER = tag(EncodedReport, "attempt_number")
_EARLY = tag(EncodedReport, "early_activation")
_SUCCESS = EncodedReport(status=TASK_SUCCESS).SerializeToString()


class ReportTooLarge(Exception):
    """The server cannot accept a message of this size, so a retry is useless."""

    def __init__(self, what: str, size: int) -> None:
        super().__init__(
            f"{what} is too large: its message has {size:,} bytes. A server reads at most "
            f"{settings.REPORT_MAX_BYTES:,} bytes and stores values of up to {STORED_VALUE_MAX_BYTES:,}. Return "
            "larger data as a file, with File.upload, or return its location."
        )


def is_refused_for_its_size(size: int, error: Exception) -> bool:
    """Returns whether a message of this size was rejected permanently because of its size, locally or by the server.

    An overloaded server responds with RESOURCE_EXHAUSTED, too, but the client retries then, so callers never see that.
    """
    if isinstance(error, ReportTooLarge):
        return True
    code = getattr(error, "code", None)
    return callable(code) and code() is grpc.StatusCode.RESOURCE_EXHAUSTED and size > _REFUSED_BYTES_MIN


def text_limit(most_bytes: int, attempt_number: int) -> int:
    """Returns the maximum text length for an attempt. It decreases, so that the record has space for all attempts."""
    return max(most_bytes >> max(0, attempt_number + 1 - _FULL_LENGTH_ATTEMPTS), _TEXT_BYTES_MIN)


def encode_report(attempt: RunningAttempt, timestamp: bytes) -> bytes:
    """Returns the serialized report of an attempt whose activation, if it has one, is done.

    The report of a success is assembled from encoded fields, which is quicker than building a message.
    """
    early = b""
    if (output := attempt.output) is not None:
        if attempt.activation is not None and (early := attempt.activation.output):
            early = b"".join((_EARLY, VARINTS[len(early)], early))
    elif attempt.activation is not None:
        output = b"".join((BYTES, VARINTS[len(attempt.activation.output)], attempt.activation.output))
    else:
        assert attempt.report is not None
        return attempt.report.SerializeToString()
    id, number = attempt.delivered.task_run_id, attempt.number
    return b"".join((
        _ID, VARINTS[len(id)], id,
        _TIME, VARINTS[len(timestamp)], timestamp,
        _SUCCESS,
        _OUTPUT, VARINTS[len(output)], output,
        _NUMBER + VARINTS[number] if number else b"",
        early,
        b"" if attempt.report is None else attempt.report.SerializeToString(),
    ))  # fmt: skip


def new_report(task: ScheduledTask) -> ReportTaskRun:
    """Creates a report that contains only the id of the attempt and the time."""
    report = ReportTaskRun(task_run_id=task.task_run_id, attempt_number=task.attempt_number)
    now = report.time
    now.seconds, now.nanos = divmod(time.time_ns(), 1_000_000_000)  # GetCurrentTime takes ten times as long
    return report


def set_error(report: ReportTaskRun, status: TaskStatus, error_type: LHErrorType, text: str) -> None:
    """Sets status and error of a report."""
    report.status = status
    report.error.CopyFrom(LHTaskError(type=error_type, message=text))


def without_result(report: ReportTaskRun) -> ReportTaskRun:
    """Returns a replacement for a report that is too large. The attempt fails, and the server does not retry it."""
    small = ReportTaskRun()
    small.CopyFrom(report)
    text = str(ReportTooLarge("The result", report.ByteSize()))
    set_error(small, TaskStatus.TASK_OUTPUT_SERDE_ERROR, LHErrorType.VAR_SUB_ERROR, text)
    return small
