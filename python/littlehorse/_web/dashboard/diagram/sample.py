"""Chooses the runs from which the diagram of a workflow takes its times and shares.

If few runs match, the sample has all of them. Otherwise the time in which they started is divided into slices, each of
which contributes its newest runs. The cost is therefore the same for any number of stored runs.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import chain, zip_longest

from littlehorse._runs.story.run_data import count_steps
from littlehorse._web.dashboard.run_pages import fetch_page
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import SearchWfRunRequest, WfRun

RUNS_MAX = 100
"""A share from this many runs is accurate to about ten percentage points."""
STEPS_MAX = 10_000
"""A sample of long runs ends once it has this many steps, each of which has to be read."""
_SLICES_MAX = 8
# If slices have fewer runs than their part, the others are asked for more, up to this many times.
_ROUNDS_MAX = 3


@dataclass(frozen=True, slots=True)
class Sample:
    """Runs that match a search. With `is_complete`, no others do."""

    runs: list[WfRun]
    is_complete: bool


@dataclass(slots=True)
class _Slice:
    search: SearchWfRunRequest
    runs: list[WfRun]
    bookmark: str = ""


def sample_of(client: ServerClient, search: SearchWfRunRequest) -> Sample:
    """Returns a sample, which includes the oldest run."""
    oldest = fetch_page(client, search, RUNS_MAX, newest_first=False)
    runs = [it.found.wf_run for it in oldest.runs]
    if oldest.bookmark:
        first_ms = runs[0].start_time.ToMilliseconds() if runs else oldest.until
        spread = _spread(client, search, first_ms)
        runs = [*runs[:1], *(it for it in spread if not runs or it.id != runs[0].id)][:RUNS_MAX]
    affordable: list[WfRun] = []
    steps = 0
    for run in runs:
        if steps < STEPS_MAX:
            affordable.append(run)
            steps += count_steps(run)
    return Sample(affordable, is_complete=not oldest.bookmark and len(affordable) == len(runs))


def _spread(client: ServerClient, search: SearchWfRunRequest, first_ms: int) -> list[WfRun]:
    """Returns runs of all slices, taking the slices in turn."""
    newest = fetch_page(client, search, 1)
    last_ms = newest.runs[0].found.wf_run.start_time.ToMilliseconds() if newest.runs else newest.until
    slices = [_Slice(it, []) for it in _slice_searches(search, first_ms, last_ms)]
    unfinished = slices
    for _ in range(_ROUNDS_MAX):
        missing = RUNS_MAX - sum(len(it.runs) for it in slices)
        if missing <= 0 or not unfinished:
            break
        for part in unfinished:
            page = fetch_page(client, part.search, -(-missing // len(unfinished)), part.bookmark)
            part.runs += [it.found.wf_run for it in page.runs]
            part.bookmark = page.bookmark
        unfinished = [it for it in unfinished if it.bookmark]
    return [it for it in chain.from_iterable(zip_longest(*(it.runs for it in slices))) if it is not None]


def _slice_searches(search: SearchWfRunRequest, first_ms: int, last_ms: int) -> list[SearchWfRunRequest]:
    """The bounds are multiples of a power of two, so that most of a sample stays the same while new runs start."""
    width_ms = 1 << ((last_ms - first_ms) // _SLICES_MAX).bit_length()
    searches = []
    for start_ms in range(first_ms - first_ms % width_ms, last_ms + 1, width_ms):
        part = SearchWfRunRequest()
        part.CopyFrom(search)
        part.earliest_start.FromMilliseconds(max(start_ms, first_ms))
        part.latest_start.FromMilliseconds(start_ms + width_ms - 1)
        searches.append(part)
    return searches
