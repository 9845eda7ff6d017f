"""Suggestions of the search box while a user types."""

from __future__ import annotations

import time
from dataclasses import asdict
from typing import Any

from littlehorse._web.dashboard.gaps import omitting
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.search.find import Results, add_exact, add_names, fetch_known
from littlehorse._web.dashboard.search.recent_runs import runs_like
from littlehorse._web.dashboard.search.titles import runs_with_title
from littlehorse._web.dashboard.search.value_search import ValueSearch
from littlehorse._web.dashboard.server_client import ServerClient

# Enter searches completely, so that suggestions can omit what takes longer.
SECONDS_MAX = 0.2
MOST = 8
# Runs leave room for other suggestions.
_RUNS_MAX = 5


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the pages that `text` may mean: runs by id, title or value, and definitions."""
    text = query.required_text("text").strip()
    deadline = time.monotonic() + SECONDS_MAX
    found = Results()
    name, equals, value = text.partition("=")
    if not equals:
        known = fetch_known(client)
        add_exact(client, text, known, found)
        found.add(*runs_with_title(client, text, deadline, _RUNS_MAX))
        with omitting("runs"):
            found.add(*runs_like(client, text, deadline, _RUNS_MAX))
        add_names(text, known, found)
    if len(found.hits) < MOST and (value.strip() or not equals):
        search = ValueSearch(client, name.strip() if equals else "", value.strip() if equals else text, deadline)
        found.add(*search.hits())
    return {"hits": [asdict(hit) for hit in found.hits[:MOST]]}
