"""`lh __names KIND PREFIX`: prints the names that the Tab key offers for a workflow, a task or a run."""

from __future__ import annotations

import re

import grpc

from littlehorse.cli.access.connection import Connection, ConnectionSettings
from littlehorse.cli.errors import CliError
from littlehorse.definitions.spec_extensions import COMPUTING_TASK
from littlehorse.model import SearchTaskDefRequest, SearchWfRunRequest, SearchWfSpecRequest
from littlehorse.text.run_ids import run_name

_CALL_SECONDS = 2.0
"""A person waits at the prompt."""
_DEFINITIONS_MAX = 1000
_RUNS_MAX = 100
_PLAIN_WORD = re.compile(r"[\w.-]+", re.ASCII)
"""A shell expands what it is offered, so nothing else is printed."""


def print_names(kind: str, prefix: str = "") -> int:
    """Prints a name on each line. Returns 1 if the server cannot be asked: a message would garble the prompt."""
    try:
        with Connection(ConnectionSettings.read()) as connection:
            names = _names(connection, kind, prefix)
    except (CliError, grpc.RpcError):
        return 1
    for name in dict.fromkeys(names):
        if name.startswith(prefix) and _PLAIN_WORD.fullmatch(name):
            print(name)
    return 0


def _names(connection: Connection, kind: str, prefix: str) -> list[str]:
    """Returns names of definitions, or the ids of the latest runs."""
    if kind == "RUN":
        rows = connection.call("ListWfRuns", SearchWfRunRequest(limit=_RUNS_MAX), _CALL_SECONDS).rows
        return [run_name(row.wf_run.id) for row in rows]
    rpc, request = ("SearchTaskDef", SearchTaskDefRequest) if kind == "TASK" else ("SearchWfSpec", SearchWfSpecRequest)
    found = connection.call(rpc, request(prefix=prefix or None, limit=_DEFINITIONS_MAX), _CALL_SECONDS).results
    return [it.name for it in found if not it.name.endswith(COMPUTING_TASK)]
