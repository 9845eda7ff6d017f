"""Serves the TaskDef `WORKFLOW-python-step`: finds the code and the state of a run, and executes its activation."""

from __future__ import annotations

import asyncio
import json
import threading
import time
from collections import OrderedDict
from collections.abc import Callable
from concurrent.futures import Executor
from typing import TYPE_CHECKING, Any

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, StateChange
from littlehorse.durable import compat
from littlehorse.durable.activation.execution import activate
from littlehorse.durable.activation.program import CannotExecute, OwnCode, Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.state.loading import DamagedRows
from littlehorse.model.service_pb2 import ScheduledTask

if TYPE_CHECKING:
    from littlehorse.durable.definitions import WorkflowDefinition

CACHED_SECONDS = 60
"""Time for which a worker keeps a run that it has served. An erased run leaves its memory after that."""

_CACHED_RUNS_MAX = 4_096
_CACHED_BYTES_MAX = 64 << 20
"""Size of the rows of the runs that a worker keeps for a workflow, apart from the latest one."""


class _Cache:
    """The runs that were served last. A run is taken out while it is executed."""

    def __init__(self) -> None:
        self._runs: OrderedDict[bytes, tuple[RunState, float, int]] = OrderedDict()
        self._bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    def take(self, key: bytes) -> RunState | None:
        state, _, size = self._runs.pop(key, (None, 0, 0))
        self._bytes -= size
        return state

    def put(self, key: bytes, state: RunState) -> None:
        self.take(key)
        self._runs[key] = state, time.monotonic() + CACHED_SECONDS, (size := state.whole_bytes + state.chain_bytes)
        self._bytes += size
        while len(self._runs) > _CACHED_RUNS_MAX or self._bytes - size > _CACHED_BYTES_MAX:
            self.take(next(iter(self._runs)))
        if self._timer is None or self._timer.when() < asyncio.get_running_loop().time():
            self._expire()

    def _expire(self) -> None:
        while self._runs and next(iter(self._runs.values()))[1] <= time.monotonic():
            self.take(next(iter(self._runs)))
        self._timer = asyncio.get_running_loop().call_later(CACHED_SECONDS / 4, self._expire) if self._runs else None


class Activations:
    """Executes the activations of one workflow, in any of its versions."""

    def __init__(self, own: OwnCode) -> None:
        self._own, self._cache = own, _Cache()
        self._programs: dict[str, Program] = {}
        self._loading = threading.Lock()

    async def __call__(self, task: ScheduledTask, server: Any, threads: Callable[[], Executor]) -> bytes:
        """Returns the serialized result. Raises CannotExecute, after which the server offers the task again."""
        header, request = task.variables[0].value.str, ActivationRequest.FromString(task.variables[-1].value.bytes)
        program = self._programs.get(header) or await self._program(header, task, server)
        key = task.task_run_id.wf_run_id.SerializeToString()
        state = self._cache.take(key)
        state = state if state is not None and state.program is program else None
        changes = await self._changes(request, state, task, server)
        loop = asyncio.get_running_loop()
        state, result = await loop.run_in_executor(threads(), self._execute, program, state, changes, request)
        if state.is_program_changed:
            self._programs.pop(header, None)
        elif result.HasField("change"):
            self._cache.put(key, state)
        return result.SerializeToString()

    async def _program(self, header: str, task: ScheduledTask, server: Any) -> Program:
        bundle, digests = self._own.bundle, json.loads(header)
        if (digests["code"], digests["data"]) != (bundle.code_digest, bundle.data_digest):
            raise CannotExecute("This worker has another version of the workflow")
        return self._programs.setdefault(header, Program(bundle, self._own))

    async def _changes(
        self, request: ActivationRequest, state: RunState | None, task: ScheduledTask, server: Any
    ) -> list[StateChange]:
        """Returns the changes, oldest first, that lead from the kept state or from nothing to the requested one."""
        if not request.state or (state is not None and state.id == request.state):
            return []
        if request.HasField("older") and not any(state is not None and it.base == state.id for it in request.changes):
            raise CannotExecute("This worker does not have the state of the run")
        return list(reversed(request.changes))

    def _execute(
        self, program: Program, state: RunState | None, changes: list[StateChange], request: ActivationRequest
    ) -> tuple[RunState, ActivationResult]:
        try:
            if state is not None and state.id != request.state:
                later = [index for index, change in enumerate(changes) if change.base == state.id]
                state = state if later and state.catch_up(changes[later[0] :]) else None
            if state is None and changes and changes[0].base:
                raise CannotExecute("This worker does not have the state of the run")
            state = state or (RunState.load(program, changes) if changes else RunState(program))
        except DamagedRows as error:
            raise CannotExecute(f"The state of the run cannot be loaded here: {error}") from error
        return state, activate(state, request)


def step_functions(definition: WorkflowDefinition[..., Any], own: OwnCode) -> dict[str, Callable[..., Any]]:
    """Returns the task functions of a workflow by the names of their TaskDefs. They also serve runs of earlier releases."""
    function = compat.step_function(definition)
    vars(function)["_lh_activate"] = Activations(own)
    return {compat.task_of_workflow(definition.name): function}
