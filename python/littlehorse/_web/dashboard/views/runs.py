"""The page "Runs": a list of all runs, the newest first, with filters."""

from __future__ import annotations

from functools import partial
from typing import Any

import grpc

from littlehorse._connection.admin.owners import APPLICATION_PREFIX
from littlehorse._connection.admin.run_query_pb2 import RunQuery
from littlehorse._connection.reads import if_permitted, ignoring
from littlehorse._runs.search.declared import DeclaredValue, declared_values
from littlehorse._runs.search.kinds import Kind
from littlehorse._runs.search.query import ANY_OF, BOUNDS_BY_WORD, EQUALS, IS, with_query, with_statuses
from littlehorse._runs.search.typed_filters import TypedFilter
from littlehorse._runs.titles import with_title
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.graph import is_masked
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.rows import row
from littlehorse._web.dashboard.run_pages import (
    ListedRun,
    chosen_version,
    fetch_pages_with_values,
    run_counts,
    status_named,
    version_named,
)
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views.limits import name_limits
from littlehorse.model import ERROR, LHStatus, SearchWfRunRequest, WfRunId

_COMPARISONS = {"": EQUALS, ANY_OF: ANY_OF, IS: IS, **BOUNDS_BY_WORD}
ROWS = 50
# The server cannot filter by error. This many runs are examined per request to find matching ones.
LOOKED_AT_MAX = 200
# A page whose child runs are folded is filled up to this number of lines.
LINES_MIN = 15
# More do not fit beside the reason on a laptop, unless the user asks for them.
_COLUMNS_MAX = 5


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the runs that match the filters, and the position of the next page.

    Filters: `application`, or `workflow` and its `version`;
    `status` (several with commas), `since` and `until` (milliseconds), `parent`, `title`;
    `var.NAME`, also with `:in` (a line of CSV), `:is` (null), `:ge`, `:gt`, `:le` or `:lt`, and `exact`;
    `step` and `cause` as on the start page; `error`, a part of the error text.
    The rows of a single workflow have its first searchable values, except those in `hidden`, and those in `columns`.
    With `folded`, the page shows a run and its children as one line, and may need more rows.
    `inOtherCase` names the filters that have matched only in another case.
    `before` is `next` of the previous page. `total` is the number of runs, if that is quick to count.
    """
    search = request_of(client, query)
    runs: list[ListedRun] = []
    examined = 0
    total = _total(client, query)
    if query.with_prefix("var") and not any(map(query.text, ("step", "cause", "error", "before"))):
        search = with_query(search, RunQuery(with_total=True))
    for page in fetch_pages_with_values(client, search, ROWS, query.text("before")):
        total = page.count if total is None and not examined else total
        examined += page.examined
        runs += matching(page.runs, query)
        if _fill_a_page(runs, query) or examined >= LOOKED_AT_MAX:
            break
    columns = _columns(client, runs, query)
    rows = [run.row(columns) for run in runs]
    name_limits(client, rows)
    return {
        "rows": rows,
        "columns": columns,
        "inOtherCase": list(page.lenient_filters),
        "parents": _missing_parents(client, rows) if query.text("folded") else [],
        "next": page.bookmark or None,
        "until": page.until if page.bookmark else None,
        "lookedAt": examined,
        "total": total,
    }


def _columns(client: ServerClient, runs: list[ListedRun], query: Query) -> list[str]:
    """Returns the names of the values that are columns, as the version of the newest run declares them."""
    if len({run.found.wf_run.wf_spec_id.name for run in runs}) != 1:
        return []
    declared = client.declared_values(runs[0].found.wf_run.wf_spec_id)
    usual = [it.name for it in declared if it.is_searchable and not is_masked(it.definition)][:_COLUMNS_MAX]
    wanted = {*usual, *query.names("columns")} - set(query.names("hidden"))
    return [it.name for it in declared if it.name in wanted]


def _missing_parents(client: ServerClient, rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Returns the rows of the runs into which child runs are folded, but which have started before this page."""
    listed = {each["id"] for each in rows}
    roots = dict.fromkeys(each["id"].partition("_")[0] for each in rows)
    # An on-call engineer cannot read a parent of another application.
    missing = (if_permitted(partial(row, client, WfRunId(id=root)), None) for root in roots if root not in listed)
    return [found for found in missing if found is not None]


