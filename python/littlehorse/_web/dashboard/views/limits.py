"""Limits: how much runs and waits, in total and by customer or another value, and which listed runs they delay."""

from __future__ import annotations

from typing import Any

import grpc

from littlehorse._connection.admin.admin_pb2 import (
    Limit,
    LimitUse,
    ListLimitsRequest,
    ListLimitUseRequest,
    ListLimitUseResponse,
)
from littlehorse._connection.reads import PERMISSION_DENIED, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import has_numbers, is_pause, rate_text
from littlehorse._web.dashboard.gaps import note_gap
from littlehorse._web.dashboard.server_client import ServerClient

# Maximum number of values per page, those with the longest queues.
VALUES_MAX = 100


def limits(client: ServerClient) -> list[dict[str, Any]]:
    """Lists the limits that have numbers, with what runs and waits; nothing if the user may not read them."""
    with ignoring(PERMISSION_DENIED):
        if defined := client.call_admin(RPC.ListLimits, ListLimitsRequest()).limits:
            uses = {use.limit: use for use in client.call_admin(RPC.ListLimitUse, ListLimitUseRequest(count=1000)).uses}
            found = [_limit(limit, uses.get(limit.name, LimitUse())) for limit in defined if has_numbers(limit)]
            return sorted(found, key=lambda limit: -int(limit["waiting"]))
    return []


def paused_tasks(client: ServerClient) -> set[str]:
    """Returns the names of the paused tasks; none if the user may not read limits."""
    with ignoring(PERMISSION_DENIED):
        defined = client.call_admin(RPC.ListLimits, ListLimitsRequest()).limits
        return {limit.task for limit in defined if is_pause(limit.name)}
    return set()


def values(client: ServerClient, name: str) -> list[dict[str, Any]]:
    """Lists what runs and waits for each value of a limit, the longest queue first."""
    request = ListLimitUseRequest(limit=name, count=VALUES_MAX + 1)
    found: ListLimitUseResponse = client.call_admin(RPC.ListLimitUse, request)
    if len(found.uses) > VALUES_MAX:
        note_gap(f"Only the {VALUES_MAX} values with the longest queues are included.")
    return [{"value": use.value, **_numbers(use)} for use in found.uses[:VALUES_MAX]]


def name_limits(client: ServerClient, rows: list[dict[str, Any]]) -> None:
    """Adds limits to the wait reasons of rows of runs, with two calls for all of them.

    Whether one task waits for its turn or for a worker would cost a call per row. So its row says only that it is
    queued, and how many tasks the limit holds back. The page of the run has the exact reason.
    """
    starting = [row for row in rows if row["status"] == "STARTING"]
    queued = [row["stands"] for row in rows if row["stands"] and row["stands"]["kind"] in ("queue", "no worker")]
    full = _full_limits(client) if starting or queued else []
    for row in starting:
        names = [limit["name"] for limit in full if limit["workflow"] == row["workflow"]]
        # 03/E-222. A rescued child waits for the limit of an ancestor.
        words = f"waits for limit {' or '.join(names)}" if names else "waits for a limit"
        row["stands"] = {"kind": "turn", "subject": "", "words": words, "moment": None, "since": None}
    for wait in queued:
        tasks = {wait["subject"], wait["taskDef"]}
        if own := [limit for limit in full if tasks.intersection(limit["task"].split(", "))]:
            state = wait["words"] if wait["kind"] == "no worker" else f"{wait['subject']} is queued"
            wait.update(words=f"{state}; {', '.join(map(_held_back, own))}", moment=None)


def _full_limits(client: ServerClient) -> list[dict[str, Any]]:
    """Lists the limits for which something waits. A list of runs is useful without them, too."""
    with ignoring(grpc.StatusCode.UNAVAILABLE):
        return [limit for limit in limits(client) if limit["waiting"] or limit["isPause"]]
    note_gap("Limits cannot be read at the moment, so the list does not say which tasks they delay.")
    return []


def _held_back(limit: dict[str, Any]) -> str:
    if limit["isPause"]:
        return "the task is paused"
    return f"limit {limit['name']} holds back {limit['waiting']:,} task{'' if limit['waiting'] == 1 else 's'}"


def _limit(limit: Limit, use: LimitUse) -> dict[str, Any]:
    return {
        "name": limit.name,
        "isPause": is_pause(limit.name),
        "task": limit.task and ", ".join([limit.task, *limit.shared_with]),
        "workflow": limit.workflow and ", ".join([limit.workflow, *limit.shared_with]),
        "by": limit.by,
        "waitingByTask": dict(use.waiting_by_task),
        "runningMax": limit.running if limit.HasField("running") else None,
        "startsMax": rate_text(limit),
        **_numbers(use),
    }


def _numbers(use: LimitUse) -> dict[str, int]:
    return {"running": use.running, "started": use.starts, "waiting": use.waiting}
