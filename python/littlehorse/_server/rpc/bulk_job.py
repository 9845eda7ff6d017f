"""Implements CreateBulkJob, GetBulkJob, SearchBulkJob, DeleteBulkJob (07 section 9). `jobs.bulk_jobs` runs the jobs."""

from __future__ import annotations

import uuid

from google.protobuf.empty_pb2 import Empty

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, deletion, required
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.search.paging import by_name, limit_of, start_of
from littlehorse._server.search.run_index import time_range
from littlehorse._server.search.tree_lookup import count_shards_with_runs
from littlehorse._server.services import Services
from littlehorse.model import (
    BULK_JOB_RUNNING,
    COMPLETED,
    ERROR,
    EXCEPTION,
    HALTED,
    BulkDeleteWfRun,
    BulkJob,
    BulkJobId,
    BulkJobIdList,
    CreateBulkJobRequest,
    DeleteBulkJobRequest,
    GetBulkJobRequest,
    SearchBulkJobRequest,
)
from littlehorse.shard.scan import Position, encode_position


def create(services: Services, call: Call, request: CreateBulkJobRequest) -> BulkJob:
    """Creates a job, or returns the existing one with this id, whatever the request contains (07/B-2)."""
    name = request.id or uuid.uuid4().hex

    def evaluate() -> MetadataChange[BulkJob]:
        before = services.definitions.get(Kind.BULK_JOB, call.tenant, name)
        if before is not None:
            return MetadataChange(BulkJob.FromString(before.value))
        if not request.HasField("bulk_delete_wf_run"):
            raise invalid("The job has no operation: bulk_delete_wf_run must be provided.")
        _check(request.bulk_delete_wf_run)
        job = BulkJob(id=BulkJobId(id=name), bulk_delete_wf_run=request.bulk_delete_wf_run)
        job.created_at.FromMilliseconds(services.clock_ms())
        job.subprocesses.extend(BulkJob.Subprocess(id=shard) for shard in range(count_shards_with_runs(services)))
        job.total_subprocesses = len(job.subprocesses)
        change = MetadataChange(job)
        key = services.definitions.key(Kind.BULK_JOB, call.tenant, name)
        change.put(key, job.SerializeToString(deterministic=True), seen=None)
        return change

    job = services.definitions.change_unread(evaluate)
    services.wake_jobs()
    return job


def _check(filter_: BulkDeleteWfRun) -> None:
    """Checks the filter (07/B-3 to B-5)."""
    if not filter_.wf_spec_name.strip():
        raise invalid("wfSpecName must be provided.")
    if not filter_.HasField("earliest_start") or not filter_.HasField("latest_start"):
        raise invalid("earliestStart and latestStart must be provided.")
    if time_range(filter_.earliest_start, filter_.latest_start).is_empty:
        raise invalid("earliestStart must not be after latestStart.")
    if not filter_.HasField("wf_run_status"):
        raise invalid("wfRunStatus must be provided.")
    if filter_.wf_run_status not in (COMPLETED, HALTED, ERROR, EXCEPTION):
        raise invalid("wfRunStatus must be a terminal status: COMPLETED, HALTED, ERROR or EXCEPTION.")


def get(services: Services, call: Call, request: GetBulkJobRequest) -> BulkJob:
    """Returns the job with its progress, or NOT_FOUND (07/B-9)."""
    return BulkJob.FromString(_existing(services, call, request.id.id).value)


def search(services: Services, call: Call, request: SearchBulkJobRequest) -> BulkJobIdList:
    """Returns the ids of all jobs by id, or of those with a status by the time of their creation (07/B-10)."""
    if not request.HasField("status"):
        page, bookmark = by_name(request, services, Kind.BULK_JOB, call.tenant)
        return BulkJobIdList(results=[BulkJobId(id=stored.name) for stored in page], bookmark=bookmark)
    limit, start = limit_of(request), start_of(request)
    found = services.definitions.all(Kind.BULK_JOB, call.tenant)
    jobs = [job for stored in found if (job := BulkJob.FromString(stored.value)).status == request.status]
    positions = sorted(Position(job.created_at.ToMilliseconds(), job.id.id.encode()) for job in jobs)
    positions = [position for position in positions if start is None or position >= start]
    bookmark = encode_position(positions[limit]) if len(positions) > limit else None
    return BulkJobIdList(results=[BulkJobId(id=at.id.decode()) for at in positions[:limit]], bookmark=bookmark)


def delete(services: Services, call: Call, request: DeleteBulkJobRequest) -> Empty:
    """Deletes a completed job; NOT_FOUND if there is none, FAILED_PRECONDITION while it runs (07/B-11)."""

    def evaluate() -> MetadataChange[Empty]:
        stored = _existing(services, call, request.id.id)
        if BulkJob.FromString(stored.value).status == BULK_JOB_RUNNING:
            raise RpcError(Code.FAILED_PRECONDITION, f"BulkJob {request.id.id!r} is still running.")
        return deletion(stored)

    return services.definitions.change_unread(evaluate)


def _existing(services: Services, call: Call, id: str) -> StoredDefinition:
    stored = services.definitions.get(Kind.BULK_JOB, call.tenant, id)
    return required(stored, not_found(f"Couldn't find specified BulkJob {id!r}."))
