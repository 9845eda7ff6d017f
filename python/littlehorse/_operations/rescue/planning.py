"""Decides what a rescue does, without changing anything.

Let `order` await the child `fulfil`, which calls `notify` and then `ship`. If `notify` fails, both runs fail, and there
are two ways to skip the failed step of the order:

* `origin` skips `notify`, where the failure began. The child continues with `ship`.
* `own` skips the order's own step, the wait for `fulfil`. The child stays failed, so `ship` never runs.

The two are the same unless the failure began in a child run or in another thread.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Literal

from littlehorse._connection.admin.admin_pb2 import (
    RescuePlan,
)
from littlehorse._connection.reads import UNIMPLEMENTED, Call, if_permitted, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import RAISE
from littlehorse._operations.rescue.requests import (
    planned_request,
    refusal_of_request,
    refusal_of_result,
    rescue_plan,
)
from littlehorse._runs.story.outcome import cancellation_of
from littlehorse._runs.story.run_data import fetch_history, fetch_missing_result
from littlehorse._text.definition_names import folded_name
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    EXCEPTION,
    FAILURE_HANDLER,
    INTERRUPT,
    RescueThreadRunRequest,
    TypeDefinition,
    VariableValue,
    WfRun,
    WfRunId,
)

Skip = Literal["origin", "own"]

_NOTHING_TO_SKIP = (
    "The error is in the workflow's own code, so there is no step to skip. Correct the cause and rescue the run, "
    "with the latest version if you have deployed a fix."
)

ResultWriter = Callable[[RescuePlan, TypeDefinition], VariableValue]
"""Converts what an operator has given to the declared result of the task that has failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The choices of a rescue. By default, it retries the step at which the failure began."""

    skip: Skip | None = None
    result: ResultWriter | None = None
    """Continues after the failed task with this result. It excludes `skip`."""
    force: bool = False
    """Rescues a run that has reacted to its failure."""
    override_signatures: bool = False
    """Rescues a run although that changes what people have signed. `force` includes it."""
    migrate: bool = False
    """Continues with the latest version."""
    thread: int = 0
    """A thread other than the first, which is then retried, or whose own step is skipped."""
    forces_only_later_steps: bool = False
    """Limits `force` to runs that have executed steps since their failure. Bulk repairs set it."""
    allows_unread_run: bool = False
    """Sends a retry or an `own` skip without a plan if the caller may not read the run. `lh` sets it."""


@dataclass(frozen=True, slots=True)
class Plan:
    """What a rescue will do."""

    wf_run_id: WfRunId
    options: Options
    failure: RescuePlan
    """Where the failure began, and which other runs continue. It is empty if the request is sent as it was given."""
    request: RescueThreadRunRequest
    """Names the run and the thread. It lacks the options and the result, which `execute` adds."""
    refusal: str
    """Why the rescue must not be sent; empty if it may."""

    @property
    def leaves_origin_failed(self) -> bool:
        """Whether it skips the wait for a child run or a thread, which then never executes its remaining steps."""
        has_origin = self.failure.HasField("origin_wf_run_id")
        return self.options.skip == "own" and has_origin and self.request != planned_request(self.failure, skips=True)


def plan(call: Call, id: WfRunId, options: Options) -> Plan:
    """Reads the failure of a run, and returns the plan of its rescue."""
    read = partial(rescue_plan, call, id, force=options.force, migrate=options.migrate)
    needs_failure = options.skip == "origin" or options.result is not None or not options.allows_unread_run
    failure = read() if needs_failure else if_permitted(read, otherwise=None)
    if failure is None:
        refusal = "A rescue with the latest version needs the right to read the run." if options.migrate else ""
        return Plan(id, options, RescuePlan(), _own_request(id, options), refusal)
    planned = decide(id, failure, options)
    # The server would dismiss the handlers, or skip a step that nobody has seen if the run fails in the meantime.
    if options.skip is not None and not failure.node_name and _has_failed_handlers(call, id):
        refusal = f"Run {run_name(id)} has no failed step to skip. To give up its failed handlers, dismiss them."
        return replace(planned, refusal=refusal)
    if options.skip is None and options.result is None and not options.thread and _has_corrected_result(call, failure):
        return replace(planned, request=planned_request(failure, skips=True))
    if not (failure.node_name or planned.refusal or options.thread) and (refusal := _refusal_of_exception(call, id)):
        return replace(planned, refusal=refusal)
    if planned.refusal and _names_own_thread(options) and _is_handler(call, id, options.thread):
        return replace(planned, refusal="")
    return planned


def decide(id: WfRunId, failure: RescuePlan, options: Options) -> Plan:
    """Returns the plan for a failure that has been read."""
    if options.result is not None:
        return Plan(id, options, failure, planned_request(failure, skips=True), refusal_of_result(failure))
    if options.skip == "own" or _names_own_thread(options):
        request = _own_request(id, options)
    else:
        request = planned_request(failure, skips=options.skip == "origin")
    may_force = failure.reason == RescuePlan.LATER_STEPS or not options.forces_only_later_steps
    # The server itself refuses a Python workflow that cannot be forced.
    refusal = "" if options.force and may_force else refusal_of_request(failure, request)
    # The skip of a refused `continue_as_new` repeats it (03/E-1167).
    is_own_error = failure.has_nothing_to_skip and failure.node_name == RAISE
    if is_own_error and request == planned_request(failure, skips=True) and not options.migrate:
        refusal = refusal or _NOTHING_TO_SKIP  # 03/E-8280
    is_unrelated = _names_own_thread(options) and options.skip is None
    return Plan(id, options, RescuePlan() if is_unrelated else failure, request, refusal)


def _names_own_thread(options: Options) -> bool:
    return options.thread != 0 and options.skip != "origin" and options.result is None


def _own_request(id: WfRunId, options: Options) -> RescueThreadRunRequest:
    skips = options.skip is not None
    return RescueThreadRunRequest(wf_run_id=id, thread_run_number=options.thread, skip_current_node=skips)


def _has_failed_handlers(call: Call, id: WfRunId) -> bool:
    with ignoring(UNIMPLEMENTED):
        return bool(call(RPC.GetWfRunHistory, id).failed_handlers)
    return False


def _has_corrected_result(call: Call, failure: RescuePlan) -> bool:
    """Returns whether a run has failed for lack of a skipped task's variable, which was corrected since (03/E-7505).

    The task then stays skipped, because a retry would have its effect and overwrite the correction.
    """
    if not (failure.has_nothing_to_skip and failure.task_def):
        return False
    run: WfRun = call(RPC.GetWfRun, failure.origin_wf_run_id)
    corrections = fetch_history(call, run.id).corrections
    names = (it.name for it in corrections if it.time.ToNanoseconds() >= run.end_time.ToNanoseconds())
    missing = fetch_missing_result(call, run.id)
    return missing is not None and folded_name(missing.variable) in map(folded_name, names)


def _refusal_of_exception(call: Call, id: WfRunId) -> str:
    """Returns what to do instead of a rescue if a run has ended with a business exception or a cancellation."""
    run: WfRun = call(RPC.GetWfRun, id)
    if run.status != EXCEPTION:
        return ""
    cancellation = cancellation_of(run)
    end = "has ended with a business exception" if cancellation is None else f"was {cancellation.name}"
    return f"Run {run_name(id)} {end}, so it cannot be rescued. Start a rerun from one of its steps instead."


def _is_handler(call: Call, id: WfRunId, thread: int) -> bool:
    """Returns whether a thread is a handler, whose rescue continues after the steps that it has executed."""
    run: WfRun = call(RPC.GetWfRun, id)
    return any(it.number == thread and it.type in (FAILURE_HANDLER, INTERRUPT) for it in run.thread_runs)
