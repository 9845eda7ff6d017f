"""The limits on the page "Tasks": how much runs and waits, in total and by customer or another value."""

from __future__ import annotations

from typing import Any

from littlehorse.admin.admin_pb2 import (
    Limit,
    LimitUse,
    ListLimitsRequest,
    ListLimitsResponse,
    ListLimitUseRequest,
    ListLimitUseResponse,
)
from littlehorse.dashboard.gaps import note_gap
from littlehorse.dashboard.server_client import ServerClient
from littlehorse.definitions.limit import has_numbers, starts_text

# Maximum number of values per page, those with the longest queues.
VALUES_MAX = 100


def limits(client: ServerClient) -> list[dict[str, Any]]:
    """Lists the limits that have numbers, with what runs and waits; nothing if the user may not read them."""

    def read() -> tuple[ListLimitsResponse, ListLimitUseResponse]:
        uses = client.call_admin("ListLimitUse", ListLimitUseRequest(count=1000))
        return client.call_admin("ListLimits", ListLimitsRequest()), uses

    found = []
    for defined, in_use in client.list_if_permitted(read):
        uses = {use.limit: use for use in in_use.uses}
        found += [_limit(limit, uses.get(limit.name, LimitUse())) for limit in defined.limits if has_numbers(limit)]
    return sorted(found, key=lambda limit: -int(limit["waiting"]))


def values(client: ServerClient, name: str) -> list[dict[str, Any]]:
    """Lists what runs and waits for each value of a limit, the longest queue first."""
    request = ListLimitUseRequest(limit=name, count=VALUES_MAX + 1)
    found: ListLimitUseResponse = client.call_admin("ListLimitUse", request)
    if len(found.uses) > VALUES_MAX:
        note_gap(f"Only the {VALUES_MAX} values with the longest queues are included.")
    return [{"value": use.value, **_numbers(use)} for use in found.uses[:VALUES_MAX]]


def _limit(limit: Limit, use: LimitUse) -> dict[str, Any]:
    return {
        "name": limit.name,
        "task": limit.task,
        "workflow": limit.workflow,
        "by": limit.by,
        "runningMax": limit.running if limit.HasField("running") else None,
        "startsMax": starts_text(limit),
        **_numbers(use),
    }


def _numbers(use: LimitUse) -> dict[str, int]:
    return {"running": use.running, "started": use.starts, "waiting": use.waiting}
