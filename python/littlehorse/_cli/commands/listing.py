"""The verb `list`: lists all parts of one kind that a run has. Fetches all pages."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.runs.reverse_search import newest_page
from littlehorse._cli.display import show, show_user_task
from littlehorse._cli.display.order import newest_first
from littlehorse._cli.display.output import CommandResult, Table
from littlehorse._cli.input.values import parse_wf_run_id
from littlehorse._cli.parser import whole_number
from littlehorse._connection.admin.client import request_class
from littlehorse._connection.inbox_calls import with_inbox
from littlehorse._connection.reads import all_results, find
from littlehorse._connection.rpc import AnyRpc, Page, Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.program import Program
from littlehorse._runs.story.run_data import fetch_program
from littlehorse.model import (
    ASSIGNED,
    UNASSIGNED,
    ExternalEventList,
    NodeRunList,
    SearchUserTaskRunRequest,
    TaskRunList,
    UserTaskRun,
    UserTaskRunList,
    VariableList,
    WorkflowEventList,
)

OPEN_USER_TASKS_MAX = 100
"""Number of the user tasks of all runs that are listed. Each costs a call."""


def add_run_argument(parser: argparse.ArgumentParser) -> None:
    """Declares the run whose parts are listed."""
    parser.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")


def add_step_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh steps list`."""
    add_run_argument(parser)
    parser.add_argument("--thread", type=whole_number, help="only this thread")


def add_user_task_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the argument of `lh user-tasks list`."""
    parser.add_argument("wf_run", nargs="?", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")


def node_runs(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ListNodeRuns."""
    found = _all_of_run(connection, RPC.ListNodeRuns, arguments.wf_run, thread_run_number=arguments.thread)
    found = newest_first(found, lambda node: node.arrival_time.ToNanoseconds())
    return CommandResult(NodeRunList(results=found), [show.node_runs(found, _program(connection, found))])


def variables(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ListVariables."""
    found = _all_of_run(connection, RPC.ListVariables, arguments.wf_run)
    return CommandResult(VariableList(results=found), [show.variables(found, _program(connection, found))])


def _program(connection: Connection, parts: Sequence[Any]) -> Program | None:
    """Fetches the source of the latest version that one of these parts of a run has."""
    versions = (part.wf_spec_id for part in parts)
    latest = max(versions, key=lambda id: (id.major_version, id.revision), default=None)
    return None if latest is None else fetch_program(connection.call, latest)


def _parts(rpc: AnyRpc, reply: Any, table: Callable[[Any], Table], time: str) -> Callable[..., CommandResult]:
    """Returns the command that lists one kind of parts of a WfRun; `time` is their field with a time."""

    def parts(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
        found = _all_of_run(connection, rpc, arguments.wf_run)
        found = newest_first(found, lambda part: getattr(part, time).ToNanoseconds())
        return CommandResult(reply(results=found), [table(found)])

    return parts


task_runs = _parts(RPC.ListTaskRuns, TaskRunList, show.task_runs, "scheduled_at")
_user_tasks_of_run = _parts(RPC.ListUserTaskRuns, UserTaskRunList, show_user_task.user_task_runs, "scheduled_time")
external_events = _parts(RPC.ListExternalEvents, ExternalEventList, show.external_events, "created_at")
workflow_events = _parts(RPC.ListWorkflowEvents, WorkflowEventList, show.workflow_events, "created_at")


def user_task_runs(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ListUserTaskRuns. Without a run, lists the newest open user tasks of all runs."""
    if arguments.wf_run is not None:
        return _user_tasks_of_run(connection, arguments)
    call = with_inbox(connection.call)
    found: list[UserTaskRun] = []
    has_more = False
    for status in (UNASSIGNED, ASSIGNED):
        request = SearchUserTaskRunRequest(status=status, limit=OPEN_USER_TASKS_MAX)
        page = newest_page(partial(call, RPC.SearchUserTaskRun), request)
        has_more |= page.HasField("bookmark")
        found += filter(None, (find(call, RPC.GetUserTaskRun, id) for id in page.results))
    found.sort(key=lambda task: task.scheduled_time.ToNanoseconds(), reverse=True)
    is_cut = has_more or len(found) > OPEN_USER_TASKS_MAX
    del found[OPEN_USER_TASKS_MAX:]
    more = "There are older ones. To see them: lh user-tasks search --status unassigned, or assigned" if is_cut else ""
    table = show_user_task.user_task_runs(found, with_runs=True)
    return CommandResult(UserTaskRunList(results=found), [table], next_page=more)


def _all_of_run[Item](connection: Connection, rpc: Rpc[Any, Page[Item]], run: str, **filters: Any) -> list[Item]:
    """Fetches all pages. If they are empty, calls GetWfRun, because only it returns NOT_FOUND for a missing run."""
    request = request_class(rpc)(wf_run_id=parse_wf_run_id(run), **filters)
    found = all_results(connection.call, rpc, request)
    if not found:
        connection.call(RPC.GetWfRun, request.wf_run_id)
    return found
