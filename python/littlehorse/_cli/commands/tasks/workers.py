"""`lh workers`: lists the workers of the tenant, with the tasks and workflows that each one executes."""

from __future__ import annotations

import argparse
from collections import defaultdict

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, Table
from littlehorse._cli.input.values import time_text
from littlehorse._cli.owners import add_application_filter, keep_owned
from littlehorse._connection.reads import PERMISSION_DENIED, all_results, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse.model import SearchTaskDefRequest, TaskWorkerGroup, TaskWorkerMetadata

_OF_WORKFLOW = f"-{COMPUTING_TASK}"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh workers`."""
    add_application_filter(parser)


def workers(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetTaskWorkerGroup for each TaskDef. The JSON has these groups by the names of their TaskDefs."""
    groups: dict[str, TaskWorkerGroup] = {}
    served: defaultdict[str, dict[str, TaskWorkerMetadata]] = defaultdict(dict)
    ids = all_results(connection.call, RPC.SearchTaskDef, SearchTaskDefRequest())
    keep_owned(connection, arguments.application, ids, lambda id: ("task", id.name))
    for id in ids:
        if (group := find(connection.call, RPC.GetTaskWorkerGroup, id, PERMISSION_DENIED)) is not None:
            groups[id.name] = group
            for worker, metadata in group.task_workers.items():
                served[worker][id.name] = metadata
    table = Table(["WORKER", "LAST SEEN", "WORKFLOWS", "TASKS"], complete=["WORKER", "WORKFLOWS", "TASKS"])
    for worker, names in sorted(served.items()):
        seen = max((each.latest_heartbeat for each in names.values()), key=lambda time: time.ToNanoseconds())
        workflows = [name.removesuffix(_OF_WORKFLOW) for name in names if name.endswith(_OF_WORKFLOW)]
        tasks = [name for name in names if not name.endswith(COMPUTING_TASK)]
        table.rows.append([worker, time_text(seen), ", ".join(workflows), ", ".join(tasks)])
    return CommandResult(groups, [table])
