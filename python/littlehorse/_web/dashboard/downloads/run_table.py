"""Creates the list of runs as a table for spreadsheets."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._runs.fallback.titles import title_variables
from littlehorse._runs.search.kinds import NUMBERS, Kind, comparable
from littlehorse._text.csv_table import Cell, csv_table
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.json_view import FORM_TEXT_MAX, to_milliseconds, value_text, version
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rows import wait_reason_rows
from littlehorse._web.dashboard.run_pages import ListedRun, fetch_pages_with_values, run_data_of
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views.runs import passes, request_of
from littlehorse.model import ERROR, EXCEPTION, LHStatus, VariableValue

ROWS_MAX = 10_000
SECONDS_MAX = 10.0
_PAGE = 1000
_HEAD = ("run", "workflow", "version", "status", "started (UTC)", "ended (UTC)", "seconds", "failed at", "error")


def create_run_table(client: ServerClient, query: Query) -> str:
    """Returns the runs that match the filters of the page "Runs" as CSV, the newest first.

    Each variable that is part of a title, or is one of the `columns`, has a column, and so has each searchable field,
    unless it is `hidden`. If there are too many runs, the last row says so.
    """
    search = request_of(client, query)
    names = query.names("columns")
    rows: list[dict[str, Cell]] = []
    deadline = time.monotonic() + SECONDS_MAX
    is_complete = True
    for listed in (run for page in fetch_pages_with_values(client, search, _PAGE) for run in page.runs):
        if len(rows) == ROWS_MAX or time.monotonic() > deadline:
            is_complete = False
            break
        cells = _cells(client, listed, query, names)
        if cells is not None:
            rows.append(cells)
    head = list(dict.fromkeys([*_HEAD, *(name for cells in rows for name in cells)]))
    table = [[cells.get(name) for name in head] for cells in rows]
    if not is_complete:
        table.append(
            [f"Older runs are missing: this file has the newest {len(rows):,}. Filter by time for the others."]
        )
    return csv_table(head, table)


def _cells(client: ServerClient, listed: ListedRun, query: Query, names: list[str]) -> dict[str, Cell] | None:
    """Returns the cells of a run by the name of their column; None if it does not match the filters."""
    row = listed.found
    run = row.wf_run
    failure: dict[str, Any] = {}
    if run.status in (ERROR, EXCEPTION):
        failure = next(iter(wait_reason_rows(run_data_of(row))), {})
    if not passes(failure, query):
        return None
    ended = run.end_time if run.HasField("end_time") else None
    cells: dict[str, Cell] = {
        "run": run_name(run.id),
        "workflow": run.wf_spec_id.name,
        # A version such as 0.10 is no number.
        "version": f"v{version(run.wf_spec_id)}",
        "status": LHStatus.Name(run.status).lower(),
        "started (UTC)": _time(run.start_time),
        "ended (UTC)": None if ended is None else _time(ended),
        "seconds": None if ended is None else (to_milliseconds(ended) - to_milliseconds(run.start_time)) / 1000,
        "failed at": failure.get("subject"),
        "error": failure.get("text"),
    }
    titles = [variable.var_def.name for variable in title_variables(client.wf_spec(run.wf_spec_id))]
    values = {variable.id.name: variable.value for variable in row.variables if variable.id.thread_run_number == 0}
    found = {name: _value(values[name]) for name in dict.fromkeys([*titles, *names]) if name in values}
    declared = client.declared_values(run.wf_spec_id)
    for name, cell in listed.cells([it for it in declared if it.keys], FORM_TEXT_MAX).items():
        found[name] = None if cell["type"] == "null" else str(cell["text"])
    for name in (it.name for it in declared if it.kind in NUMBERS and isinstance(found.get(it.name), str)):
        if isinstance(number := comparable(found[name], Kind.NUMBER), Decimal):
            found[name] = number
    hidden = query.names("hidden")
    return cells | {_column(name): cell for name, cell in found.items() if name not in hidden}


def _column(name: str) -> str:
    """Returns the name of the column of a variable, which may have the name of another column."""
    return f"{name} (value)" if name in _HEAD else name


def _value(value: VariableValue) -> Cell:
    case = value.WhichOneof("value")
    if case in ("int", "double"):
        number: int | float = getattr(value, case)
        return number
    return None if case is None else value_text(value)


def _time(moment: Timestamp) -> datetime:
    return datetime.fromtimestamp(to_milliseconds(moment) / 1000, UTC)
