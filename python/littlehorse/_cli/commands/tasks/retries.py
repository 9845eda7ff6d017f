"""`lh tasks retry-now` and `lh runs retry-now`: end the backoff of a task's calls, or of a run's tasks."""

from __future__ import annotations

import argparse

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.input.values import parse_wf_run_id
from littlehorse._connection.admin.task_queue_pb2 import RetryNowResponse
from littlehorse._operations.queues import retry_run_now, retry_task_now


def add_task_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh tasks retry-now`."""
    parser.add_argument("task", metavar="TASK", help="name of the task")


def add_run_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs retry-now`."""
    parser.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")


def retry_task(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls RetryTaskNow until it has examined all calls."""
    return _result(retry_task_now(connection.call_admin, arguments.task), f"of {arguments.task}")


def retry_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls RetryWfRunNow until it has examined all child runs."""
    return _result(retry_run_now(connection.call_admin, parse_wf_run_id(arguments.wf_run)), f"in {arguments.wf_run}")


def _result(retried: int, place: str) -> CommandResult:
    note = f"Queued the next attempt of {retried:,} {'call' if retried == 1 else 'calls'} {place}."
    if not retried:
        note = f"No call {place} is in a backoff. For a run that has failed, use: lh runs rescue"
    return CommandResult(RetryNowResponse(retried=retried), [], note)
