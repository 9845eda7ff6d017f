"""The threads and child runs of a run in a time window. It is a released route: the page shows the tree of calls."""

from __future__ import annotations

import time
from typing import Any, NamedTuple

from littlehorse._web.dashboard.json_view import to_milliseconds
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.rows import summary_of
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.timeline.lanes import Timeline, Window
from littlehorse._web.dashboard.timeline.recording import fetch_recording
from littlehorse.model import SearchWfRunRequest, WfRun

# Maximum number of child runs, the oldest ones. Each costs a call.
CHILDREN_MAX = 20
# Maximum number of loops of which a round is open.
_OPENED_MAX = 20


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the lanes of the run `id` between the times `from` and `to`, by default from its start to its end.

    Each `open` names a round of a loop by thread, position and number. If `isComplete` is False, the response has only
    the steps that were read so far, and the next request reads further ones. Times are in ms since the epoch.
    """
    recording = fetch_recording(client, query.run_id())
    run, now = recording.run, time.time_ns() // 1_000_000
    started = to_milliseconds(run.start_time)
    ended = to_milliseconds(run.end_time) if run.HasField("end_time") else None
    first = query.number("from", started) or 0
    last = query.number("to", ended or now) or 0
    window = Window(first, max(last, first + 1), ended or now)
    timeline = Timeline(recording, client.wf_spec(run.wf_spec_id), window, client.program(run.wf_spec_id))
    lanes, left_out = timeline.lanes()
    children = _children(client, run)
    opened = [timeline.opened(*_numbers(text)) for text in query.all("open")[:_OPENED_MAX]]
    return summary_of(run) | {
        "steps": recording.steps,
        "isComplete": recording.is_complete,
        "nodes": timeline.nodes,
        "parts": timeline.parts(),
        "lanes": lanes,
        "threadsLeftOut": left_out,
        "opened": [one for one in opened if one is not None],
        "children": children[:CHILDREN_MAX],
        "hasMoreChildren": len(children) > CHILDREN_MAX,
    }


class _RowId(NamedTuple):
    """The parts of THREAD-POSITION-ROUND."""

    thread: int
    position: int
    round: int


def _numbers(text: str) -> _RowId:
    """Parses THREAD-POSITION-ROUND. Raises RequestError."""
    parts = text.split("-")
    if len(parts) != 3 or not all(part.isascii() and part.isdecimal() and len(part) < 10 for part in parts):
        raise RequestError(400, "no round", f"{text[:50]!r} is not a round of a loop.")
    thread, position, number = map(int, parts)
    return _RowId(thread, position, number)


def _children(client: ServerClient, run: WfRun) -> list[dict[str, Any]]:
    """Returns the child runs, the oldest first."""
    ids = client.results("SearchWfRun", SearchWfRunRequest(parent_wf_run_id=run.id), CHILDREN_MAX + 1)
    return [summary_of(child) for child in client.find_each("GetWfRun", ids)]
