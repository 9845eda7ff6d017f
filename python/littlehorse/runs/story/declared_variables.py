"""Finds out which variables a thread of a run has declared, for values that clients enter."""

from __future__ import annotations

from littlehorse.model import InactiveThreadRun, InactiveThreadRunId, ThreadRun, VariableDef, WfRun, WfRunId, WfSpec
from littlehorse.runs.story.generated_names import named_variables
from littlehorse.runs.story.run_data import Call


def declared_variables(call: Call, wf_run_id: WfRunId, thread: int = 0) -> dict[str, VariableDef]:
    """Returns the definitions of the variables of a thread by name, in the version that it is bound to."""
    wf_run: WfRun = call("GetWfRun", wf_run_id)
    thread_run = next((it for it in wf_run.thread_runs if it.number == thread), None) or _inactive(call, wf_run, thread)
    wf_spec: WfSpec = call("GetWfSpec", thread_run.wf_spec_id)
    declared = named_variables(wf_spec, thread_run.thread_spec_name)
    return {variable.var_def.name: variable.var_def for variable in declared}


def _inactive(call: Call, wf_run: WfRun, thread: int) -> ThreadRun:
    found: InactiveThreadRun = call(
        "GetInactiveThreadRun", InactiveThreadRunId(wf_run_id=wf_run.id, thread_run_number=thread)
    )
    return found.thread_run
