"""`lh tasks pause`, `resume` and `purge`: control the queue of a task.

A job is here a task that was started on its own, as by `lh tasks start`. A purge cancels the waiting jobs of a task.
"""

from __future__ import annotations

import argparse

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._cli.input import questions
from littlehorse._connection.admin.task_queue_pb2 import PurgeTaskResponse
from littlehorse._operations import queues


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh tasks pause` and `lh tasks resume`."""
    parser.add_argument("task", metavar="TASK", help="name of the task")


def add_purge_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh tasks purge`."""
    add_arguments(parser)
    parser.add_argument("--delayed", action="store_true", help="also cancel the jobs whose delay has not ended")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def pause(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PauseTask."""
    reply = queues.pause(connection.call_admin, arguments.task)
    note = f"Paused {arguments.task}. Running attempts finish, and the rest waits for: lh tasks resume {arguments.task}"
    return CommandResult(reply, [], note)


def resume(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ResumeTask."""
    reply = queues.resume(connection.call_admin, arguments.task)
    return CommandResult(reply, [], f"Resumed {arguments.task}.")


def purge(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PurgeTask until it has examined all jobs."""
    if not arguments.yes:
        if not questions.can_ask():
            raise CliError("A purge cannot be undone: confirm it with --yes.", exit_code=2)
        if not questions.agrees(f"Cancel all waiting jobs of {arguments.task}?"):
            raise CliError("No job was cancelled.")
    cancelled = queues.purge(connection.call_admin, arguments.task, arguments.delayed)
    note = f"Cancelled {cancelled:,} waiting {'job' if cancelled == 1 else 'jobs'} of {arguments.task}."
    return CommandResult(PurgeTaskResponse(cancelled=cancelled), [], note)
