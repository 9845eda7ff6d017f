"""Describes what the correction of a variable has meant for the tasks that read it (03/E-752)."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from littlehorse._connection.admin.admin_pb2 import CorrectedTask, VariableCorrection, WfRunHistory
from littlehorse._connection.reads import ABSENT_CODES, Call, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.correct.copies import describe_copies
from littlehorse._operations.correct.kept_values import kept_values
from littlehorse._runs.fallback.names import is_branch
from littlehorse._runs.story.run_data import THREADS_MAX
from littlehorse._text.run_ids import run_name
from littlehorse.model import COMPLETED, NodeRun, NodeRunId, WfRun, WfRunId

_COLLECTIONS = ("json_arr", "json_obj", "array", "map")


def latest_correction(call: Call, wf_run_id: WfRunId, name: str, thread: int = 0) -> VariableCorrection:
    """Returns the latest correction of a variable; an empty one if the history has none."""
    history: WfRunHistory = call(RPC.GetWfRunHistory, wf_run_id)
    found = (it for it in reversed(history.corrections) if (it.name, it.thread_run_number) == (name, thread))
    return next(found, VariableCorrection())


def report_correction(call: Call, wf_run_id: WfRunId, name: str) -> tuple[str, ...]:
    """Logs what the latest correction of a variable does not reach. Returns the running tasks with the old value."""
    correction = latest_correction(call, wf_run_id, name)
    warn(wf_run_id, unreached(wf_run_id, correction, call))
    return tuple(task.task_def_name for task in correction.tasks if task.was_running)


def report_rerun(call: Call, run: WfRun, names: Iterable[str]) -> None:
    """Logs what the new values of a rerun may not reach."""
    warn(run.id, (sentence for name in names for sentence in kept_values(call, run.wf_spec_id, name)))


def warn(wf_run_id: WfRunId, sentences: Iterable[str]) -> None:
    """Logs sentences about a run for the user of a client."""
    for sentence in sentences:
        logging.getLogger("littlehorse.client").warning("Run %s: %s", run_name(wf_run_id), sentence)


def describe_tasks(correction: VariableCorrection) -> list[str]:
    """Returns a sentence for each task that was open, without a full stop. Equal ones appear once."""
    sentences = list(dict.fromkeys(_sentence(task, correction.name) for task in correction.tasks))
    if correction.unlisted_tasks:
        sentences.append(f"Further tasks that read {correction.name} are not listed ({correction.unlisted_tasks})")
    return sentences


def unreached(wf_run_id: WfRunId, correction: VariableCorrection, call: Call) -> list[str]:
    """Returns a sentence, without a full stop, for each kind of open step that keeps the value before a correction."""
    run: WfRun = call(RPC.GetWfRun, wf_run_id)
    name, kind = correction.name, correction.before.WhichOneof("value")
    # A bool is neither a collection nor a correlation key, so no open step needs to be examined for it.
    threads = [it for it in run.thread_runs if it.status != COMPLETED and kind != "bool"]
    rerun, sentences = "A rerun from that step can use the new value", kept_values(call, run.wf_spec_id, name)
    for thread in threads[:THREADS_MAX]:
        id = NodeRunId(wf_run_id=run.id, thread_run_number=thread.number, position=thread.current_node_position)
        node: NodeRun = call(RPC.GetNodeRun, id)
        wait, is_call = node.external_event, node.WhichOneof("node_type") in ("task", "wait_for_child_wf")
        if node.arrival_time.ToMilliseconds() > correction.time.ToMilliseconds():
            continue
        if kind in _COLLECTIONS and is_call and is_branch(thread):
            sentences.append(f"Calls that `each` or `gather` has already made from {name} keep their items. {rerun}")
        if wait.HasField("correlation_key") and not node.HasField("end_time"):
            event = wait.external_event_def_id.name
            sentences.append(f"The wait for {event} keeps its key, even if that came from {name}. {rerun}")
    with ignoring(*ABSENT_CODES):
        sentences += describe_copies(call, run, correction)
    return list(dict.fromkeys(sentences))


def _sentence(task: CorrectedTask, variable: str) -> str:
    name, first = task.task_def_name, task.first_attempt_number
    if task.was_running:
        return (
            f"Attempt {first - 1} of {name} was already with a worker, and kept the old {variable}; "
            "only a further attempt gets the new one"
        )
    earlier = "; earlier attempts had the old one" if first else ""
    return f"Attempt {first} of {name} gets the new {variable}{earlier}"
