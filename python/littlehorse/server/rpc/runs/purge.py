"""Implements PurgeTask, which cancels the waiting jobs of a task (04/E-3202).

The server stores nothing about a purge. Its bookmark has the time at which it began and the next job, so any server
can continue it. The index only proposes jobs: the machine decides whether a worker has taken a job in the meantime.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Sequence

from littlehorse.connection.admin.task_queue_pb2 import PurgeTaskRequest, PurgeTaskResponse
from littlehorse.definitions.spec_schemas import task_of_jobs
from littlehorse.model import RUNNING, WfRunId, WfSpec
from littlehorse.server.data_services import Call
from littlehorse.server.definitions import Kind
from littlehorse.server.errors import invalid
from littlehorse.server.internal.command_pb2 import CancelWfRun, ConditionalCommand
from littlehorse.server.jobs.bulk_jobs import RUNS_PER_STEP, STEP_TIMEOUT_MS, conditional_command
from littlehorse.server.rpc.definitions.store_definition import require_upgraded_members
from littlehorse.server.rpc.limit import require_task
from littlehorse.server.search.paging import bad_page_is_invalid
from littlehorse.server.search.run_index import Index, decode, open_index
from littlehorse.server.search.store_views import refuse_if_stopped
from littlehorse.server.services import Services
from littlehorse.shard.scan import TIME, FoundEntry, Position, TimeRange, decode_position, encode_position

JOBS_PER_CALL = 2_000
"""Jobs that one call examines. It then ends well within the deadline of a client."""
_PURGES_SINCE = 19
"""First machine version that checks `ConditionalCommand.task`. An earlier one would cancel running jobs too."""


def purge_task(services: Services, call: Call, request: PurgeTaskRequest) -> PurgeTaskResponse:
    """Cancels the next waiting jobs, oldest first. NOT_FOUND for an unknown task."""
    require_task(services, call, request.task)
    require_upgraded_members(services, _PURGES_SINCE, "A queue cannot be purged")
    refuse_if_stopped(services.stopped_shards(), "The queue was not purged")
    began_ms, start = _progress(request.bookmark, services.clock_ms())
    workflow = f"task-{request.task}"
    stored = services.definitions.latest(Kind.WF_SPEC, call.tenant, workflow)
    if stored is None or task_of_jobs(WfSpec.FromString(stored.value)) is None:
        return PurgeTaskResponse()
    with open_index(services, call.tenant) as index:
        prefixes = [index.prefix(Index.WF_RUN, workflow, str(RUNNING))]
        entries = index.entries(prefixes, TimeRange(latest_ms=began_ms), start)
        jobs = list(itertools.islice(entries, JOBS_PER_CALL + 1))
    response = PurgeTaskResponse()
    if len(jobs) > JOBS_PER_CALL:
        response.bookmark = TIME.pack(began_ms) + encode_position(jobs.pop().position)
    response.cancelled = _cancel_waiting(services, call, jobs, request.delayed)
    return response


def _progress(bookmark: bytes, now_ms: int) -> tuple[int, Position | None]:
    """Returns the time at which the purge began, and its next job."""
    if not bookmark:
        return now_ms, None
    if len(bookmark) <= TIME.size:
        raise invalid("The bookmark does not come from a purge.")
    with bad_page_is_invalid():
        return min(TIME.unpack_from(bookmark)[0], now_ms), decode_position(bookmark[TIME.size :])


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
    cancelled = 0
    for shard, commands in by_shard.items():
        for first in range(0, len(commands), RUNS_PER_STEP):
            rejections = services.engine.propose(shard, commands[first : first + RUNS_PER_STEP], STEP_TIMEOUT_MS)
            cancelled += rejections.count(None)
    return cancelled
