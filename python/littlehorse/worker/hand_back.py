"""Returns unfinished attempts to the server, unless their tasks must not begin again."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.task_claims_pb2 import HandBackExtension
from littlehorse.logs import Log
from littlehorse.model.common_enums_pb2 import LHErrorType, TaskStatus
from littlehorse.model.service_pb2 import ReportTaskRun
from littlehorse.model.task_run_pb2 import TaskRun
from littlehorse.worker.attempt import Cancellation, RunningAttempt
from littlehorse.worker.failover import UNREACHABLE_CODES
from littlehorse.worker.reports import new_report, set_error

_log = Log("worker.connection", former="LHConnection")

_PREFIX = "The worker handed the task back, because "
_NOT_COUNTED = (_PREFIX + Cancellation.STOPPED.value, _PREFIX + Cancellation.FULL.value)
"""The reasons for which a task may be handed back any number of times."""
_NEED_RETRIES = (_PREFIX + Cancellation.LOST.value, _PREFIX + Cancellation.SHUTDOWN.value)
"""The reasons for which a function that has begun is repeated only if its task has retries."""


def report_of_cancelled(attempt: RunningAttempt) -> ReportTaskRun | None:
    """Returns the report of an attempt whose function was interrupted or never called; None if none is needed.

    The server schedules another attempt at once, without using up a retry. It recognizes such a report by the type of
    its error (04/TW-55a). Other servers treat it as a failure, because the contract has no other way to return a task.
    """
    reason = attempt.cancellation or attempt.expiry_reason()
    what = "was cancelled" if attempt.has_begun else "was not called"
    log = _log.about(attempt.task)
    write = log.info if reason in (Cancellation.BUSY, Cancellation.FULL) else log.warning
    write("the function %s, because %s", what, reason.value)
    if reason is Cancellation.ENDED and attempt.has_begun:
        if attempt.cancellation is None:  # the function has noticed it first
            attempt.on_timeout()
        if attempt.is_over or attempt.is_activation or not attempt.delivered.awaits_timeout_report:
            return None
        report = new_report(attempt.task)
        set_error(report, TaskStatus.TASK_TIMEOUT, LHErrorType.TIMEOUT, "The function has stopped for its timeout")
        return report
    cause = "it could not begin before its timeout" if reason is Cancellation.ENDED else reason.value
    report = new_report(attempt.task)
    set_error(report, TaskStatus.TASK_FAILED, LHErrorType.INTERNAL_ERROR, _PREFIX + cause)
    report.MergeFromString(HandBackExtension(has_not_begun=not attempt.has_begun).SerializeToString())
    return report


def _hand_back_reasons(task_run: TaskRun) -> list[str]:
    """Returns the message of each attempt that was handed back, which is recognised by the type of its error."""
    return [attempt.error.message for attempt in task_run.attempts if attempt.error.type == LHErrorType.INTERNAL_ERROR]


def has_retries(task_run: TaskRun) -> bool:
    """Returns whether the author of a task has allowed it to run twice. Each hand-back has added an attempt."""
    return task_run.total_attempts - len(_hand_back_reasons(task_run)) > 1


async def limit_hand_backs(
    attempt: RunningAttempt, report: ReportTaskRun, read: Callable[[], Awaitable[TaskRun]]
) -> ReportTaskRun:
    """Returns the report of `report_of_cancelled`, or a failure if the task must not begin again without a retry.

    That is so if it was handed back too often (04/TW-55c), or if an outage or a shutdown has interrupted a function
    that has no retries (04/E-1844). `read` returns the TaskRun. Raises its error if no server is available.
    """
    count = report.attempt_number
    may_repeat = attempt.is_activation
    is_cut_off = attempt.has_begun and not may_repeat and report.error.message in _NEED_RETRIES
    if not is_cut_off and (count < settings.HAND_BACKS_MAX or report.error.message in _NOT_COUNTED):
        return report
    try:
        task_run = await read()
        returns = _hand_back_reasons(task_run)
        count = sum(reason not in _NOT_COUNTED for reason in returns)
        may_repeat = has_retries(task_run)
    # Without the right to read runs, all earlier attempts count as hand-backs, and the task as having no retries.
    except grpc.RpcError as error:
        if error.code() in UNREACHABLE_CODES:
            raise
    cause = report.error.message.removeprefix(_PREFIX)
    if is_cut_off and not may_repeat:
        text = f"The function was cancelled, because {cause}. It may have had an effect, and it has no retries"
    elif count >= settings.HAND_BACKS_MAX:
        text = f"The task was handed back too often, this time because {cause}"
    else:
        return report
    _log.about(attempt.task).error("%s. The attempt counts as failed", text)
    attempt.on_failure(RuntimeError(text))
    failure = new_report(attempt.task)
    set_error(failure, TaskStatus.TASK_FAILED, LHErrorType.TASK_ERROR, text)
    return failure
