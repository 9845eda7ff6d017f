"""Lists runs by their start time with the data of their rows, and counts runs. The data is about one second old."""

from __future__ import annotations

import base64
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import grpc

from littlehorse._connection.admin.admin_pb2 import (
    CountWfRunsRequest,
    CountWfRunsResponse,
    ListWfRunsResponse,
    WfRunRow,
)
from littlehorse._connection.admin.run_query_pb2 import RunQuery, RunSummary
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.refusals import is_full_disk
from littlehorse._runs.search.declared import DeclaredValue
from littlehorse._runs.search.query import extension_of, with_query
from littlehorse._runs.story import RunData, fetch_permit_waits
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.columns import cells_of, is_left_out, summary_cells
from littlehorse._web.dashboard.gaps import note_unexamined
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.rows import fetch_waits, row_of
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import GetLatestWfSpecRequest, LHStatus, SearchWfRunRequest, WfSpec, WfSpecId

DAY_MS = 24 * 60 * 60 * 1000
_STATUSES: dict[str, Any] = dict(LHStatus.items())


@dataclass(slots=True)
class ListedRun:
    """A run of a page. Its parts are built on demand, because filters and counts discard most runs."""

    client: ServerClient
    found: WfRunRow
    with_limits: bool
    _waits: list[dict[str, Any]] | None = None
    summary: RunSummary | None = None
    """It has the searchable values that the row lacks, if the page needs any."""

    def waits(self) -> list[dict[str, Any]]:
        """Returns what the run waits for, or the failure that ended it."""
        if self._waits is None:
            data = run_data_of(self.found)
            if self.with_limits:
                fetch_permit_waits(self.client.call, data)
            self._waits = fetch_waits(self.client, data)
        return self._waits

    def cells(self, columns: Sequence[DeclaredValue], text_max: int = LIST_TEXT_MAX) -> dict[str, dict[str, object]]:
        """Returns the `cells_of` these columns of its own version, and whatever only its summary has."""
        cells = cells_of(self.found.variables, columns, text_max)
        if self.summary is None:
            return cells
        left_out = {it.id.name for it in self.found.variables if is_left_out(it.value)}
        declared = self.client.declared_values(self.found.wf_run.wf_spec_id)
        in_row = {it.name for it in declared if not (it.keys and it.variable in left_out)}
        return cells | {name: it for name, it in summary_cells(self.summary, text_max).items() if name not in in_row}

    def row(self, columns: Sequence[str] = ()) -> dict[str, Any]:
        """Returns the row of the run, with the values of the variables and searchable fields `columns`."""
        declared = self.client.declared_values(self.found.wf_run.wf_spec_id) if columns else []
        values = self.cells([it for it in declared if it.name in columns])
        values = {name: cell for name, cell in values.items() if name in columns}
        return row_of(self.client, self.found.wf_run, self.found.variables, self.waits()) | {"values": values}


@dataclass(frozen=True, slots=True)
class RunPage:
    """Some runs, the bookmark of the next page, and the number of runs that were examined.

    The bookmark is empty if there are no more runs; otherwise the next run started at `until`, in ms.
    """

    runs: list[ListedRun]
    bookmark: str
    examined: int
    until: int
    summaries: Sequence[RunSummary] = ()
    lenient_filters: Sequence[str] = ()
    """The filters that have matched in another case, because no run has their exact spelling."""
    count: int | None = None
    """The number of runs that match, if the search has asked for it and it is known."""

    @property
    def rows(self) -> list[dict[str, Any]]:
        """The rows of all runs."""
        return [run.row() for run in self.runs]


@dataclass(frozen=True, slots=True)
class StepCount:
    """The number of ThreadRuns at a step that are running, waiting, stopped or failed there."""

    thread: str
    node: str
    status: str
    threads: int


@dataclass(frozen=True, slots=True)
class DailyRunCounts:
    """The runs of a workflow version that started on one day (UTC), by status, and the steps that they have reached."""

    workflow: str
    version: tuple[int, int]
    day_ms: int
    runs: dict[str, int]
    step_counts: list[StepCount]


def fetch_page(
    client: ServerClient,
    search: SearchWfRunRequest,
    most: int,
    bookmark: str = "",
    *,
    newest_first: bool = True,
    with_limits: bool = False,
) -> RunPage:
    """Fetches up to `most` runs that match a search.

    With `with_limits`, the reasons include limits, which costs a call for each run or task that waits for its start.
    Raises RequestError for an invalid bookmark.
    """
    request = SearchWfRunRequest()
    request.CopyFrom(search)
    request.limit = most
    if bookmark:
        request.bookmark = bookmark_of(bookmark)
    found: ListWfRunsResponse = client.call_admin(RPC.ListWfRuns if newest_first else RPC.ListOldestWfRuns, request)
    runs = [ListedRun(client, row, with_limits) for row in found.rows]
    place = base64.urlsafe_b64encode(found.bookmark).decode()
    result = extension_of(found).result
    count = result.count if result.count > 0 else None
    return RunPage(runs, place, found.looked_at, found.until_ms, result.summaries, result.lenient_filters, count)


def bookmark_of(text: str) -> bytes:
    """Returns the bookmark in the address of a page. Raises RequestError."""
    try:
        return base64.b64decode(text, altchars=b"-_", validate=True)
    except ValueError as error:
        raise RequestError(400, "no place", "This link names no position in the list.") from error


