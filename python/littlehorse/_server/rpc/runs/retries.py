"""Implements ListFailingTasks, and RetryTaskNow and RetryWfRunNow, which end backoffs (04/E-4800, E-4810 to E-4812).

As in a purge, the server stores nothing, and the index only proposes TaskRuns: the machine decides whether each is
still in its backoff. A TaskRun keeps its place in the index, so a pass reaches it once even if it fails again.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Iterable, Iterator

from littlehorse._connection.admin.task_queue_pb2 import (
    FailingTask,
    ListFailingTasksRequest,
    ListFailingTasksResponse,
    RetryNowResponse,
    RetryTaskNowRequest,
    RetryWfRunNowRequest,
)
from littlehorse._definitions.retry_policy import is_in_backoff
from littlehorse._server.data_services import Call
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.internal.command_pb2 import Command, EndBackoff
from littlehorse._server.jobs.run_reads import RunReads
from littlehorse._server.permissions import granting_principal, has_grant, may_deploy_application
from littlehorse._server.rpc.definitions.ownership import owner_of
from littlehorse._server.rpc.limit import require_task
from littlehorse._server.rpc.runs.passes import next_entries, propose_all
from littlehorse._server.search.run_index import TEXT_END, Index, RunIndex, decode, open_index, read
from littlehorse._server.search.store_views import refuse_if_stopped
from littlehorse._server.search.tree_lookup import shards_of_tree
from littlehorse._server.services import Services
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse.model import TASK_PENDING, PutTaskDefRequest, ResumeWfRunRequest, TaskRunId, WfRunId

EXAMINED_PER_CALL = 1_000
"""TaskRuns or child runs that one call examines. It then ends well within the deadline of a client."""


def list_failing(services: Services, call: Call, _request: ListFailingTasksRequest) -> ListFailingTasksResponse:
    """Returns the tasks whose attempts keep failing. It causes no work for the shards."""
    found = services.failing_tasks.of_tenant(services, call.tenant, services.unreadable_shards())
    tasks, retrying = (
        filter(None, (_visible_part(services, call, task) for task in part)) for part in (found.tasks, found.retrying)
    )
    return ListFailingTasksResponse(tasks=tasks, retrying=retrying, is_partial=found.is_partial)


def _visible_part(services: Services, call: Call, task: FailingTask) -> FailingTask | None:
    """Hides the runs of other applications from an on-call engineer, and the error, which may quote their values."""
    own = list(filter(call.may_see, task.workflows))
    if len(own) == len(task.workflows):
        return task
    if not own and owner_of(services, call, "task", task.task) not in call.profile.on_call_applications:
        return None
    reads = RunReads(services, call.tenant)
    part = FailingTask()
    part.CopyFrom(task)
    part.runs[:] = [run for run in task.runs if call.may_see(reads.wf_run(run_id_of(run)).wf_spec_id.name)]
    part.error = "The error is hidden, because it may belong to a run of another application"
    part.ClearField("cause")
    return part


def retry_task(services: Services, call: Call, request: RetryTaskNowRequest) -> RetryNowResponse:
    """Ends the backoff of the next calls of a task, oldest first. NOT_FOUND for an unknown task."""
    _require_right(services, call, request.task)
    require_task(services, call, request.task)
    _require_all_servers(services)
    with open_index(services, call.tenant) as index:
        prefix = index.prefix(Index.TASK_RUN, request.task, str(TASK_PENDING))
        entries, bookmark = next_entries(index, prefix, request.bookmark, services.clock_ms(), EXAMINED_PER_CALL)
    found = ((entry.shard, TaskRunId.FromString(read(entry).id)) for entry in entries)
    return RetryNowResponse(retried=_end_backoffs(services, call, found), bookmark=bookmark)


def retry_run(services: Services, call: Call, request: RetryWfRunNowRequest) -> RetryNowResponse:
    """Ends the backoffs in a run and in the next runs below it. NOT_FOUND for an unknown run."""
    _require_all_servers(services)
    id, response = request.wf_run_id, RetryNowResponse()
    with open_index(services, call.tenant) as index:
        shards = (shard for shard in shards_of_tree(services, call.tenant, id) if shard in index.shards)
        shard = next((shard for shard in shards if index.run_row(shard, id) is not None), None)
        if shard is None:
            raise not_found(f"Couldn't find WfRun {run_name(id)[:200]}.")
        below = list(itertools.islice(_descendants(index, shard, id, request.bookmark), EXAMINED_PER_CALL + 1))
        if len(below) > EXAMINED_PER_CALL:
            response.bookmark = below.pop()[0]
        runs = [] if request.bookmark else [id]
        runs += [child for _, child in below]
        rows = filter(None, (index.run_row(shard, run) for run in runs))
        found = [(shard, task_run.id) for row in rows for task_run in row.task_runs if is_in_backoff(task_run)]
    response.retried = _end_backoffs(services, call, found)
    return response


def _descendants(index: RunIndex, shard: int, id: WfRunId, start: bytes) -> Iterator[tuple[bytes, WfRunId]]:
    """Yields the index keys and the ids of the runs below a run, from the key `start` on."""
    children = index.prefix(Index.CHILD, run_name(id))
    # The parents of all deeper runs have names that continue with an underscore.
    deeper = children.removesuffix(TEXT_END) + b"_"
    if start and not start.startswith((children, deeper)):
        raise invalid("The bookmark does not come from a call for this run.")
    for prefix in (children, deeper):
        end = prefix + b"\xff"
        if start < end:
            for key, value in index.view(shard).scan(max(prefix, start), end):
                yield key, WfRunId.FromString(decode(value).id)


def _require_right(services: Services, call: Call, task: str) -> None:
    """Raises PERMISSION_DENIED unless the caller may pause the task, or control all runs."""
    owner = owner_of(services, call, "task", task)
    if owner and may_deploy_application(services, call, owner):
        return
    if has_grant(services, call, "PutTaskDef", PutTaskDefRequest(name=task)):
        return
    if owner in call.profile.on_call_applications and not has_grant(
        services, call, "ResumeWfRun", ResumeWfRunRequest()
    ):
        raise RpcError(
            Code.PERMISSION_DENIED,
            f"Missing permissions: the on-call role cannot end backoffs. Ask an admin or a deployer of {owner}, or "
            "wait for the next retries",
        )
    granting_principal(services, call, "ResumeWfRun", ResumeWfRunRequest())


def _require_all_servers(services: Services) -> None:
    refuse_if_stopped(services.stopped_shards(), "Nothing was retried")


def _end_backoffs(services: Services, call: Call, task_runs: Iterable[tuple[int, TaskRunId]]) -> int:
    """Takes the shards and ids of TaskRuns, and returns how many of them were in a backoff."""
    by_shard = defaultdict[int, list[bytes]](list)
    for shard, id in task_runs:
        command = Command(tenant=call.tenant, end_backoff=EndBackoff(task_run_id=id))
        by_shard[shard].append(command.SerializeToString())
    return propose_all(services, by_shard)
