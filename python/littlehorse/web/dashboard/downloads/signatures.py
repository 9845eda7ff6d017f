"""Creates the export of a run's signatures, for the download on its page."""

from __future__ import annotations

from itertools import islice

from littlehorse.client.catalog.signature_export import ExportPage, Selection, read_pages
from littlehorse.model import WfRunId
from littlehorse.web.dashboard.response import RequestError
from littlehorse.web.dashboard.server_client import ServerClient

PAGES_MAX = 10
"""The file is built in memory while the browser waits. These pages hold 1,000 signatures, or 10,000 child runs."""


def signature_pages(client: ServerClient, run: WfRunId) -> list[ExportPage]:
    """Returns the whole export. Raises RequestError if it is too large."""
    pages = list(islice(read_pages(client.call, Selection(run)), PAGES_MAX))
    if pages[-1].bookmark:
        text = "This run has too many signatures or child runs for a download. Use `lh signatures export`."
        raise RequestError(413, "too large", text)
    return pages