def fetch_pages_with_values(
    client: ServerClient, search: SearchWfRunRequest, size: int, bookmark: str = ""
) -> Iterator[RunPage]:
    """Like `fetch_pages`, but a run has its summary if the rows of its page lack searchable values (07/E-6313).

    Summaries cause work for the shards, so an open page asks for them only then.
    """
    while True:
        page = fetch_page(client, search, size, bookmark)
        if _lacks_values(client, page.runs):
            page = _with_summaries(client, search, size, bookmark) or page
        yield page
        if not (bookmark := page.bookmark):
            return


def _lacks_values(client: ServerClient, runs: Sequence[ListedRun]) -> bool:
    """Returns whether a record with searchable fields is left out, or the versions of a workflow have other ones."""
    names_by_workflow: dict[str, set[str]] = {}
    for run in runs:
        id = run.found.wf_run.wf_spec_id
        searchable = [it for it in client.declared_values(id) if it.is_searchable]
        left_out = {it.id.name for it in run.found.variables if is_left_out(it.value)}
        names = {it.name for it in searchable}
        if names_by_workflow.setdefault(id.name, names) != names:
            return True
        if any(it.keys and it.variable in left_out for it in searchable):
            return True
    return False


def _with_summaries(client: ServerClient, search: SearchWfRunRequest, size: int, bookmark: str) -> RunPage | None:
    """Fetches a page whose runs have their summaries; None if a full disk allows only rows."""
    try:
        page = fetch_page(client, with_query(search, RunQuery(with_summaries=True)), size, bookmark)
    except grpc.RpcError as error:
        if is_full_disk(error.details() or ""):
            return None
        raise
    summaries = {run_name(it.wf_run.id): it for it in page.summaries}
    for run in page.runs:
        run.summary = summaries.get(run_name(run.found.wf_run.id))
    return page


def fetch_pages(client: ServerClient, search: SearchWfRunRequest, size: int, bookmark: str = "") -> Iterator[RunPage]:
    """Yields the page at the bookmark, and each later one when it is asked for."""
    yield (page := fetch_page(client, search, size, bookmark))
    while page.bookmark:
        yield (page := fetch_page(client, search, size, page.bookmark))


def search_of_version(id: WfSpecId, status: LHStatus) -> SearchWfRunRequest:
    """Returns the search for the runs of one workflow version that have a status."""
    return SearchWfRunRequest(
        wf_spec_name=id.name, wf_spec_major_version=id.major_version, wf_spec_revision=id.revision, status=status
    )


def run_counts(
    client: ServerClient,
    days: int,
    workflow: str = "",
    *,
    with_late_failures: bool = False,
    with_origins: bool = False,
    with_deleted: bool = False,
) -> Iterator[DailyRunCounts]:
    """Yields the counts of the last days, including today, for one workflow or for all.

    0 days = all runs, in total. `with_late_failures` adds the runs that started earlier and failed in these days.
    `with_origins` adds them too, and counts an exception that was raised again at the step that it came from. For
    that, the server examines all failed runs. `with_deleted` adds the deleted runs of the last month.
    """
    request = CountWfRunsRequest(
        wf_spec=workflow,
        earliest_ms=first_day_ms(days),
        all_days=days == 0,
        by_cause=with_late_failures or with_origins,
        only_late=not with_origins,
        with_deleted=with_deleted,
    )
    found: CountWfRunsResponse = client.call_admin(RPC.CountWfRuns, request)
    note_unexamined(found.failures_left_out)
    for row in (*found.counts, *found.late_failures):
        yield DailyRunCounts(
            workflow=row.wf_spec,
            version=(row.major_version, row.revision),
            day_ms=row.day_ms,
            runs=dict(row.runs),
            step_counts=[StepCount(at.thread, at.node, LHStatus.Name(at.status), at.threads) for at in row.standing],
        )


def first_day_ms(days: int) -> int:
    """Returns the start (UTC) of the first of the last days, including today. 0 days = the epoch."""
    today = time.time_ns() // 1_000_000 // DAY_MS
    return (today - days + 1) * DAY_MS if days else 0


def run_data_of(row: WfRunRow) -> RunData:
    """Returns the messages of a row that explain why its run waits or has failed. Variables are not among them."""
    return RunData(row.wf_run, nodes=list(row.node_runs), tasks=list(row.task_runs))


def status_named(name: str) -> Any:
    """Returns the status with this name. Raises RequestError."""
    if name not in _STATUSES:
        raise RequestError(400, "no status", f"{name[:50]!r} is not a status.")
    return _STATUSES[name]


def chosen_version(client: ServerClient, workflow: str, text: str) -> WfSpec:
    """Returns the version that a text names, or the latest one if it is empty. Raises RequestError."""
    if text:
        return client.wf_spec(version_named(workflow, text))
    latest: WfSpec = client.call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=workflow))
    return latest


def version_named(workflow: str, text: str) -> WfSpecId:
    """Returns the id of a version, such as `0.1`. Raises RequestError."""
    major, _, revision = text.partition(".")
    if not all(part.isascii() and part.isdecimal() and len(part) < 10 for part in (major, revision)):
        raise RequestError(400, "no version", "A version is two numbers, such as 0.1.")
    return WfSpecId(name=workflow, major_version=int(major), revision=int(revision))
