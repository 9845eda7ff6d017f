"""Cancels a run with its child runs, and finds the `finally` blocks that a failed run would leave out (03/E-710)."""

from __future__ import annotations

from collections.abc import Sequence

from littlehorse._connection.admin.admin_pb2 import (
    CancelWfRunRequest,
)
from littlehorse._connection.reads import ABSENT_CODES, Call, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.run_data import fetch_history
from littlehorse.model import (
    ERROR,
    SearchWfRunRequest,
    WfRun,
    WfRunId,
)

_FAILED_CHILDREN_MAX = 50
"""Maximum number of failed child runs that are examined for pending `finally` blocks. Each takes a call."""


def execute(call: Call, request: CancelWfRunRequest) -> WfRun:
    """Cancels a run and returns it. It is RUNNING as long as its `finally` blocks run."""
    run: WfRun = call(RPC.CancelWfRun, request)
    return run


def pending_cleanup(call: Call, wf_run_id: WfRunId) -> list[str]:
    """Returns the `finally` blocks that are pending in a failed run and below it, as far as the caller may read.

    Those of a run that another one has taken over are left out, because a cancellation never executes them.
    """
    places: dict[str, None] = {}
    with ignoring(*ABSENT_CODES):
        history = fetch_history(call, wf_run_id)
        if history.HasField("taken_over_by"):
            return []
        places.update(dict.fromkeys(history.pending_cleanup))
        search = SearchWfRunRequest(
            parent_wf_run_id=wf_run_id, show_full_tree=True, status=ERROR, limit=_FAILED_CHILDREN_MAX
        )
        for child in call(RPC.SearchWfRun, search).results:
            places.update(dict.fromkeys(fetch_history(call, child).pending_cleanup))
    return list(places)


def skipped_cleanup(places: Sequence[str]) -> str:
    """Says which `finally` blocks a cancellation has skipped."""
    return f"The run had failed, so these `finally` blocks were not executed: {', '.join(places)}."
