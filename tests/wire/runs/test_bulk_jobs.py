"""Bulk jobs: what they delete, what they leave, and that they continue after a crash (07 section 9)."""

from typing import Any

import grpc
import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.model import (
    BULK_JOB_COMPLETED,
    BULK_JOB_RUNNING,
    COMPLETED,
    EXCEPTION,
    RUNNING,
    BulkDeleteWfRun,
    BulkJob,
    BulkJobId,
    CreateBulkJobRequest,
    DeleteBulkJobRequest,
    GetBulkJobRequest,
    SearchBulkJobRequest,
    SearchWfRunRequest,
    WfRun,
)
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually


def sleeps_if_asked(thread: WorkflowThread) -> None:
    """Completes at once, or in an hour."""
    long = thread.declare_bool("long").with_default(False)
    thread.do_if(long.is_equal_to(True), lambda then: then.sleep(3600))


def create(client: Client, id: str | None = None, **wanted: Any) -> BulkJob:
    """Calls CreateBulkJob, for all COMPLETED runs unless `wanted` sets another filter."""
    wanted = {
        "earliest_start": Timestamp(seconds=1),
        "latest_start": Timestamp(seconds=32503680000),
        "wf_run_status": COMPLETED,
    } | wanted
    return client.stub.CreateBulkJob(CreateBulkJobRequest(id=id, bulk_delete_wf_run=BulkDeleteWfRun(**wanted)))


def done(client: Client, job: BulkJob) -> BulkJob:
    """Waits until a job has finished."""

    def ended() -> BulkJob | None:
        now = client.stub.GetBulkJob(GetBulkJobRequest(id=job.id))
        return now if now.status == BULK_JOB_COMPLETED else None

    return eventually(ended, f"the bulk job {job.id.id} is done")


def left(client: Client, wf_spec: str) -> set[str]:
    """Returns the ids of all runs of a WfSpec."""
    return {id.id for id in client.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=wf_spec, limit=1000)).results}


def code_of(call: Any, request: Any) -> grpc.StatusCode:
    """Returns the status of a call that fails."""
    with pytest.raises(grpc.RpcError) as refused:
        call(request)
    return refused.value.code()


def test_a_job_deletes_what_it_names_and_nothing_else(client: Client) -> None:
    """07/B-1, B-6, B-7, B-9: by name, status and start time, both ends included."""
    wf_spec, other = client.deploy("some", sleeps_if_asked), client.deploy("other", sleeps_if_asked)
    runs: list[WfRun] = []
    for _ in range(5):
        # Each run starts in a different millisecond.
        runs.append(client.run(wf_spec))
        moment = runs[-1].start_time.ToMilliseconds()
        eventually(lambda moment=moment: client.start(other).start_time.ToMilliseconds() > moment, "time passes")  # type: ignore[misc]
    running = client.start(wf_spec, long=True)
    others = left(client, other)
    job = create(client, wf_spec_name=wf_spec, earliest_start=runs[1].start_time, latest_start=runs[3].start_time)
    assert (len(job.id.id), job.status, job.total_subprocesses) == (32, BULK_JOB_RUNNING, len(job.subprocesses))
    ended = done(client, job)
    assert left(client, wf_spec) == {run.id.id for run in (runs[0], runs[4], running)}
    assert left(client, other) == others
    assert (ended.created_at, ended.bulk_delete_wf_run) == (job.created_at, job.bulk_delete_wf_run)
    assert [part.id for part in ended.subprocesses] == list(range(job.total_subprocesses))
    assert {part.status for part in ended.subprocesses} == {BULK_JOB_COMPLETED}
    assert any(part.HasField("last_seen_key") for part in ended.subprocesses)


