"""Implements PurgeTask, which cancels the waiting jobs of a task (04/E-3202).

A job here is a call of a task outside any workflow, which a generated workflow `task-NAME` executes as a run.

The index only proposes jobs: the machine decides whether a worker has taken a job in the meantime.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from littlehorse._connection.admin.task_queue_pb2 import PurgeTaskRequest, PurgeTaskResponse
from littlehorse._definitions.spec_schemas import task_of_jobs
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind
from littlehorse._server.internal.command_pb2 import CancelWfRun, ConditionalCommand
from littlehorse._server.jobs.bulk_jobs import conditional_command
from littlehorse._server.rpc.limit import require_task
from littlehorse._server.rpc.runs.passes import next_entries, propose_all
from littlehorse._server.search.run_index import Index, decode, open_index
from littlehorse._server.search.store_views import refuse_if_stopped
from littlehorse._server.services import Services
from littlehorse.model import RUNNING, WfRunId, WfSpec
from littlehorse.shard.scan import FoundEntry

JOBS_PER_CALL = 2_000
"""Jobs that one call examines. It then ends well within the deadline of a client."""


def purge_task(services: Services, call: Call, request: PurgeTaskRequest) -> PurgeTaskResponse:
    """Cancels the next waiting jobs, oldest first. NOT_FOUND for an unknown task."""
    require_task(services, call, request.task)
    refuse_if_stopped(services.stopped_shards(), "The queue was not purged")
    workflow = f"task-{request.task}"
    stored = services.definitions.latest(Kind.WF_SPEC, call.tenant, workflow)
    if stored is None or task_of_jobs(WfSpec.FromString(stored.value)) is None:
        return PurgeTaskResponse()
    with open_index(services, call.tenant) as index:
        prefix = index.prefix(Index.WF_RUN, workflow, str(RUNNING))
        jobs, bookmark = next_entries(index, prefix, request.bookmark, services.clock_ms(), JOBS_PER_CALL)
    return PurgeTaskResponse(cancelled=_cancel_waiting(services, call, jobs, request.delayed), bookmark=bookmark)


def _cancel_waiting(services: Services, call: Call, jobs: Sequence[FoundEntry], includes_delayed: bool) -> int:
    """Returns the number of the jobs that were cancelled."""
    condition = ConditionalCommand.WAITING_OR_ABSENT if includes_delayed else ConditionalCommand.WAITING
    by_shard = defaultdict[int, list[bytes]](list)
    for job in jobs:
        id = WfRunId.FromString(decode(job.value).id)
        cancellation = CancelWfRun(wf_run_id=id, reason="its queue was purged")
        command = conditional_command(call.tenant, id, RUNNING, cancel_wf_run=cancellation)
        command.conditional_command.task = condition
        by_shard[job.shard].append(command.SerializeToString())
    return propose_all(services, by_shard)
