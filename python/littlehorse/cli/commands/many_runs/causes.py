"""Lists the causes of a workflow's failed runs, for a repair whose `--cause` has matched none."""

from __future__ import annotations

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.lookup import if_permitted
from littlehorse.connection.admin.admin_pb2 import CountWfRunsRequest, CountWfRunsResponse, CreateRepairRequest
from littlehorse.model import ERROR

_CAUSES_MAX = 10
"""Maximum number of listed causes, so that they fit on the screen together with the repair."""


def present_causes(connection: Connection, repair: CreateRepairRequest) -> list[str]:
    """Returns lines with the most frequent causes, each with the id that `--cause` takes; none if there is no cause."""
    if not repair.cause:
        return []
    request = CountWfRunsRequest(wf_spec=repair.wf_spec, all_days=True, by_cause=True)
    status = repair.search.status if repair.search.HasField("status") else ERROR
    reply = if_permitted(lambda: connection.call_admin("CountWfRuns", request), otherwise=CountWfRunsResponse())
    causes = sorted((it for it in reply.failures if it.status == status and it.cause), key=lambda it: -it.runs)
    lines = [
        f"{it.runs:>7} {'run ' if it.runs == 1 else 'runs'}  {it.cause_id}  {it.step}: {it.last_message}"
        for it in causes[:_CAUSES_MAX]
    ]
    if len(causes) > _CAUSES_MAX:
        lines.append(f"and {len(causes) - _CAUSES_MAX} more")
    head = f"Failed runs of {repair.wf_spec} have these causes, each with its latest error; --cause takes the id:"
    return [head, *lines] if lines else []
