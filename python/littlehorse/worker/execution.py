"""Executes one attempt, and gives it its outcome (PY-34 to PY-36).

The outcome is left in the fields of the attempt, from which the dispatcher builds the report:

| Function | After a success | After a failure |
|---|---|---|
| `run_task` | `output`, and a `report` only for the log and the checkpoints | `report` |
| `await_activation` | `activation` | `report` |
| `await_preview` | `activation` stays set | `activation` is cleared, and the task's `output` is reported alone |
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import sys
import traceback
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.trace_context import continue_trace, task_headers
from littlehorse._text.truncation import truncate_text
from littlehorse._values.notes.secrets import with_masked_paths
from littlehorse._values.passing.saved_rows import ReceivedRows, current_rows
from littlehorse._values.passing.sending import send_for_display
from littlehorse.exceptions import LHTaskException as BusinessException
from littlehorse.logs import Log, current_task
from littlehorse.model.common_enums_pb2 import LHErrorType, TaskStatus
from littlehorse.model.service_pb2 import ReportTaskRun, ScheduledTask
from littlehorse.model.task_run_pb2 import LHTaskException, VarNameAndVal
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.utils import sendable
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.activations import ActivationCall, ActivationPreview, CallFailed, CannotExecute
from littlehorse.worker.calling.exception_details import describe, masked_details
from littlehorse.worker.calling.masked_texts import MaskedTexts, has_secret
from littlehorse.worker.calling.processes import RemoteTraceback
from littlehorse.worker.calling.retry_advice import current_options
from littlehorse.worker.calling.task_log import TaskLog, current_log
from littlehorse.worker.compatibility.expected_schemas import add_caught_names
from littlehorse.worker.compatibility.unknown_members import lacks_member, require_deployed_function
from littlehorse.worker.context import WorkerContext
from littlehorse.worker.plain_calls import require_awaited
from littlehorse.worker.reports import ReportTooLarge, new_report, set_error, text_limit
from littlehorse.worker.task import LHTask
from littlehorse.worker.task_arguments import TaskArguments

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker", former="LHTaskWorker")
_LASTING_CODES = grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.INVALID_ARGUMENT
"""Refusals that another attempt would get, too."""
_CALLERS = (str(Path(__file__).parent), str(Path(concurrent.futures.__file__).parent))

CallAdmin = Callable[[ScheduledTask, str, Any], Awaitable[Any]]

VERSION_CHECKS: dict[str, Callable[[ScheduledTask, CallAdmin], Awaitable[None]]] = {}
"""By the names of workflows, what must pass before a task of each of their versions is executed (03/E-3313)."""


async def run_task(
    task: LHTask, attempt: RunningAttempt, client: LittleHorseAsyncStub, call_admin: CallAdmin | None = None
) -> None:
    """Executes an attempt, and sets its `output` or its `report`.

    Raises CannotExecute before the function is called. Otherwise it raises only if the surrounding asyncio task or the
    attempt is cancelled: the exception that ended the function.
    """
    current_task.set(attempt)
    delivered = attempt.delivered
    variables = delivered.variables[:]
    if VERSION_CHECKS and call_admin:
        await _check_version(task, attempt.task, call_admin)
    if delivered.attempt_options:
        current_options.set(delivered.attempt_options)
    caller = None
    if delivered.expected_schemas and task.schemas is not None:
        caller = task.schemas.caller_with(delivered.expected_schemas)
        caller.adapt_inputs(attempt.task)
        variables = attempt.task.variables[:]
        call_admin = None if caller.renames_inputs else call_admin  # the stored inputs must keep the caller's names
    inputs = task.inputs.of_entrances if task.inputs.of_entrances and delivered.is_entrance else task.inputs
    if len(variables) > inputs.checked_count and inputs.may_need_newer_function(variables):
        await inputs.require_parameters(attempt.task, client)
    context = WorkerContext(attempt.task, client, attempt, task.resources) if task.takes_context else None
    log = TaskLog(variables) if context is None else context._log
    if task.follows_masks:
        log.follows_inputs = True
    if task.log_level is not None:
        log.level, log.package, log.owner = task.log_level, task.package, attempt.work
        current_log.set(log)
    if delivered.traceparent:
        with continue_trace(task_headers(attempt.task)):
            attempt.report = await _execute(task, inputs, attempt, variables, context, call_admin)
    else:
        attempt.report = await _execute(task, inputs, attempt, variables, context, call_admin)
    if caller is not None and attempt.output is not None:
        output = VariableValue.FromString(attempt.output)
        caller.adapt_result(output)
        attempt.output = output.SerializeToString()
    elif caller is not None and caller.caught and attempt.report is not None:
        add_caught_names(attempt.report, caller.caught)
    log.owner = None  # its context has the log, so both would wait for the garbage collector, with the whole response
    if log.was_used and not log.is_empty:
        attempt.report = attempt.report or ReportTaskRun()
        attempt.report.log_output.str = log.text(text_limit(settings.LOG_MAX_BYTES, delivered.attempt_number))
    if context is not None and context.checkpoints:
        attempt.report = attempt.report or ReportTaskRun()
        attempt.report.total_checkpoints = context.checkpoints


async def _check_version(task: LHTask, scheduled: ScheduledTask, call_admin: CallAdmin) -> None:
    id = scheduled.source.wf_spec_id
    version = id.name, id.major_version, id.revision
    if id.name in VERSION_CHECKS and version not in task.checked_versions:
        await VERSION_CHECKS[id.name](scheduled, call_admin)
        task.checked_versions.add(version)


async def await_activation(attempt: RunningAttempt, call: ActivationCall) -> None:
    """Waits for the activation that an attempt consists of. After an error, it sets `report` instead of `activation`.

    The server then offers it to workers again (03/E-1108). Raises as `run_task` does.
    """
    current_task.set(attempt)
    attempt.activation = None
    await call.wait(attempt)
    try:
        if call.error is not None:
            raise call.error
        attempt.activation = call
    except CallFailed as error:
        _log.about(attempt.task).warning("%s", error)
        attempt.on_failure(error)
        text = truncate_text(sendable(str(error)), text_limit(settings.ERROR_MAX_BYTES, attempt.task.attempt_number))
        attempt.report = new_report(attempt.task)
        set_error(attempt.report, TaskStatus.TASK_FAILED, LHErrorType.TASK_ERROR, text)
    except CannotExecute:
        raise
    except BaseException:  # every error must be reported
        attempt.report = _failure(attempt, TaskStatus.TASK_FAILED, LHErrorType.TASK_ERROR, MaskedTexts())


async def await_preview(attempt: RunningAttempt, preview: ActivationPreview) -> None:
    """Waits a moment for the activation that follows an attempt. Takes it out of the report unless it succeeds."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(settings.EARLY_WAIT_SECONDS):
            await preview.wait()
    if preview.is_done and preview.error is None:
        return
    if preview.error is not None:  # nothing must keep the result of a task from the server
        _log.about(attempt.task).error("its workflow cannot continue early", exc_info=preview.error)
    preview.abandon()
    attempt.activation = None


