"""`lh runs list`: lists runs as the dashboard does, newest first, with their titles and why they wait or failed."""

from __future__ import annotations

import argparse
from typing import Any

import grpc

from littlehorse.cli.access.connection import Connection, credentials
from littlehorse.cli.commands.runs.filters import add_filters, add_span, search_request
from littlehorse.cli.display.output import CommandResult, Sentences, Table, struct_of
from littlehorse.cli.errors import CliError
from littlehorse.cli.owners import add_application_filter, owners_with
from littlehorse.cli.parser import whole_number
from littlehorse.connection.admin.admin_pb2 import ListFailedHandlersRequest, ListFailedHandlersResponse
from littlehorse.connection.admin.owners import APPLICATION_PREFIX
from littlehorse.model import SearchWfRunRequest
from littlehorse.runs.titles import with_title
from littlehorse.text.run_ids import run_name
from littlehorse.values.readers.durations import second_text
from littlehorse.values.readers.timestamps import from_milliseconds

_PAGE_RUNS = 100
"""Runs per call. Each comes with its variables and current steps."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs list`."""
    add_filters(parser)
    add_span(parser)
    add_application_filter(parser)
    parser.add_argument("--title", metavar="TEXT", help="only runs with this title, or with this value in it")
    parser.add_argument("--limit", type=whole_number, metavar="N", default=30, help="number of runs (default: 30)")
    parser.add_argument("--before", default="", metavar="PLACE", help="continue where the previous list ended")
    parser.add_argument("--ids", action="store_true", help="print only the ids, one per line, e.g. for xargs")
    parser.add_argument("--failed-handlers", action="store_true", help="list the handlers that wait for a rescue")


