"""Executes the activation that follows a task before the task is reported, to send both together (03/E-1183).

The server discards the result if the run has changed meanwhile. Its code has then run in vain, so a preview is used
only if nothing that the worker knows of could cause that.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, EarlyActivation
from littlehorse.durable.activation.borders import json_data
from littlehorse.durable.activation.run_state import RunState
from littlehorse.model import TASK_SUCCESS, ReportTaskRun, VariableValue
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.activations import ActivationCall, CannotExecute, add_early_activation

if TYPE_CHECKING:
    from littlehorse.durable.activation.worker import Activations

_BYTES_MAX = 64 << 10
"""Maximum size of an output, and of the result of an activation. With the request, they fit into a session's call."""

_CLOCK_LAG_MAX = 0.05
"""Time by which the worker's clock may be behind the server's, in seconds. A timer may end early by that much."""

_LATE_SECONDS = 5
"""Time for which an activation that has missed its report waits for its task."""

_NESTING_MAX = 64
"""Depth of JSON that the server accepts. The converter refuses everything else that it would refuse or round."""


def _is_accepted(output: VariableValue) -> bool:
    """Returns whether the server certainly accepts an output of the declared type."""
    data = output.SerializeToString()
    return len(data) <= _BYTES_MAX and data.count(b"[") + data.count(b"{") <= _NESTING_MAX


def _assumptions(request: ActivationRequest) -> ActivationRequest:
    """Returns a request without its rows and the value of its first outcome."""
    assumed = ActivationRequest()
    assumed.CopyFrom(request)
    assumed.ClearField("changes")
    assumed.ClearField("older")
    assumed.outcomes[0].ClearField("value")
    return assumed


@dataclass(slots=True)
class _Run:
    """The previews of a run's tasks in this process, by their operations. The lock orders their reports."""

    previews: dict[int, Preview] = field(default_factory=dict)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(slots=True)
class LateActivation:
    """An early activation that was too slow or too large for its report, or has raised an exception."""

    request: ActivationRequest
    state: RunState
    result: asyncio.Future[ActivationResult]

    def answers(self, request: ActivationRequest) -> bool:
        """Returns whether the server has the request that was assumed."""
        if len(request.outcomes) != 1 or abs(request.now_ms - self.request.now_ms) > 1000 * _LATE_SECONDS:
            return False
        actual, assumed = _assumptions(request), _assumptions(self.request)
        actual.now_ms = assumed.now_ms
        return actual == assumed and json_data(request.outcomes[0].value) == json_data(self.request.outcomes[0].value)


class Previews:
    """The previews of one workflow whose tasks are running."""

    def __init__(self, activations: Activations) -> None:
        self.activations = activations
        self.runs: dict[bytes, _Run] = {}
        self._late: dict[bytes, LateActivation] = {}

    def on_activated(self, key: bytes, before: bytes, after: bytes) -> None:
        """Has the previews of a run continue from the state that an activation of this worker has left."""
        for preview in self.runs[key].previews.values() if key in self.runs else ():
            if preview.request.state == before:
                preview.request.state = after
                for name in ("variables", "assignments", "changes", "older"):
                    preview.request.ClearField(name)

    def add_late(self, key: bytes, late: LateActivation) -> None:
        """Keeps an activation for its task, so that its code does not run twice if this worker gets that."""
        self._late[key] = late
        late.result.add_done_callback(lambda it: it.cancelled() or it.exception())  # the task reports any error
        asyncio.get_running_loop().call_later(_LATE_SECONDS, self._forget_late, key, id(late))

    def _forget_late(self, key: bytes, identity: int) -> None:
        if id(self._late.get(key)) == identity:
            del self._late[key]

    def take_late(self, key: bytes, request: ActivationRequest) -> LateActivation | None:
        """Returns the activation that has begun early with this request, if there is one."""
        late = self._late.pop(key, None)
        return late if late is not None and late.answers(request) else None


class Preview:
    """The activation that would follow an attempt. `call` has the task that the server has sent for it."""

    def __init__(self, previews: Previews, call: ActivationCall, attempt: RunningAttempt) -> None:
        self._previews, self._call, self._attempt = previews, call, attempt
        self.request = ActivationRequest.FromString(call.task.variables[-1].value.bytes)
        self._key, self._operation = call.run_key, self.request.outcomes[0].operation
        self._run = previews.runs.get(self._key) or previews.runs.setdefault(self._key, _Run())
        self._run.previews[self._operation] = self

    def discard(self) -> None:
        """See `ActivationPreview`."""
        if self._run.previews.get(self._operation) is self:
            del self._run.previews[self._operation]
            if not self._run.previews:
                del self._previews.runs[self._key]

    async def add_to(self, report: ReportTaskRun) -> None:
        """See `ActivationPreview`."""
        async with self._run.lock:
            try:
                is_plain = report.status == TASK_SUCCESS and _is_accepted(report.output)
                if is_plain and (now_ms := self._now_ms()) and (state := await self._state()):
                    self.request.now_ms = now_ms
                    await self._execute(state, report)
            finally:
                self.discard()

    def _now_ms(self) -> int | None:
        """Returns the time, if the preview is recent, its attempt is the first and wanted, and the clocks agree."""
        attempt, now = self._attempt, time.monotonic()
        if attempt.task.attempt_number:  # the workflow's code may have ended the previous worker before its report
            return None
        if attempt.cancellation is not None or now + settings.EARLY_WAIT_SECONDS >= attempt.lease_end:
            return None
        age, elapsed = time.time() - self.request.now_ms / 1000, now - attempt.received
        is_recent = elapsed - _CLOCK_LAG_MAX <= age <= settings.PREVIEW_SECONDS
        return self.request.now_ms + int(1000 * max(age, elapsed)) if is_recent else None

    async def _state(self) -> RunState | None:
        """Takes the state, if only tasks of this process can give the run an outcome."""
        activations, task = self._previews.activations, self._call.task
        try:
            program = await activations.versions.own_program(self._call, task.variables[0].value.str)
            if program is None or self._attempt.task.task_def_id.name in program.facts["external"]:
                return None
            if (state := await activations.local_state(self._call, program, self.request)) is None:
                return None
        except CannotExecute:  # the activation that follows the report says why
            return None
        if state.loop.operations.keys() <= self._run.previews.keys():
            return state
        activations.cache.put(self._key, state)
        return None

    async def _execute(self, state: RunState, report: ReportTaskRun) -> None:
        call, request, activations = self._call, self.request, self._previews.activations
        state.set_clock(request.now_ms)
        request.outcomes[0].value.CopyFrom(report.output)
        running = activations.start(call, state, request)
        await asyncio.sleep(0)
        if not running.done():
            await asyncio.wait([running], timeout=settings.EARLY_WAIT_SECONDS)
        if not running.done() or running.exception() is not None or running.result().ByteSize() > _BYTES_MAX:
            self._previews.add_late(self._key, LateActivation(request, state, running))
            return
        self.discard()
        result = running.result()
        activations.keep(call, state, request, result)
        early = EarlyActivation(
            task_def_name=call.task.task_def_id.name,
            request=_assumptions(request),
            result=result.SerializeToString(),
            next_nodes=[step.node_name for step in result.steps[:]],
        )
        add_early_activation(report, early.SerializeToString())