def _fill_a_page(runs: list[ListedRun], query: Query) -> bool:
    roots = {run_name(run.found.wf_run.id).partition("_")[0] for run in runs}
    return len(runs) >= ROWS and (not query.text("folded") or len(roots) >= min(LINES_MIN, ROWS))


def request_of(client: ServerClient, query: Query, *, ignores_case: bool = True) -> SearchWfRunRequest:
    """Returns the search for these filters, except for `step`, `cause` and `error`."""
    request = SearchWfRunRequest(wf_spec_name=query.text("workflow"))
    if statuses := query.names("status"):
        request = with_statuses(request, [LHStatus.Name(status_named(name)) for name in statuses])
    elif query.text("error"):
        request.status = ERROR
    if query.text("parent"):
        request.parent_wf_run_id.CopyFrom(query.run_id("parent"))
    for name, moment in (("since", request.earliest_start), ("until", request.latest_start)):
        milliseconds = query.number(name)
        if milliseconds is not None:
            moment.FromMilliseconds(milliseconds)
    if query.text("version"):
        id = version_named(query.text("workflow"), query.text("version"))
        request.wf_spec_major_version, request.wf_spec_revision = id.major_version, id.revision
    if values := query.with_prefix("var"):
        _add_variables(client, request, query.text("version"), values)
        request = with_query(request, RunQuery(ignores_case=ignores_case and not query.text("exact")))
    if query.text("application") and not request.wf_spec_name:
        request.wf_spec_name = APPLICATION_PREFIX + query.text("application")
    return with_title(request, query.text("title")) if query.text("title") else request


def _total(client: ServerClient, query: Query) -> int | None:
    uncounted = ("application", "version", "since", "until", "parent", "step", "cause", "error", "title")
    if any(query.text(name) for name in uncounted) or query.with_prefix("var"):
        return None
    statuses = query.names("status")
    return sum(
        runs
        for counts in run_counts(client, 0, query.text("workflow"))
        for name, runs in counts.runs.items()
        if name in statuses or not statuses
    )


def _folded(text: str) -> str:
    """Returns a text without case, and with one space for each run of white space, as a browser shows it."""
    return " ".join(text.casefold().split())


def matching(runs: list[ListedRun], query: Query) -> list[ListedRun]:
    """Returns the runs that match the filters `step`, `cause` and `error`."""
    if not any(map(query.text, ("step", "cause", "error"))):
        return runs
    return [run for run in runs if passes(next(iter(run.waits()), {}), query)]


def passes(wait: dict[str, Any], query: Query) -> bool:
    """Returns whether the first reason of a run matches the filters of `matching`. `error` ignores case."""
    step, cause, error = map(query.text, ("step", "cause", "error"))
    return (
        step in ("", wait.get("subject"))
        and cause in ("", wait.get("cause"), wait.get("causeId"))
        and (not error or _folded(error) in _folded(f"{wait.get('failure', '')} {wait.get('text', '')}"))
    )


def _add_variables(client: ServerClient, request: SearchWfRunRequest, version: str, values: dict[str, str]) -> None:
    """Adds filters by variables. `version` declares their types, by default the latest one."""
    if not request.wf_spec_name:
        raise RequestError(400, "no workflow", "Choose a workflow to search by its values.")
    declared: dict[str, DeclaredValue] = {}
    with ignoring(grpc.StatusCode.NOT_FOUND):  # the runs of a deleted workflow may be retained
        declared = declared_values(chosen_version(client, request.wf_spec_name, version))
    for field, text in sorted(values.items()):
        name, _, word = field.rpartition(":")
        if word not in _COMPARISONS or field in declared or not name:
            name, word = field, ""
        variable = declared.get(name)
        # The zone of the browser is unknown here, so the server demands a zone in the text.
        is_time = variable is not None and variable.kind is Kind.TIME
        try:
            # The name may contain an operator, so only the values are parsed.
            texts = TypedFilter.parse(f"_ {word} {text}").texts if word in (ANY_OF, IS) else [text]
            typed = TypedFilter(name, _COMPARISONS[word], texts)
            request.variable_filters.append(typed.to_match(None if is_time else variable))
        except ValueError as error:
            raise RequestError(400, "no value", f"{text[:100]!r} is not a value of {name[:100]}: {error}.") from error
