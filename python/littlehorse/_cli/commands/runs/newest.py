"""`lh runs list` lists runs as the dashboard does, with why they wait or failed. `lh runs count` counts them."""

from __future__ import annotations

import argparse
import base64
import math
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from littlehorse._cli.access.connection import Connection, credentials
from littlehorse._cli.commands.runs.filters import add_filters, add_span, search_request
from littlehorse._cli.display.output import CommandResult, Sentences, Table, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._cli.owners import add_application_filter, owners_with
from littlehorse._cli.parser import whole_number
from littlehorse._connection.admin.admin_pb2 import ListFailedHandlersRequest, ListFailedHandlersResponse
from littlehorse._connection.admin.owners import APPLICATION_PREFIX
from littlehorse._connection.admin.run_query_pb2 import RunQuery
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.search.query import UNSUPPORTED_SEARCH, extension_of, is_misunderstood, with_query
from littlehorse._runs.titles import with_title
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.durations import second_text
from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse.model import SearchWfRunRequest, WfRunIdList

if TYPE_CHECKING:
    from littlehorse._web.dashboard.run_pages import RunPage

_NO_PLACE = "--before is not a position in this list."
_APPLICATION_EXCLUDES = "--application excludes a WORKFLOW and --failed-handlers."


class _Listing(NamedTuple):
    """What a list needs of each run."""

    page_size: int
    read: Callable[[RunPage], list[Any]]


def _rows_with_values(page: RunPage) -> list[dict[str, Any]]:
    from littlehorse.client.catalog.descriptions import key_and_values  # slow to import

    searchable = {run_name(found.wf_run.id): key_and_values(found) for found in page.summaries}
    return [row | {"searchable": searchable.get(row["id"], {})} for row in page.rows]


_ROWS = _Listing(100, lambda page: page.rows)
"""Each run comes with its variables and current steps."""
_IDS = _Listing(1000, lambda page: [run_name(found.wf_run.id) for found in page.summaries])


def add_count_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs count`."""
    add_filters(parser, has_several_statuses=True)
    parser.add_argument("--exact", action="store_true", help="with --var: never match a text in another case")
    add_span(parser)
    add_application_filter(parser)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs list`."""
    add_count_arguments(parser)
    parser.add_argument("--title", metavar="TEXT", help="only runs with this title, or with this value in it")
    parser.add_argument("--limit", type=whole_number, metavar="N", default=30, help="number of runs (default: 30)")
    parser.add_argument("--before", default="", metavar="PLACE", help="continue where the previous list ended")
    parser.add_argument("--oldest-first", action="store_true", help="reverse the order")
    parser.add_argument("--ids", action="store_true", help="print only the ids, one per line, e.g. for xargs")
    parser.add_argument("--failed-handlers", action="store_true", help="list the handlers that wait for a rescue")


def newest_runs(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ListWfRuns until it has enough rows. The JSON has the same content as the table."""
    if arguments.limit < 1:
        raise CliError("--limit must be at least 1.", exit_code=2)
    if arguments.application and arguments.failed_handlers:
        raise CliError(_APPLICATION_EXCLUDES, exit_code=2)
    if arguments.oldest_first and (arguments.title or arguments.failed_handlers):
        raise CliError("--oldest-first excludes --title and --failed-handlers.", exit_code=2)
    search = _search(connection, arguments)
    if arguments.failed_handlers:
        return _failed_handlers(connection, search, arguments)
    search = with_title(search, arguments.title) if arguments.title else search
    only_ids = arguments.ids and arguments.output != "json"
    # SearchWfRun reads only the index. It knows no titles, and has an application's runs only newest first.
    if only_ids and not arguments.title and not (arguments.application and arguments.oldest_first):
        rows, place = _search_ids(connection, search, arguments)
    else:
        query = RunQuery(ignores_case=not arguments.exact, with_summaries=True, without_rows=only_ids)
        listing = _ROWS._replace(read=_rows_with_values) if arguments.output == "json" else _IDS if only_ids else _ROWS
        rows, place = _fetch(connection, with_query(search, query), arguments, listing)
    if only_ids:
        return CommandResult(struct_of({}), [Sentences(rows)], next_page=_next_page(place, arguments))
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
            | {name: _without_loss(part) for name, part in row.get("searchable", {}).items()}
        )
    message = struct_of({"runs": content, "before": place or None})
    return CommandResult(message, [table], next_page=_next_page(place, arguments))


