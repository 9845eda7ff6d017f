"""Executes the activation that follows a task before the task is reported, to send both together (03/E-1183).

A task arrives with a *preview*: the request of the activation that would follow its success. The worker puts the task's
result into that request, executes the activation, and appends its result to the report. That saves a trip to the server
and a write to its log for each task.

The server discards the result if the run has changed meanwhile. Its code has then run in vain, so a preview is used
only if nothing that the worker knows of could cause that.

The tasks of a small `gather` are a join, so only the last result causes an activation. The worker reports the other
results by themselves, and keeps them for the request of that activation (03/E-5081).

`EarlyActivation.execute` therefore has four possible ends. It returns bytes for the report only in the first:

* The activation has run, and is sent with the report.
* The activation is not executed (`_now_ms`, `_take_state`), so the server schedules an ordinary activation task.
* The task's result waits for the rest of its join (`_leave_to_join`).
* The activation has run, but has raised or was too slow or too large. Its outcome is kept in `Previews.late` for some
  seconds, and answers the ordinary activation task if that task comes to this worker.
"""

from __future__ import annotations

import contextlib
import functools
import threading
import time
from collections.abc import Set
from typing import TYPE_CHECKING

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.worker_views_pb2 import TaskPreview
from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, OperationOutcome
from littlehorse._connection.admin.workflow_activation_pb2 import EarlyActivation as EarlyActivationMessage
from littlehorse._values.compiled.wire import BYTES, STR, VARINTS, tag
from littlehorse._values.passing.contents import content_of
from littlehorse.durable.activation.execution import ProgramChanged
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import MAIN_BRANCH
from littlehorse.durable.serving.cache import RUNS
from littlehorse.durable.serving.packed_results import PACKED_SIZES, pack_result
from littlehorse.durable.serving.states import state_for
from littlehorse.durable.serving.versions import VERSIONS_MAX, Version
from littlehorse.model import TaskRunSource, WfSpecId
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.activations import ActivationHost, ActivationPreview, CannotExecute, Stages

if TYPE_CHECKING:
    from littlehorse.durable.serving.worker import Activations

_BYTES_MAX = 64 << 10
"""Maximum size of an output, and of the result of an activation, if the server accepts no packed results."""

_PACKED_BYTES_MAX = 5 << 19
"""Maximum size of an output together with a packed result. They fit into a report, and the server stores the output."""

_JOINED_BYTES_MAX = 2 << 10
"""Maximum size of an output that waits for the rest of its join. The last report carries that output a second time."""

_NESTING_MAX = 64
"""Maximum depth of JSON that the server accepts. The converter has already refused any other content that the server
would refuse or round."""

_LEVELS_CHECKED = 16
"""Number of levels to which the brackets of an output are matched, which is more than real data has."""

_AS_SQUARE_BRACKETS = bytes.maketrans(b"{}", b"[]")
_OTHER_THAN_BRACKETS = bytes(set(range(256)) - set(b"[]{}"))

_CLOCK_LAG_MAX = 0.05
"""Time by which the worker's clock may be behind the server's, in seconds. A timer may end early by that much."""

_LATE_SECONDS = 5
"""Time for which the result of a *late* activation is kept. Such an activation could not be sent with the report, so
the server schedules an ordinary activation task, for which this worker can reuse the result."""

_NAME = tag(EarlyActivationMessage, "task_def_name")
_REQUEST = tag(EarlyActivationMessage, "request")
_RESULT = tag(EarlyActivationMessage, "result")
_PACKED_RESULT = tag(EarlyActivationMessage, "packed_result")


