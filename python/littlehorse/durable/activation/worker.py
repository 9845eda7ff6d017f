"""Serves the TaskDef `WORKFLOW-python-step`: finds the code and the state of a run, and executes its activation."""

from __future__ import annotations

import asyncio
import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from inspect import Parameter
from typing import TYPE_CHECKING, Any

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, StateChange
from littlehorse.connection.client_settings import CODE_KEY
from littlehorse.durable import compat
from littlehorse.durable.activation.early import Preview, Previews
from littlehorse.durable.activation.execution import activate
from littlehorse.durable.activation.program import OwnCode, Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.transfer import read_changes, report_of
from littlehorse.durable.activation.trust import Trust
from littlehorse.durable.activation.versions import Versions
from littlehorse.durable.migration.rows import migrate, refusal
from littlehorse.durable.state.loading import DamagedRows
from littlehorse.values.passing.conditions import has_own_code
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.activations import ActivationCall, CannotExecute

if TYPE_CHECKING:
    from littlehorse.durable.definitions import WorkflowDefinition

CACHED_SECONDS = 60
"""Time for which a worker keeps a run that it has served. An erased run leaves its memory after that."""

_CACHED_RUNS_MAX = 1_024
_CACHED_BYTES_MAX = 64 << 20
"""Size of the rows of the runs that a worker keeps for a workflow, apart from the latest one."""
_RELOADED_BYTES_MAX = 8 << 10
"""Size up to which a state comes with the next request, so that loading it costs little."""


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
        size = state.whole_bytes + state.chain_bytes
        self._runs[key] = state, time.monotonic() + CACHED_SECONDS, size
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

    def __init__(self, own: OwnCode, validated: Sequence[Parameter] = ()) -> None:
        self._validated = validated
        """The parameters with validators, which the stored code does not have."""
        self.versions, self.cache, self._previews = Versions(own), _Cache(), Previews(self)
        self._resumed_nodes: set[str | None] = set()
        """The nodes at which the workflow function was in the states that had to be loaded."""

    async def __call__(self, call: ActivationCall) -> bytes:
        """Returns the output of the report. Raises CannotExecute, after which the task waits for another worker."""
        task = call.task
        request = ActivationRequest.FromString(task.variables[-1].value.bytes)
        if (late := self._previews.take_late(call.run_key, request)) is not None:
            state, result = late.state, await late.result
        else:
            program = await self.versions.program(call, task.source.wf_spec_id, task.variables[0].value.str)
            state = await self.state(call, program, request, self.cache.take(call.run_key))
            if request.HasField("migration"):
                return await report_of(call, await self._migrate(call, state, request))
            result = await self.start(call, state, request)
        self.keep(call, state, request, result)
        return await report_of(call, result)

    def preview(self, call: ActivationCall, attempt: RunningAttempt) -> Preview:
        """Registers the activation that would follow an attempt."""
        return Preview(self._previews, call, attempt)

    def start(
        self, call: ActivationCall, state: RunState, request: ActivationRequest
    ) -> asyncio.Future[ActivationResult]:
        """Begins an activation. `keep` must follow."""
        is_checked = self._validated and not request.state and self.versions.is_own(state.program)
        return call.in_hooks(activate, state, request, *([self._validated] if is_checked else []))

    def keep(self, call: ActivationCall, state: RunState, request: ActivationRequest, result: ActivationResult) -> None:
        """Signs the rows of a result, and keeps the state for the next activation."""
        if state.is_program_changed:
            self.versions.forget(state.program)
        elif result.HasField("change"):
            _trust(call).sign_rows(state.program.bundle.code_digest, result.change)
            if self._may_resume(state, result):
                self.cache.put(call.run_key, state)
            self._previews.on_activated(call.run_key, request.state, state.id)

    def _may_resume(self, state: RunState, result: ActivationResult) -> bool:
        """Returns whether a state is worth its memory. Shortcuts may end its run, of which no worker learns."""
        is_small = state.whole_bytes + state.chain_bytes <= _RELOADED_BYTES_MAX
        return not (result.allows_shortcuts and is_small) or _node_of(state) in self._resumed_nodes

    async def local_state(self, call: ActivationCall, program: Program, request: ActivationRequest) -> RunState | None:
        """Like `state`, but returns None if rows would have to be read from the server."""
        kept = self.cache.take(call.run_key)
        if not request.state or (request.changes and not request.HasField("older")):
            return await self.state(call, program, request, kept)
        if kept is None or kept.program is not program:
            return None
        if kept.id == request.state:
            return kept
        if any(change.base == kept.id for change in request.changes):
            changes = await read_changes(call, request, kept.id)
            return await call.in_thread(self._build, _trust(call), program, changes, kept)
        self.cache.put(call.run_key, kept)
        return None

    async def _migrate(self, call: ActivationCall, state: RunState, request: ActivationRequest) -> ActivationResult:
        try:
            program = await self.versions.program(call, request.migration.destination, request.migration.header)
        except CannotExecute as error:  # the run would otherwise wait for ever if no worker can
            return refusal(str(error))
        has_parent = call.task.task_run_id.wf_run_id.HasField("parent_wf_run_id")
        result: ActivationResult = await call.in_hooks(migrate, state, request, program, has_parent)
        if result.HasField("change"):
            _trust(call).sign_rows(program.bundle.code_digest, result.change)
        return result

    async def state(
        self, call: ActivationCall, program: Program, request: ActivationRequest, kept: RunState | None
    ) -> RunState:
        """Returns the requested state, which `program` has written. `kept` may be an earlier one of the run."""
        if not request.state:
            return RunState(program)
        if kept is not None and kept.program is program:
            if kept.id == request.state:
                return kept
            changes = await read_changes(call, request, kept.id)
            if (state := await call.in_thread(self._build, _trust(call), program, changes, kept)) is not None:
                return state
        state = await call.in_thread(self._build, _trust(call), program, await read_changes(call, request, b""), None)
        assert state is not None
        return state

    def _build(
        self, trust: Trust, program: Program, changes: list[StateChange], kept: RunState | None
    ) -> RunState | None:
        """Loads a whole state with its changes, or applies changes to the kept one. Returns None if that fails."""
        signers = {trust.remove_signature(program.bundle.code_digest, change) for change in changes}
        if trust.keys and None in signers and not self.versions.is_own(program):
            raise CannotExecute(
                f"The run has another version than this worker, and its state is not signed with {CODE_KEY}. Let a "
                f"worker of its version continue it with that key, or add the earlier key: {CODE_KEY}=NEW,OLD"
            )
        try:
            if kept is not None and changes[0].base:
                state = kept if kept.catch_up(changes) else None
            else:
                state = RunState.load(program, changes)
                self._resumed_nodes.add(_node_of(state))
        except DamagedRows as error:
            raise CannotExecute(f"The state of the run cannot be loaded here: {error}") from error
        if state is not None and trust.keys and signers != {trust.keys[0]}:
            state.must_write_whole = True  # so that the present key has signed all of it
        return state


def _node_of(state: RunState) -> str | None:
    return state.loop.main.node if state.loop.main is not None else None


def _trust(call: ActivationCall) -> Trust:
    return Trust.of(call.config, call.task.source.wf_spec_id.name)


def step_functions(definition: WorkflowDefinition[..., Any], own: OwnCode) -> dict[str, Callable[..., Any]]:
    """Returns the task function of a workflow by the name of its TaskDef. It also serves runs of earlier releases."""
    function = compat.step_function(definition)
    vars(function)["_lh_activate"] = Activations(
        own, list(filter(has_own_code, definition.signature.parameters.values()))
    )
    return {compat.task_of_workflow(definition.name): function}