def count_runs(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchWfRun, and adds up the counts of its pages."""
    search = with_query(_search(connection, arguments), RunQuery(ignores_case=not arguments.exact, counts=True))
    total = 0
    lenient: set[str] = set()
    while True:
        page = _search_page(connection, search)
        total += extension_of(page).result.count
        lenient.update(extension_of(page).result.lenient_filters)
        if not page.bookmark:
            _warn_of_leniency(lenient)
            return CommandResult(struct_of({"count": total}), [Sentences([str(total)])])
        search.bookmark = page.bookmark


def _search(connection: Connection, arguments: argparse.Namespace) -> SearchWfRunRequest:
    search = search_request(connection, arguments)
    if arguments.application:
        if search.wf_spec_name:
            raise CliError(_APPLICATION_EXCLUDES, exit_code=2)
        owners_with(connection, arguments.application)
        search.wf_spec_name = APPLICATION_PREFIX + arguments.application
    return search


def _search_page(connection: Connection, search: SearchWfRunRequest) -> WfRunIdList:
    page: WfRunIdList = connection.call(RPC.SearchWfRun, search)
    if is_misunderstood(search, page):
        raise CliError(UNSUPPORTED_SEARCH)
    return page


def _search_ids(
    connection: Connection, search: SearchWfRunRequest, arguments: argparse.Namespace
) -> tuple[list[Any], str]:
    """Returns the ids of the runs, and the place after them."""
    search = with_query(search, RunQuery(ignores_case=not arguments.exact, newest_first=not arguments.oldest_first))
    try:
        search.bookmark = base64.b64decode(arguments.before, altchars=b"-_", validate=True)
    except ValueError as error:
        raise CliError(_NO_PLACE) from error
    ids: list[str] = []
    lenient: set[str] = set()
    while True:
        search.limit = min(arguments.limit - len(ids), _IDS.page_size)
        page = _search_page(connection, search)
        ids += map(run_name, page.results)
        lenient.update(extension_of(page).result.lenient_filters)
        if not page.bookmark or len(ids) >= arguments.limit:
            _warn_of_leniency(lenient)
            return ids, base64.urlsafe_b64encode(page.bookmark).decode()
        search.bookmark = page.bookmark


def _warn_of_leniency(filters: set[str]) -> None:
    if filters:
        text = (
            f"No run has exactly this {', '.join(sorted(filters))}, so other cases were matched. --exact prevents that."
        )
        print(text, file=sys.stderr)


def _next_page(place: str, arguments: argparse.Namespace) -> str:
    age = "newer" if arguments.oldest_first else "older"
    return f"There may be {age} runs. To see them, add --before={place}" if place else ""


def _failed_handlers(
    connection: Connection, search: SearchWfRunRequest, arguments: argparse.Namespace
) -> CommandResult:
    """Calls ListFailedHandlers, and lists the open runs whose handlers wait."""
    if arguments.title or arguments.before or search != SearchWfRunRequest(wf_spec_name=search.wf_spec_name):
        raise CliError("--failed-handlers takes no other filter than WORKFLOW.", exit_code=2)
    found: ListFailedHandlersResponse = connection.call_admin(RPC.ListFailedHandlers, ListFailedHandlersRequest())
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


def _fetch(
    connection: Connection, search: SearchWfRunRequest, arguments: argparse.Namespace, listing: _Listing
) -> tuple[list[Any], str]:
    """Returns rows of the dashboard's list, and the place after them."""
    from littlehorse._web.dashboard import ServerTarget
    from littlehorse._web.dashboard.response import RequestError
    from littlehorse._web.dashboard.run_pages import fetch_page
    from littlehorse._web.dashboard.server_client import ServerClient

    most, place, newest_first = arguments.limit, arguments.before, not arguments.oldest_first
    settings = connection.settings
    secret = credentials(settings) if settings.is_tls else None
    client = ServerClient(ServerTarget(settings.address, credentials=secret, tenant=settings.tenant or ""))
    rows: list[Any] = []
    lenient: set[str] = set()
    try:
        while True:
            size = min(most - len(rows), listing.page_size)
            page = fetch_page(client, search, size, place, newest_first=newest_first, with_limits=True)
            rows += listing.read(page)
            place = page.bookmark
            lenient.update(page.lenient_filters)
            if not place or len(rows) >= most:
                _warn_of_leniency(lenient)
                return rows, place
    except RequestError as error:
        is_of_place = error.reason == "no place"
        raise CliError(_NO_PLACE if is_of_place else str(error)) from error
    finally:
        client.close()


def _without_loss(content: object) -> object:
    """Replaces the numbers that a Struct cannot hold by their texts."""
    if isinstance(content, dict):
        return {name: _without_loss(part) for name, part in content.items()}
    if isinstance(content, list):
        return list(map(_without_loss, content))
    # A Struct stores numbers as doubles, which are exact only up to 2**53.
    is_inexact = isinstance(content, int) and abs(content) > 2**53
    return str(content) if is_inexact or (isinstance(content, float) and not math.isfinite(content)) else content


def _reasons(stands: dict[str, Any] | None) -> tuple[str, str]:
    """Returns the error of a run, and what it waits for."""
    if stands is None:
        return "", ""
    if stands["kind"] == "failure":
        return f"{stands['subject']}: {stands['text']}", ""
    moment = stands.get("moment")
    return "", f"{stands['words']} {second_text(from_milliseconds(moment))}" if moment else stands["words"]