class _RunPreviews(dict[int, "EarlyActivation"]):
    """The previews of a run's tasks in this process, by their operations. The lock orders their activations."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.joined: dict[int, OperationOutcome] = {}
        """The results that were reported without an activation, by their operations and in the order of the reports."""


class Previews:
    """The previews of one workflow whose tasks are running."""

    def __init__(self) -> None:
        self.runs: dict[str, _RunPreviews] = {}
        self.late: dict[str, EarlyActivation] = {}
        """The early activations that missed their reports, by run: they were too slow or too large, or have raised."""

    def on_activated(self, request: ActivationRequest, new_state: bytes) -> None:
        """Updates the waiting previews of a run to continue from the state that an activation has just produced."""
        for preview in list(self.runs.get(request.run_id, {}).values()):
            if preview.request is not request and preview.request.state == request.state != new_state:
                preview.request.state = new_state
                for name in ("variables", "assignments", "changes", "older"):
                    preview.request.ClearField(name)

    def late_result(self, request: ActivationRequest) -> ActivationResult | None:
        """Returns the result of an early activation that had this request, but missed its report; otherwise None.

        If that activation has raised an exception, this method raises it.
        """
        early = self.late.pop(request.run_id, None)
        return early.outcome() if early is not None and early.answers(request) else None

    def forget_late(self, run_id: str, identity: int) -> None:
        """Drops the late activation with this `id()`, for which no request has come. Another worker has got it."""
        if id(self.late.get(run_id)) == identity:
            self.late.pop(run_id, None)


class EarlyActivation(ActivationPreview):
    """The activation that would follow the attempt of a task. `delivered` is the preview that the server has sent."""

    delivered: TaskPreview

    def __init__(
        self,
        host: ActivationHost,
        delivered: TaskPreview,
        request: bytes,
        attempt: RunningAttempt,
        activations: Activations,
        previews: Previews,
    ) -> None:
        super().__init__(host, delivered)
        self._attempt = attempt
        self._activations = activations
        self._previews = previews
        self._has_begun_code = False
        self._is_abandoned = False
        self._outcome: ActivationResult | BaseException | None = None
        self.request = ActivationRequest.FromString(request)
        self._run_id = self.request.run_id
        self._assumed = self.request.outcomes[0]
        """The outcome of the attempt, which has no value yet."""
        if (of_run := previews.runs.get(self._run_id)) is None:
            of_run = previews.runs[self._run_id] = _RunPreviews()
        self._of_run = of_run
        self._operation = self._assumed.operation
        of_run[self._operation] = self

    def discard(self) -> None:
        """See `ActivationPreview`."""
        if self._of_run.get(self._operation) is self:
            self._of_run.pop(self._operation, None)
            if not self._of_run:
                self._previews.runs.pop(self._run_id, None)

    def abandon(self) -> None:
        """See `ActivationPreview`."""
        self._is_abandoned = True
        self.discard()
        if self._has_begun_code:
            self._keep_for_its_task()

    def execute(self, pauses: bool) -> Stages[bytes]:
        """See `ActivationPreview`."""
        with self._of_run.lock:
            try:
                output = self._attempt.output
                if output is None or not (now_ms := self._now_ms(output)) or (found := self._take_state()) is None:
                    return b""
                version, state = found
                if state.joined_id == state.id and self._leave_to_join(state, output):
                    return b""
                pauses = pauses and len(self._of_run) == 1  # another preview in its batch would wait for the lock
                return (yield from self._activate(version, state, output, now_ms, pauses))
            finally:
                self.discard()

    def _now_ms(self, output: bytes) -> int:
        """Returns the time for the activation, or 0 if it should not be executed early.

        The result is 0 whenever the server might not accept the output or the activation: for example, if the attempt
        is a retry, its lease is about to end, its output is too large, or the two clocks disagree.
        """
        attempt = self._attempt
        if self._is_abandoned or attempt.cancellation is not None:
            return 0
        if attempt.number:  # a retry: the early activation may be what has crashed the previous attempt
            return 0
        if len(output) > _BYTES_MAX and (len(output) > _PACKED_BYTES_MAX or not self.request.accepts_long_texts):
            return 0
        if len(output) > _NESTING_MAX and not output.startswith((STR, BYTES)) and _may_be_too_deep(output):
            return 0
        now = time.monotonic()
        if now + settings.EARLY_WAIT_SECONDS >= attempt.lease_end:
            return 0
        # The preview has the server's time of the claim. `age` measures the time since then by the wall clock, and
        # `elapsed` by the monotonic clock since the task arrived. If `age` is clearly less, this worker's clock is
        # behind.
        claimed_ms = self.request.now_ms
        age = time.time() - claimed_ms / 1000
        elapsed = now - attempt.received
        is_recent_and_clocks_agree = elapsed - _CLOCK_LAG_MAX <= age <= settings.PREVIEW_SECONDS
        return claimed_ms + int(1000 * (age if age > elapsed else elapsed)) if is_recent_and_clocks_agree else 0

    def _take_state(self) -> tuple[Version, RunState] | None:
        """Returns the version and the state of the run, or None if the activation should not be executed early.

        Every operation that the run waits for must be a task with a preview in this process. Any other outcome could
        reach the server first, which would then discard the activation.
        """
        versions = self._activations.versions
        try:
            version = versions.get(self, _version_in(self.delivered.source), versions.own_header)
            if (external := version.program.facts["external"]) and self._attempt.delivered.task_def_id.name in external:
                return None
            state = state_for(self, version, self.request, may_read_rows=False)
        except CannotExecute:  # the ordinary activation that follows will report this error
            return None
        if state is None:
            return None
        awaited: Set[int] = state.loop.operations.keys()
        if joined := self._of_run.joined:
            for delivered in joined.keys() - awaited:  # an activation has delivered these results meanwhile
                del joined[delivered]
            awaited -= joined.keys()
        if not awaited <= self._of_run.keys():
            RUNS.put(self._run_id, state)
            return None
        return version, state

    def _leave_to_join(self, state: RunState, output: bytes) -> bool:
        """Keeps the result for the activation that will follow another task of its join. Returns whether it did."""
        joined = self._of_run.joined
        is_last = len(joined) + 1 == len(state.loop.operations)
        if is_last or len(output) > _JOINED_BYTES_MAX:
            return False
        self._assumed.value.MergeFromString(output)
        joined[self._operation] = self._assumed
        RUNS.put(self._run_id, state)
        return True

    def _add_joined_results(self) -> None:
        """Puts the earlier results of a join into the request, as the server will."""
        for place, outcome in enumerate(self._of_run.joined.values()):
            self.request.outcomes.insert(place, outcome)
        self.request.branch = MAIN_BRANCH  # the thread of the first result has ended

    def _activate(self, version: Version, state: RunState, output: bytes, now_ms: int, pauses: bool) -> Stages[bytes]:
        request = self.request
        request.now_ms = now_ms
        request.ClearField("changes")
        request.ClearField("older")
        if self._of_run.joined:
            self._add_joined_results()
        assumed = request.SerializeToString()
        self._assumed.value.MergeFromString(output)
        if now_ms > state.notes.get("clock", 0) or state.time_of(now_ms) == now_ms:
            state.notes["clock"] = now_ms  # the next activation's time must not be earlier
        self._has_begun_code = True
        try:
            result = self._outcome = yield from self._activations.activate(self, version, state, request, pauses)
        except ProgramChanged, GeneratorExit:  # the ordinary activation will repeat it
            return b""
        except BaseException as error:  # the ordinary activation will report it
            self._outcome = error
            self._keep_for_its_task()
            return b""
        serialized = result.SerializeToString()
        field, space = _RESULT, _BYTES_MAX
        if len(serialized) in PACKED_SIZES and request.accepts_long_texts:
            serialized = pack_result(result, serialized, self._assumed.value).SerializeToString()
            field, space = _PACKED_RESULT, max(_PACKED_BYTES_MAX - len(output), _BYTES_MAX)
        if self._is_abandoned or len(serialized) > space:
            self._keep_for_its_task()
            return b""
        if len(self._of_run) > 1:
            self._previews.on_activated(request, state.id)
        return encode_early_activation(self.host.task_def_name, assumed, serialized, field)

    def _keep_for_its_task(self) -> None:
        """Keeps the outcome, so that the code does not run twice if this worker gets the same activation as a task."""
        self._previews.late[self._run_id] = self
        loop = self.host.loop
        with contextlib.suppress(RuntimeError):  # the loop was closed
            loop.call_soon_threadsafe(
                loop.call_later, _LATE_SECONDS, self._previews.forget_late, self._run_id, id(self)
            )

    def answers(self, request: ActivationRequest) -> bool:
        """Returns whether a real request from the server equals the request that this activation has assumed."""
        if abs(request.now_ms - self.request.now_ms) > 1000 * _LATE_SECONDS:
            return False
        return _circumstances(request) == _circumstances(self.request) and _values(request) == _values(self.request)

    def outcome(self) -> ActivationResult | None:
        """Waits for the end of the activation, and returns its result or raises its exception."""
        with self._of_run.lock:
            if isinstance(self._outcome, BaseException):
                raise self._outcome
            return self._outcome


def _may_be_too_deep(output: bytes) -> bool:
    """Returns whether an output may have more levels of JSON than the server accepts, judging by its brackets."""
    brackets = output.translate(_AS_SQUARE_BRACKETS, _OTHER_THAN_BRACKETS)
    for removed_levels in range(_LEVELS_CHECKED):
        if removed_levels + brackets.count(b"[") <= _NESTING_MAX:
            return False
        brackets = brackets.replace(b"[]", b"")
    return True


@functools.lru_cache(VERSIONS_MAX)
def _version_in(source: bytes) -> WfSpecId:
    """Parses the source of a preview, which is the same for all runs of a version."""
    return TaskRunSource.FromString(source).wf_spec_id


def encode_early_activation(task_def_name: str, request: bytes, result: bytes, field: bytes = _RESULT) -> bytes:
    """Returns the serialized `EarlyActivation` message with a serialized request, and the result in `field`."""
    name = task_def_name.encode()
    return b"".join((
        _NAME, VARINTS[len(name)], name,
        _REQUEST, VARINTS[len(request)], request,
        field, VARINTS[len(result)], result,
    ))  # fmt: skip


def _values(request: ActivationRequest) -> list[object]:
    return [content_of(outcome.value) for outcome in request.outcomes]


def _circumstances(request: ActivationRequest) -> ActivationRequest:
    """Returns a request without its rows, its time, and the values of its outcomes."""
    copy = ActivationRequest()
    copy.CopyFrom(request)
    for name in ("changes", "older", "now_ms"):
        copy.ClearField(name)
    for outcome in copy.outcomes:
        outcome.ClearField("value")
    return copy
