"""The page "Repairs": changes of many runs by the server, with the result for each run, and a preview."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any

from littlehorse._connection.admin.admin_pb2 import (
    GetRepairRequest,
    ListRepairsRequest,
    ListRepairsResponse,
    Repair,
    RepairPreview,
    WfRunHistory,
)
from littlehorse._connection.admin.repair_outcome import is_incomplete
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.rerun.relatives import Relative, omission, relatives_of
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.story.outcome import outcome_of, root_failure
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._web.dashboard.gaps import first_of, note_gap
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rescue_choices import is_outdated, rescue_choices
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
# The server takes this many ids in place of filters.
LISTED_MAX = 100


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
    has_failed_trial = found.state == "stopped" and found.does == "rescue" and bool(found.results)
    can_migrate = has_failed_trial and not found.migrates and is_outdated(client.call, run_id_of(found.results[-1].run))
    return _repair(found) | {"told": results, "canMigrate": can_migrate}


def view_plan(client: ServerClient, query: Query) -> dict[str, Any]:
    """Previews the runs that a repair with the filters of a list would change: their number, and the newest of them.

    `isMore` is True if not all runs were examined. `refusal` says why the newest one cannot be rescued. With `does` =
    `rerun`, and possibly `force`, `wereRerun` counts the runs that are left out because they have been rerun already.
    If the server cannot select by these filters, `runs` has the ids with which the repair is created (07/E-8251).
    """
    query.required_text("workflow")
    search = request_of(client, _with_one_status(query))
    found: list[ListedRun] = []
    examined = 0
    needs_ids = bool(query.text("title") or query.text("error"))
    for page in fetch_pages(client, search, _AT_ONCE):
        examined += page.examined
        needs_ids |= bool(page.lenient_filters)
        found += matching(page.runs, query)
        if examined >= LOOKED_AT_MAX:
            break
    omissions = _omissions(client, found, force=bool(query.text("force"))) if query.text("does") == "rerun" else {}
    found = [it for it in found if not omissions.get(run_name(it.found.wf_run.id)) and not _is_taken_over(it)]
    if needs_ids and len(found) > LISTED_MAX:
        text = f"A repair can take {LISTED_MAX} runs that match a title, an error or another spelling. Narrow the list."
        raise RequestError(400, "too many", text)
    if needs_ids and page.bookmark:
        note_gap(f"Only the newest {examined:,} runs were examined. Filter the list by time to repair older ones.")
    may_be_rescued = found and search.status in (ERROR, EXCEPTION)
    choices = rescue_choices(client.call, found[0].found.wf_run) if may_be_rescued else None
    ways = choices.to_json() if choices else {"refusal": "", "canForce": False, "isOutdated": False}
    if choices and not ways["isOutdated"]:  # the oldest run is the most likely to have an earlier version
        oldest = rescue_choices(client.call, found[-1].found.wf_run)
        ways["isOutdated"] = oldest is not None and oldest.to_json()["isOutdated"]
    return ways | {
        "hasNothingToSkip": choices is not None and choices.plan.has_nothing_to_skip and _has_one_cause(found),
        "count": len(found),
        "isMore": bool(page.bookmark) and not needs_ids,
        "rows": [run.row() for run in found[:MOST]],
        "runs": [run_name(it.found.wf_run.id) for it in reversed(found)] if needs_ids else None,
        "wereRerun": sum(reason == "done" for reason in omissions.values()),
    }


def _has_one_cause(runs: list[ListedRun]) -> bool:
    failures = (root_failure(run.found.wf_run) for run in runs)
    return len({failure and failure.cause_id for failure in failures}) == 1


def _is_taken_over(run: ListedRun) -> bool:
    return run.found.wf_run.status == ERROR and bool(outcome_of(run.found.wf_run).rerun)


def _omissions(client: ServerClient, found: list[ListedRun], *, force: bool) -> dict[str, str]:
    """Returns by the id of each selected run why a rerun leaves it out, if it does."""
    selected = {run_name(it.found.wf_run.id): it.found.wf_run for it in found}

    @cache
    def links(name: str) -> tuple[str | None, list[str]]:
        history = client.find(RPC.GetWfRunHistory, run_id_of(name)) or WfRunHistory()
        origin = run_name(history.origin.wf_run_id) if history.HasField("origin") else None
        return origin, [run_name(id) for id in history.reruns]

    def relatives(name: str) -> Iterator[Relative]:
        own = selected[name].start_time.ToMilliseconds(), name
        for other in relatives_of(name, links):
            if (run := selected.get(other) or client.find(RPC.GetWfRun, run_id_of(other))) is not None:
                yield Relative(run.status, (run.start_time.ToMilliseconds(), other) < own, other in selected)

    return {name: omission(run.status, relatives(name), force=force) for name, run in selected.items()}


def search_of(client: ServerClient, query: Query) -> SearchWfRunRequest:
    """Returns the search of a repair. Raises RequestError for a filter that the server would ignore."""
    if query.text("error"):
        text = "A repair cannot select runs by a part of their error. Select them in the list, or repair a cause."
        raise RequestError(400, "bad request", text)
    if query.text("title"):
        raise RequestError(400, "bad request", "A repair cannot select runs by their title. Select them in the list.")
    return request_of(client, _with_one_status(query), ignores_case=False)


def _with_one_status(query: Query) -> Query:
    if len(query.names("status")) > 1:
        raise RequestError(400, "bad request", "A repair selects the runs of one status. Choose one in the list.")
    return query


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
        "cause": found.cause_text or found.cause,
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
