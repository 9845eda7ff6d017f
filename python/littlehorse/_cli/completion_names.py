"""`lh __names KIND PREFIX`: prints the names that the Tab key offers for a workflow, a task or a run.

For the kind INPUT, PREFIX is the command line up to the cursor, which ends in the value of `--var`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence

import grpc

from littlehorse._cli.access.connection import Connection, ConnectionSettings
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.parameters import fetch_parameters
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    GetLatestWfSpecRequest,
    SearchTaskDefRequest,
    SearchWfRunRequest,
    SearchWfSpecRequest,
    TaskDefId,
    WfSpec,
    WfSpecId,
)

_CALL_SECONDS = 2.0
"""A person waits at the prompt."""
_DEFINITIONS_MAX = 1000
_RUNS_MAX = 100
_PLAIN_WORD = re.compile(r"[\w.-]+(=[\w.-]*)?", re.ASCII)
"""A shell expands what it is offered, so nothing else is printed."""


def print_names(kind: str, prefix: str = "") -> int:
    """Prints a name on each line. Returns 1 if the server cannot be asked: a message would garble the prompt."""
    *words, last = prefix.split(" ")
    prefix = last.removeprefix("--var=") if kind == "INPUT" else prefix
    try:
        with Connection(ConnectionSettings.read()) as connection:
            names = _inputs(connection, words, prefix) if kind == "INPUT" else _names(connection, kind, prefix)
    except CliError, grpc.RpcError:
        return 1
    for name in dict.fromkeys(names):
        if name.startswith(prefix) and _PLAIN_WORD.fullmatch(name):
            print(name)
    return 0


def _names(connection: Connection, kind: str, prefix: str) -> list[str]:
    """Returns names of definitions, or the ids of the latest runs."""
    if kind == "RUN":
        rows = connection.call(RPC.ListWfRuns, SearchWfRunRequest(limit=_RUNS_MAX), _CALL_SECONDS).rows
        return [run_name(row.wf_run.id) for row in rows]
    found: Sequence[TaskDefId | WfSpecId]
    if kind == "TASK":
        tasks = SearchTaskDefRequest(prefix=prefix or None, limit=_DEFINITIONS_MAX)
        found = connection.call(RPC.SearchTaskDef, tasks, _CALL_SECONDS).results
    else:
        workflows = SearchWfSpecRequest(prefix=prefix or None, limit=_DEFINITIONS_MAX)
        found = connection.call(RPC.SearchWfSpec, workflows, _CALL_SECONDS).results
    return [it.name for it in found if not it.name.endswith(COMPUTING_TASK)]


def _inputs(connection: Connection, words: list[str], prefix: str) -> list[str]:
    """Returns `name=` for each input of the workflow that the words name, or `name=choice` once it has a name."""
    from littlehorse._values.readers.schema_values import members_of
    from littlehorse.client.catalog.workflow import Workflow  # these are slow to import

    wf_spec = _named_workflow(connection, words)
    parameters = None if wf_spec is None else fetch_parameters(connection, wf_spec)
    schema = parameters.schema if parameters else Workflow(wf_spec or WfSpec()).schema
    name, mark, _ = prefix.partition("=")
    if not mark:
        return [f"{each}=" for each in schema["properties"]]
    members = members_of(schema["properties"].get(name, {}), schema)
    choices = [it for each in members for it in each.get("enum", [True, False] * (each.get("type") == "boolean"))]
    return [f"{name}={it if isinstance(it, str) else json.dumps(it)}" for it in choices if it is not None]


def _named_workflow(connection: Connection, words: list[str]) -> WfSpec | None:
    """Returns the latest version of the workflow whose name is the last word before the flags."""
    flags = next((at for at, word in enumerate(words) if word.startswith("-")), len(words))
    name = next(filter(None, reversed(words[2:flags])), "")
    return connection.call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name), _CALL_SECONDS) if name else None
