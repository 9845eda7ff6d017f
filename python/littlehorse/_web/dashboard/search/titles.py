"""Finds the runs whose title has a text as one of its values, or is that text."""

from __future__ import annotations

import time
from collections.abc import Iterator

from littlehorse._connection.reads import PERMISSION_DENIED, ignoring
from littlehorse._runs.fallback.titles import SEPARATOR
from littlehorse._runs.titles import title_of, with_title
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.gaps import note_gap
from littlehorse._web.dashboard.run_pages import fetch_pages
from littlehorse._web.dashboard.search.value_search import Hit
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import SearchWfRunRequest


def runs_with_title(client: ServerClient, text: str, deadline: float, most: int) -> Iterator[Hit]:
    """Yields links to these runs, and to their list if it has more. Only runs of earlier releases take time."""
    count = 0
    with ignoring(PERMISSION_DENIED):
        for page in fetch_pages(client, with_title(SearchWfRunRequest(), text), most + 1):
            for run in page.runs[: most - count]:
                id = run_name(run.found.wf_run.id)
                values = [part.text for part in title_of(run.found.wf_run, run.found.variables, client.wf_spec)]
                yield Hit("run", SEPARATOR.join(values if id in values else [*values, id]), "run", {"id": id})
            count += len(page.runs)
            if count > most:
                yield Hit("runs", f"All runs with {text} in their title", "runs", {"title": text})
                return
            if page.bookmark and time.monotonic() > deadline:
                note_gap("Some runs that an earlier release has started were not searched in time.")
                yield Hit("runs", f"Search further titles for {text}", "runs", {"title": text, "before": page.bookmark})
                return
