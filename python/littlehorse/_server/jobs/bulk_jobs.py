"""Runs bulk jobs (07/B-6 to B-8).

A job is stored as metadata with its progress in each run shard, from which it continues after a restart. It deletes a
few runs at a time and pauses in between, so that it does not delay other calls.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Iterator
from functools import partial
from typing import Any, NamedTuple

from littlehorse._server.definitions import Kind, StoredDefinition
from littlehorse._server.internal.command_pb2 import Command, ConditionalCommand
from littlehorse._server.job_thread import JobRetries
from littlehorse._server.search.legal_holds import held_roots
from littlehorse._server.search.run_index import Index, RunIndex, decode, time_range
from littlehorse._server.search.store_views import SEARCH_SECONDS
from littlehorse._server.search.tree_lookup import count_shards_with_runs, receiving_shards
from littlehorse._server.services import Services
from littlehorse.model import (
    BULK_JOB_COMPLETED,
    BULK_JOB_RUNNING,
    BulkDeleteWfRun,
    BulkJob,
    DeleteWfRunRequest,
    LHStatus,
    WfRunId,
)

# Runs that are deleted at once: this takes some milliseconds of a shard's time.
RUNS_PER_STEP = 100
STEP_TIMEOUT_MS = 60_000
# Each pause is as long as the step before it, but at least this long.
PAUSE_SECONDS_MIN = 0.01
# Pause when every job has failed and waits for its next attempt, or waits for a move of runs or a stopped shard.
PAUSE_SECONDS_AFTER_FAILURE = 1.0


class _RunningJob(NamedTuple):
    """A bulk job that has not finished, with its record."""

    tenant: str
    stored: StoredDefinition
    job: BulkJob


class BulkJobRunner:
    """Runs the bulk jobs of all tenants; `step` is for a `JobThread`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._retries = JobRetries()

    def step(self) -> float | None:
        """Runs one step of the oldest job that is not waiting. Returns the seconds to pause, None if there is no
        job."""
        running = sorted(self._running(), key=lambda found: found[2].created_at.ToNanoseconds())
        if not running:
            return None
        started_at = time.monotonic()
        for found in running:
            if not self._parts_with_work(found[2]):
                continue
            if self._retries.run(f"bulk job {found[1].name} of tenant {found[0]}", partial(self._run_step, *found)):
                return max(time.monotonic() - started_at, PAUSE_SECONDS_MIN)
        return PAUSE_SECONDS_AFTER_FAILURE

    def _parts_with_work(self, job: BulkJob) -> list[BulkJob.Subprocess]:
        """Returns the parts of a job that can continue now. A job has one part per shard; missing parts are added.

        A shard that is receiving runs from another shard must wait, since it is searched only once. The part of a
        stopped shard stays unfinished, and so does the job.
        """
        known = {part.id for part in job.subprocesses}
        new = [shard for shard in range(count_shards_with_runs(self._services)) if shard not in known]
        job.subprocesses.extend(BulkJob.Subprocess(id=shard) for shard in new)
        job.total_subprocesses = len(job.subprocesses)
        later = {*receiving_shards(self._services), *self._services.stopped_shards()}
        return [part for part in job.subprocesses if part.status == BULK_JOB_RUNNING and part.id not in later]

    def _run_step(self, tenant: str, stored: StoredDefinition, job: BulkJob) -> None:
        for part in self._parts_with_work(job):
            self._delete_next_runs(tenant, job.bulk_delete_wf_run, part)
        if all(part.status == BULK_JOB_COMPLETED for part in job.subprocesses):
            job.status = BULK_JOB_COMPLETED
        # The write is skipped if another server has continued the job meanwhile.
        self._services.definitions.replace_unread(stored, job.SerializeToString(deterministic=True))

    def _running(self) -> Iterator[_RunningJob]:
        for tenant, stored in self._services.definitions.in_all_tenants(Kind.BULK_JOB):
            job = BulkJob.FromString(stored.value)
            if job.status == BULK_JOB_RUNNING:
                yield _RunningJob(tenant, stored, job)

    def _delete_next_runs(self, tenant: str, filter_: BulkDeleteWfRun, part: BulkJob.Subprocess) -> None:
        """Deletes the next runs of a shard. Large runs need several steps; the shard is done when no run is left.

        Runs under a legal hold are skipped (07/E-8171).
        """
        services = self._services
        since = part.last_seen_key if part.HasField("last_seen_key") else filter_.earliest_start
        services.engine.flush(part.id)
        with services.stores[part.id].view(time.monotonic() + SEARCH_SECONDS) as view:
            index = RunIndex(services, tenant, {part.id: view})
            prefix = index.prefix(Index.WF_RUN, filter_.wf_spec_name, str(filter_.wf_run_status))
            entries = index.entries([prefix], time_range(since, filter_.latest_start))
            held = held_roots(index)
            unheld = (found for found in entries if found.position.id.decode().partition("_")[0] not in held)
            selected = list(itertools.islice(unheld, RUNS_PER_STEP))
        if not selected:
            part.status = BULK_JOB_COMPLETED
            return
        ids = [WfRunId.FromString(decode(found.value).id) for found in selected]
        status = filter_.wf_run_status
        commands = [conditional_command(tenant, id, status, delete_wf_run=DeleteWfRunRequest(id=id)) for id in ids]
        # Commands for runs whose status has changed since they were selected are rejected.
        services.engine.propose(part.id, [it.SerializeToString() for it in commands], STEP_TIMEOUT_MS)
        part.last_seen_key.FromMilliseconds(selected[-1].position.time_ms)


def conditional_command(tenant: str, id: WfRunId, status: LHStatus, **fields: Any) -> Command:
    """Returns the command with these fields, which applies only if the run still has this status."""
    condition = ConditionalCommand(wf_run_id=id, status=status, command=Command(tenant=tenant, **fields))
    return Command(tenant=tenant, conditional_command=condition)