async def _execute(
    task: LHTask,
    inputs: TaskArguments,
    attempt: RunningAttempt,
    variables: Sequence[VarNameAndVal],
    context: WorkerContext | None,
    call_admin: CallAdmin | None,
) -> ReportTaskRun | None:
    """Sets the attempt's `output`, or returns the report of another outcome (PY-34)."""
    rows = None
    if task.may_get_rows:
        rows = ReceivedRows(any(map(has_secret, variables)), is_retry=attempt.task.attempt_number > 0)
        current_rows.set(rows)
    try:
        arguments = inputs.read(variables) if rows is None else rows.read(inputs.read, variables)
    except Exception as error:  # conversions can raise anything, and every error must be reported
        if task.schemas is not None and call_admin and lacks_member(error):
            await require_deployed_function(attempt.task, task.schemas.id, call_admin)
        return _failure(attempt, TaskStatus.TASK_INPUT_VAR_SUB_ERROR, LHErrorType.VAR_SUB_ERROR)
    if context is not None:
        arguments.append(context)
    if inputs.with_factories and call_admin:
        try:
            await _store_defaults(inputs, attempt.task, arguments, call_admin)
        except _OtherDefaults:
            return _failure(attempt, TaskStatus.TASK_INPUT_VAR_SUB_ERROR, LHErrorType.VAR_SUB_ERROR)

    try:
        result = await task.call_for(attempt, arguments)
        if attempt.plain_calls:
            await require_awaited(attempt.plain_calls)
    except BusinessException as exception:
        _log.about(attempt.task).info("it raised the business exception %s", exception.exception_name)
        return _with_details(attempt.task, _report_exception(attempt, exception, task.follows_masks), exception)
    except ReportTooLarge:  # the result of a checkpoint; a retry would only repeat its work
        return _failure(attempt, TaskStatus.TASK_OUTPUT_SERDE_ERROR, LHErrorType.VAR_SUB_ERROR)
    except GeneratorExit:
        raise
    except BaseException as error:  # all exceptions of the function fail the attempt, unless it was interrupted
        current = asyncio.current_task()
        # Before Python 3.13, a TaskGroup whose member fails leaves its task marked as cancelling.
        is_cancelled = current is not None and current.cancelling() and not isinstance(error, BaseExceptionGroup)
        if attempt.is_interrupted or is_cancelled:
            raise
        masked = MaskedTexts(attempt.task.variables, task.follows_masks)
        return _with_details(
            attempt.task, _failure(attempt, TaskStatus.TASK_FAILED, LHErrorType.TASK_ERROR, masked), error
        )

    try:
        output = task.write_result(result)
        for secret in task.secrets:
            if secret in output:
                _log.about(attempt.task).warning("its result is masked, because it contains %s", task.secrets[secret])
                output = with_masked_paths(output, [[]])
        attempt.output = output if rows is None else rows.add_receipt(output, task.task_def.return_type.return_type)
    except Exception:  # conversions execute code of the function's author
        return _failure(attempt, TaskStatus.TASK_OUTPUT_SERDE_ERROR, LHErrorType.VAR_SUB_ERROR)
    return None