def test_an_id_names_one_job(client: Client) -> None:
    """07/B-2, B-9 to B-11: a second request with an id is ignored; the id of a deleted job can be used again."""
    id = client.name("job")
    first = create(client, id, wf_spec_name="nothing")
    again = client.stub.CreateBulkJob(CreateBulkJobRequest(id=id))
    assert (again.id, again.created_at) == (first.id, first.created_at)
    done(client, first)
    found = client.stub.SearchBulkJob(SearchBulkJobRequest(limit=1000)).results
    assert [job.id for job in found] == sorted(job.id for job in found)
    completed = client.stub.SearchBulkJob(SearchBulkJobRequest(limit=1000, status=BULK_JOB_COMPLETED)).results
    running = client.stub.SearchBulkJob(SearchBulkJobRequest(limit=1000, status=BULK_JOB_RUNNING)).results
    assert [first.id in jobs for jobs in (found, completed, running)] == [True, True, False]
    client.stub.DeleteBulkJob(DeleteBulkJobRequest(id=first.id))
    assert code_of(client.stub.GetBulkJob, GetBulkJobRequest(id=first.id)) == grpc.StatusCode.NOT_FOUND
    assert code_of(client.stub.DeleteBulkJob, DeleteBulkJobRequest(id=first.id)) == grpc.StatusCode.NOT_FOUND
    assert done(client, create(client, id, wf_spec_name="nothing")).created_at != first.created_at


@pytest.mark.parametrize(
    ("wanted", "text"),
    [
        ({"wf_spec_name": " "}, "wfSpecName"),
        ({"earliest_start": Timestamp(seconds=3), "latest_start": Timestamp(seconds=2)}, "after"),
        ({"wf_run_status": RUNNING}, "must be a terminal status"),
        ({"wf_run_status": None}, "wfRunStatus must be provided"),
        ({"earliest_start": None}, "earliestStart"),
        ({"latest_start": None}, "latestStart"),
    ],
)
def test_bad_jobs_are_refused(client: Client, wanted: dict[str, Any], text: str) -> None:
    """07/B-3 to B-5."""
    with pytest.raises(grpc.RpcError) as refused:
        create(client, **({"wf_spec_name": "any"} | wanted))
    assert refused.value.code() == grpc.StatusCode.INVALID_ARGUMENT
    assert text in refused.value.details()


def test_a_job_without_operation_is_refused(client: Client) -> None:
    """07/B-4."""
    assert code_of(client.stub.CreateBulkJob, CreateBulkJobRequest()) == grpc.StatusCode.INVALID_ARGUMENT


@pytest.mark.slow
@pytest.mark.once
def test_a_job_continues_after_a_crash(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """07/B-8, B-11: killed while it runs; a running job cannot be deleted."""
    with Client(fresh_server.start(), loop_thread, "crash") as client:
        wf_spec = client.deploy("many", lambda thread: None)

        def running_job() -> BulkJob | None:
            """On a busy machine a job may end before the next call, and can then be deleted."""
            for _ in range(700):
                client.start(wf_spec)
            job = create(client, wf_spec_name=wf_spec)
            try:
                client.stub.DeleteBulkJob(DeleteBulkJobRequest(id=job.id))
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.FAILED_PRECONDITION:
                    raise
                return job
            assert left(client, wf_spec) == set(), "a job was deleted before it had ended"
            return None

        job = eventually(running_job, "a job runs")
        eventually(lambda: len(left(client, wf_spec)) < 700, "it has begun")
        fresh_server.kill()
        fresh_server.start()
        eventually(client.is_reached, "the server is back")
        done(client, job)
        assert left(client, wf_spec) == set()


def test_a_run_that_has_moved_on_stays(client: Client) -> None:
    """07/B-6: only runs that still have the status are deleted."""

    def fails(thread: WorkflowThread) -> None:
        thread.fail("on-purpose", "of the test")

    wf_spec = client.deploy("fails", fails)
    client.run(wf_spec, EXCEPTION)
    done(client, create(client, wf_spec_name=wf_spec))
    assert len(left(client, wf_spec)) == 1
    done(client, create(client, wf_spec_name=wf_spec, wf_run_status=EXCEPTION))
    assert left(client, wf_spec) == set()
    assert code_of(client.stub.GetBulkJob, GetBulkJobRequest(id=BulkJobId(id="nobody"))) == grpc.StatusCode.NOT_FOUND
