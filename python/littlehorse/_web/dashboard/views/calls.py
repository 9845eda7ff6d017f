"""The tree of calls on the page of a run, and its log."""

from __future__ import annotations

import time
from collections.abc import Iterator
from itertools import islice
from typing import Any

from littlehorse._connection.reads import NOT_FOUND, PERMISSION_DENIED, ignoring
from littlehorse._runs.calls.folding import Gap, ShownRow, gap_summary, shown_rows, summary
from littlehorse._runs.calls.log import LogEntry, run_log
from littlehorse._runs.calls.long_waits import long_waits
from littlehorse._runs.calls.model import CallNode, CallTree, Period
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._web.dashboard.gaps import first_of, note_gap
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, truncate
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.run_calls import run_calls
from littlehorse._web.dashboard.server_client import ServerClient

ROWS_MAX = 2000
"""Maximum number of rows in a response. A browser draws that many in well under a second."""
MATCHES_MAX = 100
CHILD_RUNS_MAX = 20
"""Maximum number of child runs that are open in the tree of their parent. Each costs some calls."""
ENTRIES_MAX = 1000
ENTRY_TEXT_MAX = 8 << 10
"""Number of the characters of one entry of a log."""


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the visible rows of the run `id`, and the one that is selected.

    `step` is the id of that row, and `of` its run if that is an open child run. By default, it is the step that has
    failed the run, or an open one. `fold` lists what the viewer has opened or closed, as `ROW:LIMIT` or
    `RUN/ROW:LIMIT`. Rows that contain the text `find` are visible. If `isComplete` is False, the next request reads
    further steps.
    """
    name = run_name(query.run_id())
    with run_calls(client, query.run_id()) as calls:
        tree, is_complete = calls.tree(), calls.is_complete
    page = _Page(client, query, name)
    text = query.text("find").strip().casefold()
    matches = [row for row in tree.root.walk() if text in _searched_text(row)] if text else []
    rows = list(islice(page.rows(name, tree, 0, first_of(matches, MATCHES_MAX, "matching calls")), ROWS_MAX + 1))
    if len(rows) > ROWS_MAX:
        note_gap(f"Only the first {ROWS_MAX:,} rows are shown. Close some, or search for a call.")
    slowest = max((row for row in tree.root.walk() if row.kind == "step" and row.ended), key=_duration, default=None)
    moments = {moment for row in rows for moment in (row["started"], row["ended"]) if moment is not None}
    now = max(time.time_ns() // 1_000_000, *moments)  # the clock of the server may be ahead of this one
    busy = [*page.work, *(Period(moment, moment) for moment in moments)]  # no bar begins or ends inside a wait
    waits = long_waits(Period(tree.root.started, tree.root.ended), busy, now) if is_complete else []
    return {
        "longWaits": [wait._asdict() for wait in waits],
        "rows": rows[:ROWS_MAX],
        "chosen": page.chosen,
        "steps": tree.root.steps,
        "matches": len(matches),
        "slowest": None if slowest is None else _row(name, slowest),
        "isComplete": is_complete,
    }


class _Page:
    """The rows of one response."""

    def __init__(self, client: ServerClient, query: Query, run: str) -> None:
        self._client = client
        self._step = query.text("step")
        self._step_run = query.text("of") or run
        self._limits = dict(_limit(text, run) for text in query.names("fold"))
        self._child_runs = 0
        self.chosen: dict[str, Any] | None = None
        self.work: list[Period] = []
        """The work of the run and of its open child runs."""

    def rows(self, run: str, tree: CallTree, depth: int, matches: list[CallNode]) -> Iterator[dict[str, Any]]:
        """Yields the visible rows of a run. A child run has no row besides the step that has started it."""
        self.work += tree.work
        wanted = list(matches)
        if run == self._step_run and (chosen := tree.find(self._step) if self._step else _most_urgent(tree.root)):
            self.chosen = _row(run, chosen)
            wanted.append(chosen)
        elif self._step_run.startswith(f"{run}_"):
            wanted += [row for row in tree.by_step.values() if self._leads_to_selection(row)]
        limits = {tree.by_id[id]: limit for (of, id), limit in self._limits.items() if of == run and id in tree.by_id}
        marked = set(matches)
        for shown in islice(shown_rows(tree.root, limits, wanted), 1 if depth else 0, None):
            if isinstance(shown, Gap):
                yield _gap(run, shown, depth)
                continue
            child = self._open_child(shown, limits)
            limit = shown.limit if child is None else 1
            yield _row(run, shown.row) | {"depth": depth + shown.depth, "limit": limit, "isMatch": shown.row in marked}
            if child is not None and shown.row.step is not None:
                yield from self.rows(shown.row.step.child_run, child, depth + shown.depth, [])

    def _leads_to_selection(self, row: CallNode) -> bool:
        child = row.step.child_run if row.step else ""
        return bool(child) and f"{self._step_run}_".startswith(f"{child}_")

    def _open_child(self, shown: ShownRow, limits: dict[CallNode, int]) -> CallTree | None:
        """Returns the tree of the run that a step has started, if the viewer wants to see it."""
        step = shown.row.step
        if step is None or not step.child_run or not limits.get(shown.row, self._leads_to_selection(shown.row)):
            return None
        self._child_runs += 1
        if self._child_runs > CHILD_RUNS_MAX:
            note_gap(f"Only {CHILD_RUNS_MAX} child runs can be open at a time.")
            return None
        with ignoring(NOT_FOUND, PERMISSION_DENIED), run_calls(self._client, run_id_of(step.child_run)) as calls:
            return calls.tree()
        note_gap(f"The run {step.child_run} was deleted, or you may not read it.")
        return None


def _limit(text: str, run: str) -> tuple[tuple[str, str], int]:
    """Parses `ROW:LIMIT` or `RUN/ROW:LIMIT`. Raises RequestError."""
    place, _, limit = text.rpartition(":")
    if not (place and limit.isascii() and limit.isdecimal() and len(limit) < 10):
        raise RequestError(400, "no row", f"{text[:50]!r} names no row of the tree.")
    of, _, id = place.rpartition("/")
    return (of or run, id), int(limit)


def _most_urgent(root: CallNode) -> CallNode:
    """Returns the row at which the run has failed, or else its first open step, or else the workflow itself."""
    row = root
    while row.kind != "step":
        failed = [child for child in row.children if not child.is_handled] if not root.is_handled else []
        urgent = failed[-1:] or [child for child in row.children if child.open]
        if not urgent:
            break
        row = urgent[0]
    return row


def _searched_text(row: CallNode) -> str:
    return f"{row.name}({row.arguments}) {row.result} {row.note} {row.error}".casefold()


def _duration(row: CallNode) -> int:
    return (row.ended or row.started) - row.started


def _row(run: str, row: CallNode) -> dict[str, Any]:
    step, frame = row.step, row.frame
    described: dict[str, Any] = {
        "run": run,
        "id": row.id,
        "kind": row.kind,
        "name": row.name,
        "arguments": row.arguments,
        "result": row.result,
        "summary": summary(row),
        "error": truncate(row.error, LIST_TEXT_MAX),
        "status": row.status,
        "isHandled": row.is_handled,
        "hasFailures": row.failed > 0,
        "started": row.started,
        "ended": row.ended,
        "children": len(row.children),
        "source": frame and {"function": frame.function, "file": frame.file, "line": frame.line, "text": frame.text},
        "step": None,
    }
    if step is not None:
        place = {"thread": step.thread, "position": step.position, "kind": step.kind}
        described["step"] = place | {"node": f"{step.thread_spec} {step.node}", "childRun": step.child_run}
    return described


def _gap(run: str, gap: Gap, depth: int) -> dict[str, Any]:
    ends = [row.ended for row in gap.rows if row.ended is not None]
    return {
        "run": run,
        "id": f"{gap.parent.id}+{gap.index}",
        "kind": "gap",
        "depth": depth + gap.depth,
        "summary": gap_summary(gap),
        "started": gap.rows[0].started,
        "ended": max(ends) if len(ends) == len(gap.rows) else None,
        "parent": gap.parent.id,
        "index": gap.index,
    }


def view_log(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the latest entries of the log of the run `id`: those that contain `find`, and belong to the `row`.

    `before` is the number of an entry, from 0. Only earlier ones are returned then.
    """
    with run_calls(client, query.run_id()) as calls:
        entries, is_complete = run_log(calls.records), calls.is_complete
        row = calls.tree().find(query.text("row")) if query.text("row") else None
    if row is not None and row.kind != "workflow":
        steps = {below.step.key for below in row.walk() if below.step is not None}
        entries = [entry for entry in entries if entry.step in steps]
    if text := query.text("find").strip().casefold():
        entries = [entry for entry in entries if text in f"{entry.task} {entry.level} {entry.text}".casefold()]
    end = min(len(entries), query.number("before") or len(entries))
    first = max(0, end - min(query.number("limit") or ENTRIES_MAX, ENTRIES_MAX))
    shown = list(map(_entry, entries[first:end]))
    return {"entries": shown, "first": first, "total": len(entries), "isComplete": is_complete}


def _entry(entry: LogEntry) -> dict[str, Any]:
    return entry.to_json() | {"time": entry.time, "text": truncate(entry.text, ENTRY_TEXT_MAX)}
