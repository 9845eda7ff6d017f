"""Declares and reads the flags with which a repair selects the runs that a task has touched."""

from __future__ import annotations

import argparse

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.errors import CliError
from littlehorse._cli.lookup import find
from littlehorse._connection.admin.admin_pb2 import TaskFilter
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._values.readers.durations import second_text
from littlehorse._values.readers.timestamps import earliest, from_milliseconds, latest
from littlehorse.model import TaskDef, TaskDefId


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the flags."""
    group = parser.add_argument_group("runs that a task has touched")
    group.add_argument("--task", metavar="NAME", help="only runs that have executed this task, or whose children have")
    group.add_argument("--task-since", type=earliest, metavar="TIME", help="earliest time at which it was scheduled")
    group.add_argument("--task-until", type=latest, metavar="TIME", help="latest time at which it was scheduled")
    group.add_argument(
        "--where",
        action="append",
        default=[],
        metavar="CONDITION",
        help="a condition on its values, such as input.currency=EUR or 'result.cents<100'; repeatable",
    )


def of(connection: Connection, arguments: argparse.Namespace) -> TaskFilter | None:
    """Returns the filter; None without --task. Raises CliError for a task that does not exist."""
    if not arguments.task:
        if arguments.task_since or arguments.task_until or arguments.where:
            raise CliError("--task-since, --task-until and --where need --task NAME.", exit_code=2)
        return None
    task_def = if_permitted(
        lambda: find(connection, RPC.GetTaskDef, TaskDefId(name=arguments.task)), otherwise=TaskDef()
    )
    if task_def is None:
        raise CliError(f"There is no task {arguments.task}. To see what exists: lh task-defs list")
    return TaskFilter(
        name=arguments.task,
        since_ms=arguments.task_since and arguments.task_since.ToMilliseconds(),
        until_ms=arguments.task_until and arguments.task_until.ToMilliseconds(),
        where=arguments.where,
    )


def describe(task: TaskFilter) -> str:
    """Returns the task of a repair with its period."""
    bounds = (("since", task.since_ms), ("until", task.until_ms))
    return " ".join([task.name, *(f"{word} {second_text(from_milliseconds(ms))}" for word, ms in bounds if ms)])
