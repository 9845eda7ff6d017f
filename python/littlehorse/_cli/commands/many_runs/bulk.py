"""`lh bulk-jobs`: bulk jobs of the contract, which delete many ended WfRuns."""

from __future__ import annotations

import argparse
import time

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.many_runs.repair import ENDED
from littlehorse._cli.display.order import newest_first
from littlehorse._cli.display.output import CommandResult, FieldList, Table
from littlehorse._cli.lookup import find
from littlehorse._connection.reads import all_results
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.display.statuses import run_status, status_word, status_words
from littlehorse._values.readers.durations import second_text
from littlehorse._values.readers.timestamps import earliest, latest, time_text
from littlehorse.model import (
    BULK_JOB_COMPLETED,
    BULK_JOB_RUNNING,
    BulkDeleteWfRun,
    BulkJob,
    BulkJobId,
    BulkJobIdList,
    BulkJobStatus,
    CreateBulkJobRequest,
    DeleteBulkJobRequest,
    GetBulkJobRequest,
    GetLatestWfSpecRequest,
    LHStatus,
    SearchBulkJobRequest,
)

POLL_SECONDS = 0.2


def add_delete_arguments(delete_parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh bulk-jobs delete`."""
    delete_parser.add_argument("wf_spec", metavar="WORKFLOW", help="name of the workflow")
    delete_parser.add_argument(
        "--status", choices=ENDED, type=run_status, required=True, metavar="STATUS", help=status_words(ENDED)
    )
    delete_parser.add_argument(
        "--latest",
        type=latest,
        required=True,
        metavar="TIME",
        help="latest start: a date (the whole day counts), a time, or an age",
    )
    delete_parser.add_argument("--earliest", type=earliest, metavar="TIME", help="earliest start (default: no limit)")
    delete_parser.add_argument(
        "--id", help="id of the job; repeating the command with the same id does not start a second job"
    )
    delete_parser.add_argument("--wait", action="store_true", help="wait until the job is done")


def add_job_argument(parser: argparse.ArgumentParser) -> None:
    """Declares the argument of the commands about one job."""
    parser.add_argument("id", metavar="JOB", help="id of the job, as `lh bulk-jobs list` shows it")


def delete(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls CreateBulkJob."""
    deletion = BulkDeleteWfRun(
        wf_spec_name=arguments.wf_spec,
        wf_run_status=arguments.status,
        earliest_start=arguments.earliest or Timestamp(),
        latest_start=arguments.latest,
    )
    job: BulkJob = connection.call(
        RPC.CreateBulkJob, CreateBulkJobRequest(id=arguments.id, bulk_delete_wf_run=deletion)
    )
    while arguments.wait and job.status == BULK_JOB_RUNNING:
        time.sleep(POLL_SECONDS)
        job = connection.call(RPC.GetBulkJob, GetBulkJobRequest(id=job.id))
    result = _result(job)
    # The WfRuns of a deleted WfSpec remain, so this is no error. But the name may be misspelt.
    latest_version = GetLatestWfSpecRequest(name=arguments.wf_spec)
    if arguments.output != "json" and find(connection, RPC.GetLatestWfSpec, latest_version) is None:
        result.note = f"There is no workflow {arguments.wf_spec} now. {result.note}".strip()
    return result


def show(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetBulkJob."""
    return _result(connection.call(RPC.GetBulkJob, GetBulkJobRequest(id=BulkJobId(id=arguments.id))))


def list_all(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchBulkJob, and GetBulkJob for each job."""
    found = BulkJobIdList(results=all_results(connection.call, RPC.SearchBulkJob, SearchBulkJobRequest()))
    table = Table(["JOB", "STATUS", "WF SPEC", "DELETES", "CREATED"])
    fetched: list[BulkJob] = [connection.call(RPC.GetBulkJob, GetBulkJobRequest(id=id)) for id in found.results]
    jobs = newest_first(fetched, lambda job: job.created_at.ToNanoseconds())
    for job in jobs:
        deletion = job.bulk_delete_wf_run
        status = status_word(LHStatus.Name(deletion.wf_run_status))
        table.rows.append([job.id.id, _status(job), deletion.wf_spec_name, status, second_text(job.created_at)])
    return CommandResult(BulkJobIdList(results=[job.id for job in jobs]) if jobs else found, [table], details=jobs)


def forget(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls DeleteBulkJob."""
    reply = connection.call(RPC.DeleteBulkJob, DeleteBulkJobRequest(id=BulkJobId(id=arguments.id)))
    return CommandResult(reply, [], f"Removed job {arguments.id} from the list. The runs that it deleted stay deleted.")


def _result(job: BulkJob) -> CommandResult:
    deletion = job.bulk_delete_wf_run
    parts = sum(part.status == BULK_JOB_COMPLETED for part in job.subprocesses)
    runs = f"{status_word(LHStatus.Name(deletion.wf_run_status))} runs"
    facts = [
        ("Job", job.id.id),
        ("Status", _status(job)),
        ("Deletes", f"{runs} of {deletion.wf_spec_name}"),
        ("Started", f"{time_text(deletion.earliest_start)} to {time_text(deletion.latest_start)}"),
        ("Created", time_text(job.created_at)),
        ("Shards", f"{parts} of {job.total_subprocesses} done"),
    ]
    is_done = job.status == BULK_JOB_COMPLETED
    note = "" if is_done else f"The job continues in the background. To see its progress: lh bulk-jobs show {job.id.id}"
    return CommandResult(job, [FieldList(facts)], note)


def _status(job: BulkJob) -> str:
    return BulkJobStatus.Name(job.status).removeprefix("BULK_JOB_")
