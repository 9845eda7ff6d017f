"""The filters of a search for runs, and the pages and rows that it returns."""

from __future__ import annotations

import base64
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, TypedDict, cast

from littlehorse._connection.admin.run_query_pb2 import RunQuery, RunSummary
from littlehorse._runs.search.kinds import KINDS_BY_NAME, Kind, comparable
from littlehorse._runs.search.query import BOUNDS_BY_WORD, bound_filter, with_query, with_statuses
from littlehorse._text.run_ids import run_name
from littlehorse._values.registry.standard import local_offset
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.values import moment, read, timestamp, to_request_value
from littlehorse.client.waiting import Status
from littlehorse.model import LHStatus, SearchWfRunRequest, VariableMatch, VariableValue

Bound = int | float | Decimal | datetime | date | time | timedelta

ROWS_MAX = 1000
"""Maximum number of rows of a page. The server reads a record for each."""

_LISTS = (list, tuple, set, frozenset)


@dataclass(frozen=True, slots=True, kw_only=True)
class Range:
    """A filter for the numbers, amounts or times within some bounds.

        client.list_runs(checkout, variables={"total": Range(ge=100, lt=500)})

    A bound of None is ignored, so you can pass on the optional parameters of a request.
    """

    gt: Bound | None = None
    """Only greater values match."""
    ge: Bound | None = None
    """Only greater or equal values match."""
    lt: Bound | None = None
    """Only smaller values match."""
    le: Bound | None = None
    """Only smaller or equal values match."""


class RunFilters(TypedDict, total=False):
    """The filters of `runs`, `list_runs` and `count_runs`."""

    status: Status | Collection[Status] | None
    variables: Mapping[str, object] | None
    earliest: datetime | None
    latest: datetime | None


@dataclass(frozen=True, slots=True)
class RunRow:
    """A run in a list, as it was at the time of the search."""

    id: str
    """The id for `client.run_by_id`."""
    key: str | None
    """The key for `client.run`; None for a child run."""
    workflow: str
    """The name of its workflow."""
    status: Status
    """Its status."""
    started: datetime
    """When it started."""
    ended: datetime | None
    """When it ended, if it has."""
    variables: Mapping[str, Any]
    """The searchable values by name. A record is a dict, an enum its value, and a masked value `*****`."""


@dataclass(frozen=True, slots=True)
class RunPage:
    """Some rows of a list of runs."""

    rows: list[RunRow]
    """The rows. Only the last page has fewer than the limit."""
    next_cursor: str | None
    """The `cursor` of the next page, which is safe in a URL and does not expire; None on the last page."""


def search_request(
    workflow: str,
    *,
    status: Status | Collection[Status] | None = None,
    variables: Mapping[str, object] | None = None,
    earliest: datetime | None = None,
    latest: datetime | None = None,
) -> SearchWfRunRequest:
    """Returns the request for these filters. Raises InvalidRequest, and ValueError for a start without a zone."""
    request = SearchWfRunRequest(
        wf_spec_name=workflow, earliest_start=timestamp(earliest), latest_start=timestamp(latest)
    )
    query = RunQuery()
    for name, wanted in (variables or {}).items():
        request.variable_filters.extend(_filters(name, wanted))
        if any(isinstance(value, Decimal) for value in (wanted if isinstance(wanted, _LISTS) else [wanted])):
            query.decimals.append(name)
    statuses = [] if status is None else [status] if isinstance(status, str | int) else list(status)
    if status is not None and not statuses:
        raise InvalidRequest("The list of statuses is empty. Pass None for runs in any status")
    known = LHStatus.keys()
    for given in statuses:
        if isinstance(given, str) and given not in known:
            raise InvalidRequest(f"{given!r} is not a status. Choose from {', '.join(known)}")
    return with_query(with_statuses(request, statuses), query)


def row_of(summary: RunSummary) -> RunRow:
    """Converts the server's summary of a run."""
    run = summary.wf_run
    return RunRow(
        id=run_name(run.id),
        key=summary.given_key or summary.key or None,
        workflow=run.wf_spec_id.name,
        status=cast(Status, LHStatus.Name(run.status)),
        started=moment(run.start_time),
        ended=moment(run.end_time) if run.HasField("end_time") else None,
        variables={
            found.name: _restored(read(found.value), KINDS_BY_NAME.get(found.kind, Kind.UNKNOWN))
            for found in summary.values
        },
    )


def cursor_of(bookmark: bytes) -> str:
    """Returns a bookmark as text for a URL."""
    return base64.urlsafe_b64encode(bookmark).decode().rstrip("=")


def bookmark_of(cursor: str) -> bytes:
    """Reverses `cursor_of`. Raises InvalidRequest."""
    try:
        return base64.b64decode(cursor + "=" * (-len(cursor) % 4), altchars=b"-_", validate=True)
    except ValueError as error:
        raise InvalidRequest("The cursor does not come from an earlier page") from error


def _filters(name: str, wanted: object) -> Iterator[VariableMatch]:
    if not isinstance(wanted, Range):
        yield VariableMatch(var_name=name, value=_searched_value(name, wanted))
        return
    for word, comparison in BOUNDS_BY_WORD.items():
        if (bound := getattr(wanted, word)) is not None:
            yield bound_filter(name, comparison, _searched_value(name, bound))


def _searched_value(name: str, value: object) -> VariableValue:
    if isinstance(value, _LISTS):
        if any(isinstance(item, Range) for item in value):
            raise InvalidRequest(f"The filter of {name} can have several values, but only one Range")
        value = list(map(_with_local_zone, value))
    # The notes of a time have its offset, in which stored times without a zone are read.
    has_offset = isinstance(value, datetime) and bool(value.utcoffset())
    return to_request_value(_with_local_zone(value), name, has_notes=has_offset)


def _with_local_zone(value: object) -> object:
    """A time without a zone is local time, as in a start. Its text has both the instant and the time on the wall."""
    if isinstance(value, datetime) and value.tzinfo is None:
        return value.replace(tzinfo=timezone(local_offset(value))).isoformat()
    return value


def _restored(content: object, kind: Kind) -> object:
    """Converts the text of an amount, a time or a UUID to its type."""
    if isinstance(content, list):
        return [_restored(item, kind) for item in content]
    if isinstance(content, datetime):  # the TIMESTAMPs in an array are read without a zone
        return content.replace(tzinfo=UTC)
    meaning = comparable(content, kind) if isinstance(content, str) else None
    return content if meaning is None else meaning
