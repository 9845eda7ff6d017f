"""The verb `search`: finds objects by their properties, one page at a time."""

from __future__ import annotations

import argparse
import base64
import binascii
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import grpc

from littlehorse._cli import search_kinds
from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.runs.filters import add_filters, add_span, search_request
from littlehorse._cli.commands.runs.reverse_search import newest_page
from littlehorse._cli.display.output import CommandResult, Table
from littlehorse._cli.display.show import error_text, result_text, wf_spec_id
from littlehorse._cli.errors import CliError, explain
from littlehorse._cli.input.values import parse_value
from littlehorse._cli.lookup import get_wf_spec
from littlehorse._cli.owners import add_application_filter, owners_with
from littlehorse._cli.parser import whole_number
from littlehorse._connection.inbox_calls import with_inbox
from littlehorse._connection.reads import PERMISSION_DENIED, find
from littlehorse._connection.roles import named_versions
from littlehorse._connection.rpc import AnyRpc, Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.display.statuses import task_status
from littlehorse._runs.fallback.names import queue_title
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.durations import between, second_text
from littlehorse.model import (
    LHStatus,
    SearchTaskRunRequest,
    SearchUserTaskRunRequest,
    SearchVariableRequest,
    SearchWfRunRequest,
    SearchWfSpecRequest,
    TaskDefId,
    TaskRun,
    TaskStatus,
    ThreadVarDef,
    TypeDefinition,
    UserTaskRun,
    UserTaskRunStatus,
    WfRun,
    WfSpec,
    WfSpecIdList,
)

# Number of objects of a page that are fetched in parallel.
CALLS_AT_ONCE = 16


