"""Finds the work that would fail without a TaskDef: its open tasks, and open runs and schedules of its workflows."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.lookup import find
from littlehorse._connection.reads import all_results
from littlehorse._connection.rpc_table import RPC
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    HALTED,
    HALTING,
    RUNNING,
    STARTING,
    TASK_PENDING,
    TASK_RUNNING,
    TASK_SCHEDULED,
    GetLatestWfSpecRequest,
    SearchScheduledWfRunRequest,
    SearchTaskRunRequest,
    SearchWfRunRequest,
    SearchWfSpecRequest,
    WfSpecId,
)

_NAMED_MAX = 3
"""Number of runs or schedules that a line names. One more is searched, to find out whether there are others."""


def work_that_needs(connection: Connection, task_def: str) -> list[str]:
    """Returns one line for each kind of work, with examples. An open run counts even if it has passed the step."""
    searches = (
        SearchTaskRunRequest(task_def_name=task_def, status=status, limit=_NAMED_MAX + 1)
        for status in (TASK_SCHEDULED, TASK_PENDING, TASK_RUNNING)
    )
    tasks = (id for search in searches for id in connection.call(RPC.SearchTaskRun, search).results)
    lines = [_line("open tasks, in the runs", (run_name(id.wf_run_id) for id in tasks))]
    for name, versions in _users(connection, task_def).items():
        lines.append(_line(f"open runs of {name}", _open_runs(connection, name, versions)))
        lines.append(_line(f"schedules of {name}", _schedules(connection, name, versions)))
    return [line for line in lines if line]


def _line(kind: str, ids: Iterable[str]) -> str:
    found: list[str] = []
    for id in ids:
        if id not in found:
            found.append(id)
        if len(found) > _NAMED_MAX:
            return f"{kind}: {', '.join(found[:_NAMED_MAX])} and more"
    return f"{kind}: {', '.join(found)}" if found else ""


def _users(connection: Connection, task_def: str) -> dict[str, list[WfSpecId]]:
    """Returns the versions of WfSpecs that have a step with the task, by name."""
    users = defaultdict(list)
    for id in all_results(connection.call, RPC.SearchWfSpec, SearchWfSpecRequest(task_def_name=task_def)):
        users[id.name].append(id)
    return users


def _open_runs(connection: Connection, name: str, versions: list[WfSpecId]) -> Iterator[str]:
    for status in (STARTING, RUNNING, HALTING, HALTED):
        request = SearchWfRunRequest(wf_spec_name=name, status=status, limit=_NAMED_MAX + 1)
        if not connection.call(RPC.SearchWfRun, request).results:  # saves a search for each version
            continue
        for version in versions:
            request.wf_spec_major_version, request.wf_spec_revision = version.major_version, version.revision
            yield from map(run_name, connection.call(RPC.SearchWfRun, request).results)


def _schedules(connection: Connection, name: str, versions: list[WfSpecId]) -> Iterator[str]:
    """Yields the schedules that were created for one of the versions, and all if the latest is one of them."""
    latest = find(connection, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name))
    requests = [SearchScheduledWfRunRequest(wf_spec_name=name)]
    if latest is None or latest.id not in versions:
        requests = [
            SearchScheduledWfRunRequest(wf_spec_name=name, major_version=id.major_version, revision=id.revision)
            for id in versions
        ]
    for request in requests:
        yield from (id.id for id in connection.call(RPC.SearchScheduledWfRun, request).results)
