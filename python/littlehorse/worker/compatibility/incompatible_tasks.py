"""Declines the tasks that a worker cannot execute, so that the server keeps them for another one (04/E-1300)."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable

from google.protobuf.wrappers_pb2 import BytesValue

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.admin_pb2 import ReportExtension
from littlehorse._connection.admin.worker_fit_pb2 import Misfit, WorkerFit
from littlehorse._text.truncation import truncate_text
from littlehorse.logs import Log
from littlehorse.model.common_enums_pb2 import LHErrorType, TaskStatus
from littlehorse.model.service_pb2 import PollTaskRequest, ReportTaskRun, ScheduledTask
from littlehorse.utils import sendable
from littlehorse.worker.calling.activations import CannotExecute
from littlehorse.worker.reports import new_report, set_error

_log = Log("worker", former="LHTaskWorker")

_FIT_TAG = b"\xba\x44"
"""Tag of the field 1095, which the server adds to a poll (rust/lh_proto/build.rs)."""

_POLL_BYTES_MAX = 2_000
"""Size of a poll that the server accepts, less that of the tag."""

_REASON_BYTES_MAX = 800

_WARNING_SECONDS = 60
"""Time before a worker logs the same reason again. Thousands of runs may wait for it."""

_PAUSE_SECONDS_PER_RETURN = 0.05
_PAUSE_SECONDS_MAX = 2.0
"""Pause before a task is declined again. A server of an earlier release offers it again at once, a hundred times."""


class IncompatibleTasks:
    """What one connection has declined. `on_change` is called when its polls must say something else."""

    def __init__(self, schemas_id: str, on_change: Callable[[], None]) -> None:
        self._schemas_id, self._on_change = schemas_id, on_change
        self._declined: dict[str, tuple[Misfit, Counter[bytes]]] = {}
        self._logged_until: dict[str, float] = {}

    def added_to(self, poll: PollTaskRequest) -> PollTaskRequest:
        """Returns a poll after adding the worker's schemas, and as much as fits of what it declines."""
        declined = [incompatibility for incompatibility, _ in self._declined.values()]
        fit = WorkerFit(schemas_id=self._schemas_id, declined=declined, reads_type_notes=True, reads_calls=True)
        space = _POLL_BYTES_MAX - poll.ByteSize()
        for incompatibility in fit.declined:
            incompatibility.reason = incompatibility.reason if fit.ByteSize() <= space else ""
        while fit.declined and fit.ByteSize() > space:
            del fit.declined[0]
        if 0 < fit.ByteSize() <= space:
            # The contract's message lacks the field, so it is appended as bytes. `[1:]` drops the wrapper's own tag.
            poll.MergeFromString(_FIT_TAG + BytesValue(value=fit.SerializeToString()).SerializeToString()[1:])
        return poll

    async def decline(self, task: ScheduledTask, error: CannotExecute, worker: str = "") -> ReportTaskRun:
        """Returns the report that declines a task. Other servers take it for a returned attempt (04/TW-55a).

        `worker` is the client id of the poll, which makes it safe to repeat the report (04/E-1845).
        """
        id, reason = task.source.wf_spec_id, truncate_text(sendable(str(error)), _REASON_BYTES_MAX)
        # A key without `+` declines all tasks of the version; with it, only those that have been declined.
        key = f"{id.name}/{id.major_version}.{id.revision}{'' if error.is_of_version else '+'}"
        incompatibility = Misfit(key=key, reason=reason)
        self._warn(task, reason)
        if key not in self._declined:
            self._declined[key] = incompatibility, Counter()
            asyncio.get_running_loop().call_later(settings.DECLINE_SECONDS, self._forget, key)
            self._on_change()
        returns, task_key = self._declined[key][1], task.task_run_id.SerializeToString()
        pause = max(returns[task_key], task.attempt_number) * _PAUSE_SECONDS_PER_RETURN
        returns[task_key] += 1
        await asyncio.sleep(min(pause, _PAUSE_SECONDS_MAX))
        report = new_report(task)
        set_error(report, TaskStatus.TASK_FAILED, LHErrorType.INTERNAL_ERROR, reason)
        report.MergeFromString(ReportExtension(misfit=incompatibility, declining_worker=worker).SerializeToString())
        return report

    def _forget(self, key: str) -> None:
        del self._declined[key]
        self._on_change()

    def _warn(self, task: ScheduledTask, reason: str) -> None:
        now = time.monotonic()
        if now >= self._logged_until.get(reason, 0):
            self._logged_until = {text: until for text, until in self._logged_until.items() if until > now}
            self._logged_until[reason] = now + _WARNING_SECONDS
            _log.about(task).warning("%s", reason)