class _OtherDefaults(ValueError):
    """A retry would compute other defaults than an earlier attempt, such as a new id for a payment."""


def _refuse_retries(scheduled: ScheduledTask, reason: object) -> None:
    """Raises _OtherDefaults in a retry. The first attempt may use defaults that cannot be stored."""
    text = f"it would get other defaults for the omitted fields of its inputs: {reason}. Pass these fields"
    if scheduled.attempt_number > 0:
        raise _OtherDefaults(f"The task cannot be retried, because {text}") from None
    _log.about(scheduled).warning("A retry would fail, because %s", text)


async def _store_defaults(
    inputs: TaskArguments, scheduled: ScheduledTask, arguments: list[Any], call_admin: CallAdmin
) -> None:
    """Stores the computed defaults in the arguments for later attempts (03/E-1762).

    Raises CallFailed, and _OtherDefaults if they cannot be stored, and an earlier attempt has had its own.
    """
    try:
        values = inputs.completed(scheduled.variables, arguments)
    except Exception as error:  # the code of a class may raise anything, and its message may quote a masked value
        _refuse_retries(scheduled, f"they cannot be stored unchanged ({type(error).__name__})")
        return
    if not values:
        return
    from littlehorse._connection.admin.task_schema_pb2 import CompleteTaskInputsRequest  # most workers never need it

    request = CompleteTaskInputsRequest(
        task_run_id=scheduled.task_run_id, attempt_number=scheduled.attempt_number, values=values
    )
    try:
        await call_admin(scheduled, RPC.CompleteTaskInputs, request)
    except CallFailed as error:
        if not (isinstance(error.__cause__, grpc.RpcError) and error.__cause__.code() in _LASTING_CODES):
            raise
        _refuse_retries(scheduled, error)


def _with_details(task: ScheduledTask, report: ReportTaskRun, error: BaseException) -> ReportTaskRun:
    """Adds the classes, the text and the attributes of an exception, in a field that other servers ignore.

    The workflow may branch on them, so only quoted secrets are replaced. The server hides the rest from clients.
    """
    masked = MaskedTexts(task.variables)
    cause = error.__cause__
    details = cause.details if isinstance(cause, RemoteTraceback) else describe(error)
    report.MergeFromString(masked_details(details, masked) if masked.finds_secret(details) else details)
    return report


def _report_exception(attempt: RunningAttempt, exception: BusinessException, follows_masks: bool) -> ReportTaskRun:
    """Returns the report of a business exception. Its content is converted like a result."""
    scheduled_task, report = attempt.task, new_report(attempt.task)
    try:
        content = send_for_display(exception.content)
        name, message = sendable(str(exception.exception_name)), sendable(str(exception.message))
        message = truncate_text(
            MaskedTexts(scheduled_task.variables, follows_masks).mask(message), settings.ERROR_MAX_BYTES
        )
        report.exception.CopyFrom(LHTaskException(name=name, message=message, content=content))
    except Exception:  # conversions execute code of the function's author
        return _failure(attempt, TaskStatus.TASK_OUTPUT_SERDE_ERROR, LHErrorType.VAR_SUB_ERROR)
    report.status = TaskStatus.TASK_EXCEPTION
    return report


def _format_traceback() -> str:
    """Formats the exception that is being handled, for a report and the log.

    The traceback begins at the task function. Its callers are irrelevant to the author of the task.
    """
    kind, error, frames = sys.exc_info()
    if error is not None and isinstance(error.__cause__, RemoteTraceback):
        return sendable(str(error.__cause__))
    while frames is not None and frames.tb_frame.f_code.co_filename.startswith(_CALLERS):
        frames = frames.tb_next
    lines = traceback.format_exception(kind, error, frames or sys.exc_info()[2])
    return sendable("".join(lines))


def _failure(
    attempt: RunningAttempt, status: TaskStatus, error_type: LHErrorType, masked: MaskedTexts | None = None
) -> ReportTaskRun:
    """Reports the exception that is being handled as a technical error, by default without quoted inputs."""
    scheduled_task, report, text = attempt.task, new_report(attempt.task), _format_traceback()
    if (error := sys.exception()) is not None:
        attempt.on_failure(error)
    masked = masked or MaskedTexts(scheduled_task.variables)
    limit = text_limit(settings.ERROR_MAX_BYTES, scheduled_task.attempt_number)
    _log.about(scheduled_task).error("%s\n%s", TaskStatus.Name(status), truncate_text(text, limit))
    set_error(report, status, error_type, truncate_text(masked.mask(text), limit))
    return report
