"""Reads the signatures of a run or of a period, for the page of signatures and for downloads."""

from __future__ import annotations

from datetime import UTC, date, datetime, time

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.client.catalog.signature_export import ExportPage, Selection, read_pages

PAGES_MAX = 50
"""The file is built in memory while the browser waits. These pages hold up to 50,000 signatures."""


def selection_of(query: Query) -> Selection:
    """Returns the signatures of the run `id`, from the day `from` to the day `to` in UTC. Each may be missing."""
    earliest, latest = _moment(query, "from", time.min), _moment(query, "to", time.max)
    if earliest is not None and latest is not None and earliest.seconds > latest.seconds:
        raise RequestError(400, "no period", "The first day is after the last one.")
    return Selection(query.run_id() if query.text("id") else None, earliest, latest)


def _moment(query: Query, name: str, time_of_day: time) -> Timestamp | None:
    if not (text := query.text(name)):
        return None
    try:
        day = date.fromisoformat(text)
    except ValueError:
        raise RequestError(400, "no date", f"{text[:50]!r} is no date such as 2027-03-31.") from None
    moment = Timestamp()
    moment.FromDatetime(datetime.combine(day, time_of_day, UTC))
    return moment


def signature_pages(client: ServerClient, selection: Selection) -> list[ExportPage]:
    """Returns the whole export. Raises RequestError if it is too large."""
    pages = []
    for page in read_pages(client.call, selection):
        pages.append(page)
        if page.bookmark and len(pages) == PAGES_MAX:
            text = "There are too many signatures to download. Choose a shorter period, or use `lh signatures export`."
            raise RequestError(413, "too large", text)
    return pages
