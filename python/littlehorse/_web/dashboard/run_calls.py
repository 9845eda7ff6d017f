"""Keeps the steps of the runs whose pages are open, so that an update fetches only what may have changed."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.calls.build import call_tree
from littlehorse._runs.calls.model import CallTree
from littlehorse._runs.calls.reader import RunReader
from littlehorse._runs.calls.records import RunRecords
from littlehorse._runs.story.run_data import count_steps
from littlehorse._web.dashboard.gaps import note_gap
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import WfRun, WfRunId

PORTION_SECONDS = 1.0
"""A request reads steps for this time. Then the page shows what is there, and requests more."""
LARGE_STEPS_MIN = 10_000
"""Number of NodeRuns from which a run counts as large. Each takes up to a kilobyte, so few large runs are kept."""
STEPS_MAX = 400_000
"""Number of NodeRuns after which no more are read."""


class RunCalls:
    """The records of one run, and their tree."""

    def __init__(self, client: ServerClient, run: WfRun) -> None:
        self.lock = threading.Lock()
        self._client = client
        self._reader = RunReader(run)
        self._tree: CallTree | None = None
        self._tree_changes = -1

    @property
    def records(self) -> RunRecords:
        """The steps that have been read."""
        return self._reader.records

    @property
    def is_complete(self) -> bool:
        """Whether all existing steps have been read, or the maximum number of steps has been reached."""
        return self._reader.is_complete or len(self.records.steps) >= STEPS_MAX

    def advance(self, run: WfRun) -> None:
        """Reads a further portion."""
        if len(self.records.steps) < STEPS_MAX:
            self._reader.advance(self._client.call, run, PORTION_SECONDS)
        else:
            self.records.run = run
            note_gap("This run has too many steps to show them all. `lh runs describe` reads the whole run.")

    def tree(self) -> CallTree:
        """Returns the tree of the steps that have been read."""
        if self._tree is None or self._tree_changes != self._reader.changes:
            client = self._client
            self._tree = call_tree(self.records, lambda id: (client.wf_spec(id), client.program(id)))
            self._tree_changes = self._reader.changes
        return self._tree


@contextmanager
def run_calls(client: ServerClient, id: WfRunId) -> Iterator[RunCalls]:
    """Reads a further portion of a run. Its records do not change during the block; a tree never does."""
    run: WfRun = client.call(RPC.GetWfRun, id)
    cache = client.large_runs if count_steps(run) >= LARGE_STEPS_MIN else client.small_runs
    calls = cache.get(id.SerializeToString(deterministic=True), lambda: RunCalls(client, run))
    with calls.lock:
        calls.advance(run)
        yield calls
