"""Lists the causes of a workflow's failed runs, for a repair whose `--cause` has matched none."""

from __future__ import annotations

from collections import Counter

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.lookup import if_permitted
from littlehorse.connection.admin.admin_pb2 import CountWfRunsRequest, CountWfRunsResponse, CreateRepairRequest
from littlehorse.model import ERROR
from littlehorse.runs.story.error_causes import is_cause_cut, pasted_cause

_CAUSES_MAX = 10
"""Maximum number of listed causes, so that they fit on the screen together with the repair."""


def present_causes(connection: Connection, repair: CreateRepairRequest) -> list[str]:
    """Returns lines with the most frequent causes, each in a form that `--cause` takes; none if there is no cause."""
    if not repair.cause:
        return []
    request = CountWfRunsRequest(wf_spec=repair.wf_spec, all_days=True, by_cause=True)
    status = repair.search.status if repair.search.HasField("status") else ERROR
    counts: Counter[str] = Counter()
    inexact = set()
    reply = if_permitted(lambda: connection.call_admin("CountWfRuns", request), otherwise=CountWfRunsResponse())
    for failure in reply.failures:
        if failure.status == status and failure.cause:
            # The server counts errors by their beginning, which would also select runs whose errors end differently.
            is_cut = is_cause_cut(failure.last_message)
            cause = f"{failure.step}: {pasted_cause(failure.last_message) if is_cut else failure.cause}"
            counts[cause] += failure.runs
            if is_cut and failure.runs > 1:
                inexact.add(cause)
    lines = [
        f"{'≤' * (cause in inexact) + str(runs):>7} {'run ' if runs == 1 else 'runs'}  {cause}"
        for cause, runs in counts.most_common(_CAUSES_MAX)
    ]
    if len(counts) > _CAUSES_MAX:
        lines.append(f"and {len(counts) - _CAUSES_MAX} more")
    return [f"Failed runs of {repair.wf_spec} have these causes; --cause takes a whole one:", *lines] if lines else []
