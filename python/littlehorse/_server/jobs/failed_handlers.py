"""Lets a repair rescue the open runs whose handlers have failed (07/E-3030).

A handler here is a function of a Python workflow that handles an event, not the handler of an RPC. Its failure does not
end the run, so a search for failed runs would not find it.
"""

from __future__ import annotations

from littlehorse._runs.fallback.messages import has_pasted_cause
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.jobs.failures import FailurePoint, failure_of
from littlehorse._server.jobs.repair_job import RESCUE, RepairJob
from littlehorse._server.search.failed_handlers import waiting_handlers
from littlehorse._server.search.run_index import RunIndex, RunWithNodes
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, LHStatus
from littlehorse.shard.scan import Position

FAILED_HANDLER = "failed handler"
"""Stands for the name of the failure of such a run."""


def selects_handlers(repair: RepairJob) -> bool:
    """Returns whether a repair covers failed handlers: it rescues, and has no filter that only failed runs match."""
    is_narrow = repair.skips or repair.node or repair.failure or repair.ended_since_ms or repair.task
    return repair.does == RESCUE and not is_narrow and ERROR in repair.statuses()


def runs_with_failed_handlers(index: RunIndex, repair: RepairJob) -> list[Position]:
    """Returns the runs whose waiting handlers match the workflow and the cause of a repair, by their starts."""
    names = {
        run_name(handler.wf_run_id)
        for handler in waiting_handlers(index)
        if handler.wf_spec == repair.wf_spec
        and (not repair.cause or has_pasted_cause(handler.message, set(), repair.cause))
    }
    rows = filter(None, (index.find_run(run_id_of(name)) for name in names))
    return sorted(Position(run.start_time.ToMilliseconds(), run_name(run.id).encode()) for run, _ in rows)


def _waiting_messages(record: RunRecord) -> list[str]:
    postponed = {pending.outcome.operation for pending in record.history.activations.postponed}
    handlers = record.history.failed_handlers
    return [handler.message for handler in handlers if handler.paused_branch or handler.operation in postponed]


def handler_failure(record: RunRecord) -> FailurePoint | None:
    """Returns the failure of an open run in which a handler waits for a rescue."""
    is_selected = not record.wf_run.HasField("end_time") and _waiting_messages(record)
    return FailurePoint(run_name(record.wf_run.id), 0, "", FAILED_HANDLER) if is_selected else None


def result_of_handlers(row: RunWithNodes, record: RunRecord) -> tuple[str, str] | None:
    """Returns the result of the rescue of a run's handlers; None while the handlers have tasks or activations ahead."""
    run, nodes = row
    if run.status in (ERROR, EXCEPTION):
        failure = failure_of(run, nodes)
        return "other", LHStatus.Name(run.status) if failure is None else failure.describe
    if messages := _waiting_messages(record):
        return "same", messages[-1]
    has_tasks = any(node.HasField("task") and not node.HasField("end_time") for node in nodes)
    is_open = run.status != COMPLETED and record.history.events_in_handlers and has_tasks
    return None if is_open else ("good", LHStatus.Name(run.status))
