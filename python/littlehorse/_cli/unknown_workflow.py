"""Explains that a workflow does not exist, and suggests one with a similar name."""

from __future__ import annotations

import argparse
import difflib

import grpc

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.errors import CliError
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse.model import SearchWfSpecRequest, TaskDefId

_VERSIONS_MAX = 1000
"""Number of versions whose names are compared, which is the most that one search returns."""
_ADVICE = "To see what exists: lh workflows list"


def raise_if_unknown(connection: Connection, arguments: argparse.Namespace, error: grpc.RpcError) -> None:
    """Raises CliError if the error is about a missing workflow, or a missing version of one."""
    code, parameters = refusal_reason(error)
    name = parameters.get("name")
    if code != "NOT_FOUND" or parameters["kind"].lower() != "wfspec" or name is None:
        return
    searches = SearchWfSpecRequest(name=name, limit=1), SearchWfSpecRequest(limit=_VERSIONS_MAX)
    try:
        names = {it.name for search in searches for it in connection.call(RPC.SearchWfSpec, search).results}
    except grpc.RpcError:  # for example, the caller may not search; the original error is reported
        return
    if name not in names:
        near = [f"Did you mean {it}?" for it in difflib.get_close_matches(name, names, n=1, cutoff=0.75)]
        raise CliError(
            f"There is no workflow {name!r}. {_ADVICE}", details=_as_task(connection, name) or near
        ) from error
    if version := [str(it) for flag in ("major", "revision") if (it := getattr(arguments, flag, None)) is not None]:
        raise CliError(f"Workflow {name} has no version {'.'.join(version)}. {_ADVICE}") from error


def _as_task(connection: Connection, name: str) -> list[str]:
    """Suggests the workflow of a task's jobs, if a task has this name."""
    task = name.replace("_", "-")
    try:
        connection.call(RPC.GetTaskDef, TaskDefId(name=task))
    except grpc.RpcError:  # there is no such task, or the caller may not read it
        return []
    return [f"{task} is a task. To start or schedule it like a workflow, write task-{task}."]
