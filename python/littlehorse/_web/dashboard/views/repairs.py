"""The page "Repairs": changes of many runs by the server, with the result for each run, and a preview."""

from __future__ import annotations

from typing import Any

from littlehorse._connection.admin.admin_pb2 import (
    GetRepairRequest,
    ListRepairsRequest,
    ListRepairsResponse,
    Repair,
    RepairPreview,
)
from littlehorse._connection.admin.repair_outcome import is_incomplete
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._web.dashboard.gaps import first_of
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rescue_choices import rescue_choices
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.run_pages import ListedRun, fetch_pages
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views.runs import matching, request_of
from littlehorse.model import ERROR, EXCEPTION, SearchWfRunRequest

# Maximum number of repairs and runs per page; `lh repairs list` shows all.
MOST = 50
_AT_ONCE = 100
# A preview should count all runs, so more are examined than for a list.
LOOKED_AT_MAX = 1000


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Lists the latest repairs, without the results for each run."""
    found: ListRepairsResponse = client.call_admin(RPC.ListRepairs, ListRepairsRequest(brief=True))
    return {"repairs": [_repair(repair) for repair in first_of(found.repairs, MOST, "repairs")]}


def unfinished(client: ServerClient) -> list[dict[str, Any]]:
    """Lists the repairs that are not done, even if many finished repairs are newer."""
    found: ListRepairsResponse = client.call_admin(RPC.ListRepairs, ListRepairsRequest(brief=True))
    return first_of([it for it in map(_repair, found.repairs) if it["state"] != "done"], MOST, "repairs in progress")


def view_one(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the repair `id` with its progress and the results for the latest runs, or `all`, the last one first."""
    request = GetRepairRequest(id=query.required_text("id"), all_results=bool(query.text("all")))
    found: Repair = client.call_admin(RPC.GetRepair, request)
    results = [
        {name: to_json_value(getattr(run, name), LIST_TEXT_MAX) for name in ("run", "result", "text")}
        | ({"isPending": True} if run.is_pending else {})
        for run in reversed(found.results)
    ]
    return _repair(found) | {"told": results}


def view_plan(client: ServerClient, query: Query) -> dict[str, Any]:
    """Previews the runs that a repair with these filters would change: their number, and the newest of them.

    `isMore` is True if not all runs were examined. `refusal` says why the newest one cannot be rescued.
    """
    query.required_text("workflow")
    search = search_of(client, query)
    found: list[ListedRun] = []
    is_failed = search.status == ERROR
    examined = 0
    for page in fetch_pages(client, search, _AT_ONCE):
        examined += page.examined
        found += (it for it in matching(page.runs, query) if not outcome_of(it.found.wf_run).rerun or not is_failed)
        if examined >= LOOKED_AT_MAX:
            break
    rows = [run.row() for run in found[:MOST]]
    may_be_rescued = found and search.status in (ERROR, EXCEPTION)
    choices = rescue_choices(client.call, found[0].found.wf_run) if may_be_rescued else None
    ways = choices.to_json() if choices else {"refusal": "", "canForce": False, "isOutdated": False}
    if choices and not ways["isOutdated"]:  # the oldest run is the most likely to have an earlier version
        oldest = rescue_choices(client.call, found[-1].found.wf_run)
        ways["isOutdated"] = oldest is not None and oldest.to_json()["isOutdated"]
    return {"count": len(found), "isMore": bool(page.bookmark), "rows": rows} | ways


def search_of(client: ServerClient, query: Query) -> SearchWfRunRequest:
    """Returns the search of a repair. Raises RequestError for a filter that the server would ignore."""
    if query.text("error"):
        text = "A repair cannot select runs by a part of their error. Select them in the list, or repair a cause."
        raise RequestError(400, "bad request", text)
    if query.text("title"):
        raise RequestError(400, "bad request", "A repair cannot select runs by their title. Select them in the list.")
    if len(query.names("status")) > 1:
        raise RequestError(400, "bad request", "A repair selects the runs of one status. Choose one in the list.")
    return request_of(client, query, ignores_case=False)


def _repair(found: Repair) -> dict[str, Any]:
    numbers = {name: getattr(found, name) for name in ("rate", "good", "same", "other", "refused", "pending")}
    return numbers | {
        "id": found.id,
        "created": found.created_ms,
        "workflow": found.wf_spec,
        "does": found.does,
        "skips": found.skips,
        "migrates": found.migrates,
        "state": found.state,
        "isIncomplete": is_incomplete(found),
        "isEndedEarly": found.is_ended_early,
        "step": node_title(found.node),
        "cause": found.cause,
        "plan": found.plan,
        "from": node_title(found.step),
        "variables": list(found.variables),
        "open": len(found.watched),
        "choices": _choices(found),
        "preview": _preview(found.preview) if found.HasField("preview") else None,
    }


def _choices(found: Repair) -> list[str]:
    texts = {
        "with the latest version": found.migrates,
        "forced": found.force,
        f"only runs with the task {found.task.name}": found.HasField("task"),
    }
    return [text for text, is_chosen in texts.items() if is_chosen]


def _preview(preview: RepairPreview) -> dict[str, object]:
    repeats = [{"step": step, "runs": runs} for step, runs in sorted(preview.repeats.items())]
    return {"isComplete": preview.is_complete, "runs": preview.runs, "repeats": repeats}