def add_wf_run_arguments(runs: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs search`."""
    _add_page(runs)
    add_span(runs)
    add_filters(runs)


def add_task_run_arguments(tasks: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh tasks search`."""
    _add_page(tasks)
    add_span(tasks)
    tasks.add_argument("task_def", metavar="TASK", help="name of the task")
    tasks.add_argument(
        "--status",
        choices=TaskStatus.keys(),
        type=task_status,
        metavar="STATUS",
        help="e.g. failed, running, done, timed-out or in-the-queue",
    )


def add_user_task_run_arguments(user_tasks: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh user-tasks search`."""
    _add_page(user_tasks)
    add_span(user_tasks)
    user_tasks.add_argument(
        "--status",
        choices=UserTaskRunStatus.keys(),
        type=str.upper,
        metavar="STATUS",
        help="unassigned, assigned, done or cancelled",
    )
    user_tasks.add_argument("--user", help="id of the user to whom they are assigned")
    user_tasks.add_argument("--group", help="id of the group to which they are assigned")
    user_tasks.add_argument("--form", "--def", dest="user_task_def", metavar="FORM", help="name of the form")


def add_variable_arguments(variables: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh variables search`."""
    _add_page(variables)
    variables.add_argument("wf_spec", metavar="WORKFLOW", help="name of the workflow that declares the variable")
    variables.add_argument("name", metavar="NAME", help="name of the variable, or NAME_$.path for a field of its JSON")
    variables.add_argument("value", metavar="VALUE", help="the value")
    variables.add_argument("--type", choices=["STR", "INT", "DOUBLE", "BOOL"], type=str.upper, help="type of VALUE")
    variables.add_argument("--major", type=whole_number, help="major version of the workflow")
    variables.add_argument("--revision", type=whole_number, help="revision of the workflow")


def add_wf_spec_arguments(specs: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh workflows list`."""
    _add_page(specs)
    add_application_filter(specs)
    criterion = specs.add_mutually_exclusive_group()
    criterion.add_argument("--name", help="all versions of this name")
    criterion.add_argument("--prefix", help="only names that begin with this text")
    criterion.add_argument(
        "--task", "--task-def", dest="task_def", metavar="TASK", help="only workflows that use this task"
    )


def _add_page(parser: argparse.ArgumentParser) -> None:
    """Declares the flags that select a page of results."""
    parser.add_argument("--limit", type=whole_number, metavar="N", default=100, help="results per page (default: 100)")
    parser.add_argument("--bookmark", type=_bookmark, help="continue where the previous page ended", metavar="BASE64")


def add_kind_arguments(parser: argparse.ArgumentParser, name: str) -> None:
    """Declares the arguments of a search that `search_kinds` describes."""
    kind = search_kinds.KINDS[name]
    _add_page(parser)
    if kind.has_span:
        add_span(parser)
    for found in kind.filters:
        found.declare(parser)
    if name == "task-def":
        add_application_filter(parser)
    parser.set_defaults(carry_out=_simple, kind=kind)


def _simple(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls a search RPC whose filters are fields of the request."""
    kind: search_kinds.Kind = arguments.kind
    request = kind.request_of(arguments, **_page(arguments))
    if kind.rpc == "SearchTaskDef":
        reply = _owned_page(connection, kind.rpc, request, "task", arguments.application)
    else:
        reply = _by_time(connection, kind.rpc, request) if kind.is_reversible else connection.call(kind.rpc, request)
    if kind.details is None:
        # The queue of a workflow's own code is no task that people have written.
        has_queues = kind.rpc == "SearchTaskDef"
        shown = [found for found in reply.results if not has_queues or queue_title(found.name) == found.name]
        return _result(reply, Table(kind.columns, [kind.row(found) for found in shown]))
    get, headings, cells_of = kind.details
    return _with_objects(connection, arguments, reply, [*kind.columns, *headings], kind.row, get, cells_of)


def _owned_page(connection: Connection, rpc: AnyRpc, request: Any, kind: str, application: str) -> Any:
    """Returns a page of definitions. For an application, it reads on until the page is full."""
    reply = connection.call(rpc, request)
    if not application:
        return reply
    owners = owners_with(connection, application)
    page = type(reply)()
    limit = request.limit
    while True:
        page.results.extend(id for id in reply.results if owners.of(kind, id.name) == application)
        if not reply.HasField("bookmark"):
            return page
        if len(page.results) >= limit:
            page.bookmark = reply.bookmark
            return page
        request.bookmark = reply.bookmark
        request.limit = limit - len(page.results)
        reply = connection.call(rpc, request)


def _by_time[Request, Response](connection: Connection, rpc: Rpc[Request, Response], request: Request) -> Response:
    """Returns a page of a search whose results are ordered by time."""
    call = partial(with_inbox(connection.call), rpc)
    page: Response = newest_page(call, request)
    return page


def wf_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchWfRun."""
    request = search_request(connection, arguments)
    request.MergeFrom(SearchWfRunRequest(**_page(arguments)))
    reply = _by_time(connection, RPC.SearchWfRun, request)
    headings = ["WF RUN", "STATUS", "STARTED", "WF SPEC", "TOOK", "ERROR"]
    return _with_objects(
        connection, arguments, reply, headings, lambda found: [run_name(found)], RPC.GetWfRun, _wf_run_cells
    )


def _wf_run_cells(run: WfRun) -> list[str]:
    took = between(run.start_time, run.end_time) if run.HasField("end_time") else ""
    cells = [LHStatus.Name(run.status), second_text(run.start_time), wf_spec_id(run.wf_spec_id), took]
    errors = (thread.error_message for thread in run.thread_runs if thread.number == 0)
    return [*cells, error_text(next(errors, ""))]


def task_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchTaskRun."""
    request = SearchTaskRunRequest(
        task_def_name=arguments.task_def,
        status=arguments.status,
        earliest_start=arguments.earliest,
        latest_start=arguments.latest,
        **_page(arguments),
    )
    reply = _by_time(connection, RPC.SearchTaskRun, request)
    result = _with_objects(
        connection,
        arguments,
        reply,
        ["WF RUN", "TASK RUN", "STATUS", "SCHEDULED", "ERROR"],
        lambda found: [run_name(found.wf_run_id), found.task_guid],
        RPC.GetTaskRun,
        _task_run_cells,
    )
    # The result is empty, too, if the name is misspelt.
    needs_no_check = arguments.output == "json" or reply.results
    if not needs_no_check and find(connection.call, RPC.GetTaskDef, TaskDefId(name=arguments.task_def)) is None:
        result.note = f"There is no task {arguments.task_def}"
    return result


def _task_run_cells(run: TaskRun) -> list[str]:
    results = [attempt for attempt in run.attempts if attempt.WhichOneof("result")]
    error = error_text(result_text(results[-1])) if results and not results[-1].HasField("output") else ""
    return [TaskStatus.Name(run.status), second_text(run.scheduled_at), error]


def user_task_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchUserTaskRun. The server requires at least one of the four filters (07/O-3)."""
    filters = arguments.status, arguments.user, arguments.group, arguments.user_task_def
    if all(it is None for it in filters):
        raise CliError("Give at least one filter: --status (e.g. unassigned), --user, --group or --form.", exit_code=2)
    request = SearchUserTaskRunRequest(
        status=arguments.status,
        user_task_def_name=arguments.user_task_def,
        user_id=arguments.user,
        user_group=arguments.group,
        earliest_start=arguments.earliest,
        latest_start=arguments.latest,
        **_page(arguments),
    )
    reply = _by_time(connection, RPC.SearchUserTaskRun, request)
    return _with_objects(
        connection,
        arguments,
        reply,
        ["WF RUN", "USER TASK RUN", "STATUS", "FORM", "USER", "GROUP", "SCHEDULED"],
        lambda found: [run_name(found.wf_run_id), found.user_task_guid],
        RPC.GetUserTaskRun,
        _user_task_run_cells,
    )


def _user_task_run_cells(run: UserTaskRun) -> list[str]:
    status, form = UserTaskRunStatus.Name(run.status), run.user_task_def_id.name
    return [status, form, run.user_id, run.user_group, second_text(run.scheduled_time)]


def variable(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchVariable. Without --type, the WfSpec declares the type of the value."""
    if arguments.type:
        declared = TypeDefinition(primitive_type=arguments.type)
    else:
        spec = get_wf_spec(connection, arguments.wf_spec, arguments.major, arguments.revision)
        declared = _searched_type(spec, arguments.name)
    request = SearchVariableRequest(
        wf_spec_name=arguments.wf_spec,
        var_name=arguments.name,
        value=parse_value(arguments.value, declared, arguments.name),
        wf_spec_major_version=arguments.major,
        wf_spec_revision=arguments.revision,
        **_page(arguments),
    )
    reply = connection.call(RPC.SearchVariable, request)
    rows = [[run_name(found.wf_run_id), str(found.thread_run_number), found.name] for found in reply.results]
    return _result(reply, Table(["WF RUN", "THREAD", "NAME"], rows))


def wf_spec(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchWfSpec."""
    request = SearchWfSpecRequest(
        name=arguments.name, prefix=arguments.prefix, task_def_name=arguments.task_def, **_page(arguments)
    )
    try:
        reply = _owned_page(connection, RPC.SearchWfSpec, request, "workflow", arguments.application)
    except grpc.RpcError as error:
        is_filtered = request.WhichOneof("wf_spec_criteria") or arguments.application
        if error.code() is not PERMISSION_DENIED or is_filtered:
            raise
        reply = WfSpecIdList(results=named_versions(connection.call, connection.settings.tenant or ""))
        if not reply.results:
            raise
        print("Only the workflows for which you have rights are listed.", file=sys.stderr)
    rows = [[found.name, f"{found.major_version}.{found.revision}"] for found in reply.results]
    return _result(reply, Table(["WF SPEC", "VERSION"], rows))


def _with_objects(
    connection: Connection,
    arguments: argparse.Namespace,
    reply: Any,
    headings: list[str],
    ids: Callable[[Any], list[str]],
    get: AnyRpc,
    cells_of: Callable[[Any], list[str]],
) -> CommandResult:
    """Fetches each object, because searches return ids only. `ids` and `cells_of` return the cells of its row."""
    table = Table(headings, extras=1)
    result = _result(reply, table)
    objects: list[Any]
    try:
        with ThreadPoolExecutor(CALLS_AT_ONCE) as calls:
            objects = list(calls.map(partial(find, with_inbox(connection.call), get), reply.results))
    except grpc.RpcError as error:  # the ids are useful without the objects
        if arguments.output == "json" and error.code() is not grpc.StatusCode.PERMISSION_DENIED:
            raise
        table.rows += [[*ids(found), *[""] * (len(headings) - len(ids(found)))] for found in reply.results]
        result.note = f"lh can only show the ids: {explain(error, connection.settings.address)}"
        return result
    result.details = [object for object in objects if object is not None]
    for found, object in zip(reply.results, objects, strict=True):
        cells = [*ids(found), *(["DELETED"] if object is None else cells_of(object))]
        table.rows.append(cells + [""] * (len(headings) - len(cells)))
    return result


def _result(reply: Any, table: Table) -> CommandResult:
    note = ""
    if reply.HasField("bookmark"):
        note = f"There are more results. For the next page, add --bookmark {base64.b64encode(reply.bookmark).decode()}"
    return CommandResult(reply, [table], next_page=note)


def _page(arguments: argparse.Namespace) -> dict[str, Any]:
    return {"limit": arguments.limit, "bookmark": arguments.bookmark}


def _searched_type(spec: WfSpec, name: str) -> TypeDefinition:
    """Returns the declared type of a variable of any thread; for a JSON path, the type of its index."""
    declared: dict[str, ThreadVarDef] = {
        found.var_def.name: found for thread in spec.thread_specs.values() for found in thread.variable_defs
    }
    if name in declared:
        return declared[name].var_def.type_def
    variable_name, _, path = name.partition("_$")
    for index in declared[variable_name].json_indexes if variable_name in declared else []:
        if index.field_path == f"${path}":
            return TypeDefinition(primitive_type=index.field_type)
    raise CliError(f"Workflow {spec.id.name} has no variable or indexed path {name!r}; give --type to search anyway.")


def _bookmark(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a bookmark of an earlier page") from error
