"""Chooses the runs from which the diagram of a workflow takes its times and shares (08/E-8240).

The server draws the sample from its index, where each of the newest runs has the same chance, whenever it has started.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from littlehorse._connection.admin.run_query_pb2 import RunQuery
from littlehorse._runs.search.query import with_query
from littlehorse._runs.story.run_data import count_steps
from littlehorse._web.dashboard.run_pages import fetch_page
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import SearchWfRunRequest, WfRun

RUNS_MAX = 100
"""A share from this many runs is accurate to about ten percentage points."""
EXAMINED_MAX = 10_000
"""Number of the newest runs from which a sample is drawn. Reading their index entries takes a tenth of a second."""
STEPS_MAX = 10_000
"""A sample of long runs ends once it has this many steps, each of which has to be read."""
_DEVIATIONS = 1.96
"""A share is within this many standard deviations in 19 of 20 samples."""


@dataclass(frozen=True, slots=True)
class Sample:
    """Some of the newest `population` runs that match a search. With `has_older`, further runs match."""

    runs: list[WfRun]
    population: int
    has_older: bool

    @property
    def is_complete(self) -> bool:
        """Whether it has all runs that match."""
        return len(self.runs) >= self.population and not self.has_older

    def margin(self, deciders: int) -> int:
        """Returns by how many percentage points a share of this many of its runs may be off."""
        unsampled = max(0.0, 1 - len(self.runs) / max(self.population, 1))
        return min(100, math.ceil(100 * _DEVIATIONS * math.sqrt(unsampled / (4 * max(deciders, 1)))))


def sample_of(client: ServerClient, search: SearchWfRunRequest, *, with_oldest: bool = False) -> Sample:
    """Returns a random sample. With `with_oldest`, the oldest run that matches takes the place of one of its runs."""
    page = fetch_page(client, with_query(search, RunQuery(sampled_runs=EXAMINED_MAX)), RUNS_MAX)
    runs = [it.found.wf_run for it in page.runs]
    if with_oldest and runs:
        oldest = [it.found.wf_run for it in fetch_page(client, search, 1, newest_first=False).runs]
        runs = [*oldest, *(run for run in runs if all(run.id != it.id for it in oldest))][:RUNS_MAX]
    affordable: list[WfRun] = []
    steps = 0
    for run in runs:
        if steps < STEPS_MAX:
            affordable.append(run)
            steps += count_steps(run)
    return Sample(affordable, max(page.count or 0, len(runs)), has_older=bool(page.bookmark))
