"""Serves the TaskDef `WORKFLOW-python-step`: finds the code and the state of a run, and executes its activation.

The server schedules each activation as a task of this TaskDef. Its first input is the *header* with the digests of the
run's version, and its last input is the `ActivationRequest`.

The methods that return `Stages` are generators. With `pauses`, they yield between the stages of an activation, so that
a thread can interleave a batch of activations.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from littlehorse._connection.admin.worker_views_pb2 import DeliveredTask, TaskPreview
from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult
from littlehorse._definitions.spec_extensions import task_of_workflow
from littlehorse.durable.activation.execution import ProgramChanged, activate_in_stages
from littlehorse.durable.activation.failed_handlers import NO_HOLDS, Holds, MustHold
from littlehorse.durable.activation.log import WorkflowLogger
from littlehorse.durable.activation.outcomes import MustReorder
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.first_compiler.tasks import step_function
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.migration.parent_result import parent_refusal
from littlehorse.durable.migration.rows import migrate, refusal
from littlehorse.durable.serving.comparison import require_same_shortcuts
from littlehorse.durable.serving.early import EarlyActivation, Previews
from littlehorse.durable.serving.interruption import interrupt
from littlehorse.durable.serving.replays import serve_replay
from littlehorse.durable.serving.states import keep, state_for
from littlehorse.durable.serving.transfer import report_of
from littlehorse.durable.serving.trust_report import report_trust
from littlehorse.durable.serving.versions import Version, Versions
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.activations import ActivationCall, ActivationHost, CannotExecute, Stages, run_to_end
from littlehorse.worker.calling.traits import TaskTraits, set_traits
from littlehorse.worker.execution import VERSION_CHECKS

if TYPE_CHECKING:
    from littlehorse.config import LHConfig
    from littlehorse.durable.definitions import WorkflowDefinition


class Activations:
    """Implements `ActivationFunction` for one workflow, in any of its versions.

    `package` is the top-level package that defines the workflow.
    """

    def __init__(self, own: OwnCode, package: str = "") -> None:
        self.versions = Versions(own)
        self._own = own
        if own.replaced_globals:
            VERSION_CHECKS[self.versions.workflow] = functools.partial(require_same_shortcuts, own)
        self._logger_for = functools.cache(functools.partial(WorkflowLogger, package))
        self._previews = Previews()

    def execute(self, call: ActivationCall, pauses: bool) -> Stages[bytes]:
        """See `ActivationFunction`."""
        assert isinstance(call.delivered, DeliveredTask)
        inputs = call.delivered.variables
        request = ActivationRequest.FromString(inputs[-1].value.bytes)
        if self._previews.late and (result := self._previews.late_result(request)) is not None:
            return report_of(call, result, request.accepts_long_texts)
        # The run's waiting previews must continue from the state that this activation leaves, so it must not pause.
        pauses = pauses and request.run_id not in self._previews.runs
        holds = NO_HOLDS
        order = None
        while True:
            version = self.versions.get(call, call.delivered.source.wf_spec_id, inputs[0].value.str)
            is_migration = request.HasField("migration")
            if is_migration and request.migration.HasField("replay"):
                return report_of(call, serve_replay(call, request, version, self.versions))
            state = state_for(call, version, request)
            assert state is not None
            if is_migration:
                return report_of(call, self._migrate(call, state, request))
            try:
                result = yield from self.activate(call, version, state, request, pauses, holds)
                break
            except MustHold as must:  # it is repeated without the failures that would end handlers
                holds = must.holds
            except MustReorder as must:  # it is repeated with its outcomes in another order
                order = must
            except ProgramChanged:
                pauses = False  # without pauses, no other activation of this thread can interfere again
            request = ActivationRequest.FromString(inputs[-1].value.bytes)
            if order is not None:
                order.apply_to(request)
        self._previews.on_activated(request, state.id)
        return report_of(call, result, request.accepts_long_texts)

    async def on_start(self, config: LHConfig) -> None:
        """See `ActivationFunction`."""
        await report_trust(config, self._own)

    def interrupt(self, thread: int, seconds: float) -> str | None:
        """See `ActivationFunction`."""
        return interrupt(thread, seconds)

    def preview(self, host: ActivationHost, delivered: TaskPreview, attempt: RunningAttempt) -> EarlyActivation | None:
        """See `ActivationFunction`."""
        inputs = delivered.variables.value
        if inputs.str != self.versions.own_header:
            return None
        return EarlyActivation(host, delivered, inputs.bytes, attempt, self, self._previews)

    def activate(
        self,
        call: ActivationCall,
        version: Version,
        state: RunState,
        request: ActivationRequest,
        pauses: bool,
        holds: Holds = NO_HOLDS,
    ) -> Stages[ActivationResult]:
        """Executes an activation, and keeps the state that it leaves. Raises MustHold and ProgramChanged."""
        level = call.host.log_level
        logger = None if level is None else self._logger_for(level)
        has_earlier_rules = functools.partial(version.has_earlier_rules, call)
        result: ActivationResult
        if call.host.hooks or call.delivered.traceparent:  # a hook must surround only its own activation
            stages = activate_in_stages(state, request, False, logger, holds, has_earlier_rules)
            result = call.in_hooks(run_to_end, stages)
        else:
            result = yield from activate_in_stages(state, request, pauses, logger, holds, has_earlier_rules)
        if state.program.is_changed:
            self.versions.forget(version)
        if pauses:
            yield
        if result.HasField("change"):
            keep(version, state, request.run_id, result)
        return result

    def _migrate(self, call: ActivationCall, state: RunState, request: ActivationRequest) -> ActivationResult:
        try:
            version = self.versions.get(call, request.migration.destination, request.migration.header)
        except CannotExecute as error:  # refuse, or the run would wait for ever if no worker can load it
            return refusal(str(error))
        if version.refusal:
            return refusal(version.refusal)
        if reason := parent_refusal(call.task, request.migration.destination, state.program, version.program):
            return refusal(reason)
        result = call.in_hooks(migrate, state, request, version.program)
        if result.HasField("change"):
            version.trust.sign_rows(version.program.bundle.code_digest, result.change)
        return result


def step_functions(definition: WorkflowDefinition[..., Any], own: OwnCode) -> dict[str, Callable[..., Any]]:
    """Returns the task function of a workflow by the name of its TaskDef. It also serves runs of earlier releases."""
    function = step_function(definition)
    package = str(definition.function.__module__).partition(".")[0]
    set_traits(function, TaskTraits(activations=Activations(own, package)))
    return {task_of_workflow(definition.name): function}