def newest_runs(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ListWfRuns until it has enough rows. The JSON has the same content as the table."""
    if arguments.limit < 1:
        raise CliError("--limit must be at least 1.", exit_code=2)
    search = search_request(connection, arguments)
    if arguments.application:
        if search.wf_spec_name or arguments.failed_handlers:
            raise CliError("--application excludes a WORKFLOW and --failed-handlers.", exit_code=2)
        owners_with(connection, arguments.application)
        search.wf_spec_name = APPLICATION_PREFIX + arguments.application
    # A search waits until the store has all acknowledged writes, which ListWfRuns does not.
    flush = SearchWfRunRequest(wf_spec_name="" if arguments.application else search.wf_spec_name, limit=1)
    try:
        connection.call("SearchWfRun", flush)
    except grpc.RpcError as refusal:
        if refusal.code() is not grpc.StatusCode.PERMISSION_DENIED or not arguments.application or arguments.title:
            raise
        return _ids_of_application(connection, search, arguments)
    if arguments.failed_handlers:
        return _failed_handlers(connection, search, arguments)
    search = with_title(search, arguments.title) if arguments.title else search
    rows, place = _fetch(connection, search, arguments.limit, arguments.before)
    table = Table(["RUN", "STATUS", "STARTED", "WORKFLOW", "TITLE", "ERROR OR WAIT"], complete=["RUN"])
    content: list[dict[str, Any]] = []
    for row in rows:
        started, title = from_milliseconds(row["started"]), " · ".join(it["value"]["text"] for it in row["about"])
        error, wait = _reasons(row["stands"])
        workflow = f"{row['workflow']} {row['version']}"
        table.rows.append([row["id"], row["status"], second_text(started), workflow, title, error or wait])
        ended = None if row["ended"] is None else from_milliseconds(row["ended"]).ToJsonString()
        content.append(
            {name: row[name] for name in ("id", "status", "workflow", "version")}
            | {"started": started.ToJsonString(), "ended": ended, "title": title, "error": error, "wait": wait}
        )
    message = struct_of({"runs": content, "before": place or None})
    ids = Sentences([row["id"] for row in rows])
    return CommandResult(message, [ids if arguments.ids else table], next_page=_next_page(place))


def _next_page(place: str) -> str:
    return f"There may be older runs. To see them, add --before={place}" if place else ""


def _ids_of_application(
    connection: Connection, search: SearchWfRunRequest, arguments: argparse.Namespace
) -> CommandResult:
    """Lists the runs for a deployer, who may search those of its application, but may not read their values."""
    search.limit = arguments.limit
    if arguments.before:
        try:
            search.bookmark = bytes.fromhex(arguments.before)
        except ValueError as error:
            raise CliError("--before is not a position in the list.") from error
    found = connection.call("SearchWfRun", search)
    ids = list(map(run_name, found.results))
    place = found.bookmark.hex()
    message = struct_of({"runs": [{"id": id} for id in ids], "before": place or None})
    note = "" if arguments.ids else "Anything beyond the ids needs the right workflow:read."
    return CommandResult(message, [Sentences(ids)], note, next_page=_next_page(place))


def _failed_handlers(
    connection: Connection, search: SearchWfRunRequest, arguments: argparse.Namespace
) -> CommandResult:
    """Calls ListFailedHandlers, and lists the open runs whose handlers wait."""
    if arguments.title or arguments.before or any(field.name != "wf_spec_name" for field, _ in search.ListFields()):
        raise CliError("--failed-handlers takes no other filter than WORKFLOW.", exit_code=2)
    found: ListFailedHandlersResponse = connection.call_admin("ListFailedHandlers", ListFailedHandlersRequest())
    waiting = [
        handler for handler in found.handlers if handler.is_held and search.wf_spec_name in ("", handler.wf_spec)
    ]
    has_more = found.has_more or len(waiting) > arguments.limit
    listed = ListFailedHandlersResponse(handlers=waiting[: arguments.limit], has_more=has_more)
    table = Table(["RUN", "FAILED", "WORKFLOW", "EVENT", "ERROR"], complete=["RUN"])
    for handler in listed.handlers:
        failed = second_text(from_milliseconds(handler.failed_ms))
        event = handler.event.partition("/")[0]
        table.rows.append([run_name(handler.wf_run_id), failed, handler.wf_spec, event, handler.message])
    ids = Sentences(list(dict.fromkeys(run_name(handler.wf_run_id) for handler in listed.handlers)))
    older = "There may be more. `lh repairs rescue WORKFLOW --dry-run` counts all runs." if has_more else ""
    return CommandResult(listed, [ids if arguments.ids else table], next_page=older)


def _fetch(connection: Connection, search: SearchWfRunRequest, most: int, place: str) -> tuple[list[Any], str]:
    """Returns rows of the dashboard's list, and the place after them."""
    from littlehorse.web.dashboard import ServerTarget  # slow to import
    from littlehorse.web.dashboard.response import RequestError
    from littlehorse.web.dashboard.run_pages import fetch_page
    from littlehorse.web.dashboard.server_client import ServerClient

    settings = connection.settings
    secret = credentials(settings) if settings.is_tls else None
    client = ServerClient(ServerTarget(settings.address, credentials=secret, tenant=settings.tenant or ""))
    rows: list[Any] = []
    try:
        while True:
            page = fetch_page(client, search, min(most - len(rows), _PAGE_RUNS), place, with_limits=True)
            rows, place = [*rows, *page.rows], page.bookmark
            if not place or len(rows) >= most:
                return rows, place
    except RequestError as error:
        raise CliError(str(error).replace("before is", "--before is")) from error
    finally:
        client.close()


def _reasons(stands: dict[str, Any] | None) -> tuple[str, str]:
    """Returns the error of a run, and what it waits for."""
    if stands is None:
        return "", ""
    if stands["kind"] == "failure":
        return f"{stands['subject']}: {stands['text']}", ""
    moment = stands.get("moment")
    return "", f"{stands['words']} {second_text(from_milliseconds(moment))}" if moment else stands["words"]
