"""`lh limits`: how many tasks or runs there are at a time, and their order."""

from __future__ import annotations

import argparse
import contextlib
import re
from collections.abc import Iterable
from typing import get_args

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, Table
from littlehorse._cli.errors import CliError
from littlehorse._cli.parser import whole_number
from littlehorse._connection.admin.admin_pb2 import (
    DeleteLimitRequest,
    GetLimitRequest,
    Limit,
    LimitUse,
    ListLimitsRequest,
    ListLimitsResponse,
    ListLimitUseRequest,
    ListLimitUseResponse,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import WhenFull, has_numbers, is_pause, rate_text, subjects_of, when_full
from littlehorse._text.definition_names import definition_name
from littlehorse.durable.limit import Limit as LimitDefinition


def add_put_arguments(limit: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh limits put`."""
    limit.add_argument("name", metavar="LIMIT", help="name of the limit")
    subject = limit.add_mutually_exclusive_group(required=True)
    subject.add_argument("--task", default="", metavar="TASK", help="limit the tasks of this task")
    subject.add_argument("--workflow", default="", metavar="WORKFLOW", help="limit the runs of this workflow")
    limit.add_argument(
        "--shared-with",
        action="append",
        default=[],
        metavar="NAME",
        help="another task or workflow that counts towards the same numbers; repeatable",
    )
    limit.add_argument(
        "--by", metavar="INPUT", help="apply the numbers separately to each value of this input or variable"
    )
    limit.add_argument("--running", metavar="N", type=whole_number, help="how many tasks (or runs) may run at a time")
    limit.add_argument(
        "--starts",
        metavar="N/PERIOD",
        help="how many tasks (or runs) may start in any such period, e.g. 10/1m: ten in a minute",
    )
    limit.add_argument(
        "--weight",
        metavar="INPUT",
        help="numeric input that says how much a task counts towards --starts, such as its number of tokens",
    )
    limit.add_argument(
        "--when-full",
        choices=get_args(WhenFull),
        default="wait",
        help="what happens to a run that would exceed these numbers: it waits (the default), it is refused, or it "
        "replaces the oldest one",
    )
    limit.add_argument(
        "--priority",
        metavar="INPUT|N",
        help="the task input that holds the priority, or for a workflow a variable or a number; the highest goes first",
    )
    limit.add_argument(
        "--fair-by",
        default="",
        metavar="INPUT",
        help="input (or variable) whose values take turns: a value with many tasks does not delay the others",
    )


def add_get_arguments(limit: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh limits get`."""
    limit.add_argument("name", nargs="?", metavar="LIMIT", help="name of the limit (default: all)")


def add_list_use_arguments(limits: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh limits list`."""
    limits.add_argument(
        "name", nargs="?", default="", metavar="LIMIT", help="name of a limit, to see each of its values"
    )
    limits.add_argument(
        "--count", type=whole_number, default=0, metavar="N", help="maximum number of rows (default: 100)"
    )


def add_delete_arguments(limit: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh limits delete`."""
    limit.add_argument("name", metavar="LIMIT", help="name of the limit")


def put(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutLimit."""
    priority: int | str | None = arguments.priority
    with contextlib.suppress(ValueError, TypeError):
        priority = int(arguments.priority)
    if isinstance(priority, str) and re.fullmatch(r"[-+]?\d*\.\d+", priority):
        raise CliError("A constant priority is a whole number. An input or a variable may have fractions.", exit_code=2)
    definition = LimitDefinition(
        arguments.name,
        task=arguments.task,
        workflow=arguments.workflow,
        by=arguments.by,
        running=arguments.running,
        starts=arguments.starts,
        weight=arguments.weight,
        when_full=arguments.when_full,
        priority=priority,
        fair_by=arguments.fair_by,
    )
    try:
        limit = definition.to_message()
    except ValueError as error:
        raise CliError(f"{error}.", exit_code=2) from error
    limit.shared_with.extend(map(definition_name, arguments.shared_with))
    reply: Limit = connection.call_admin(RPC.PutLimit, limit)
    return CommandResult(
        reply,
        [_table([reply])],
        _counting([reply]) or "The limit is in effect, including for work that is already waiting.",
    )


def get(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetLimit or ListLimits."""
    if arguments.name is not None:
        limit: Limit = connection.call_admin(RPC.GetLimit, GetLimitRequest(name=_stored_name(arguments.name)))
        return CommandResult(limit, [_table([limit])], _counting([limit]))
    found: ListLimitsResponse = connection.call_admin(RPC.ListLimits, ListLimitsRequest())
    return CommandResult(found, [_table(found.limits)], _counting(found.limits))


def list_use(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ListLimitUse. A limit that nothing uses now has zeros."""
    request = ListLimitUseRequest(limit=_stored_name(arguments.name), count=arguments.count)
    found: ListLimitUseResponse = connection.call_admin(RPC.ListLimitUse, request)
    if arguments.name:
        limit: Limit = connection.call_admin(RPC.GetLimit, GetLimitRequest(name=_stored_name(arguments.name)))
        rows = [[use.value, str(use.running), str(use.starts), str(use.waiting)] for use in found.uses]
        table = Table([limit.by.upper() or "VALUE", "RUNNING", "STARTED", "WAITING"], rows)
        return CommandResult(found, [table], _counting([limit]))
    limits: ListLimitsResponse = connection.call_admin(RPC.ListLimits, ListLimitsRequest())
    uses = {use.limit: use for use in found.uses}
    unused = [LimitUse(limit=limit.name) for limit in limits.limits if limit.name not in uses and has_numbers(limit)]
    rows = [[use.limit, str(use.running), str(use.starts), str(use.waiting)] for use in [*found.uses, *unused]]
    found.uses.extend(unused)
    return CommandResult(found, [Table(["NAME", "RUNNING", "STARTED", "WAITING"], rows)], _counting(limits.limits))


def delete(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls DeleteLimit."""
    reply = connection.call_admin(RPC.DeleteLimit, DeleteLimitRequest(name=_stored_name(arguments.name)))
    return CommandResult(reply, [], f"Deleted limit {arguments.name}. Work that was waiting for it continues.")


def _counting(limits: Iterable[Limit]) -> str:
    """Returns a note if the server is still counting for one of the limits."""
    names = ", ".join(limit.name for limit in limits if limit.is_counting)
    return (
        names
        and f"The server is still counting the work that started before {names}. New work waits until it has finished."
    )


def _table(limits: Iterable[Limit]) -> Table:
    rows = [
        [
            limit.name,
            ", ".join(f"{kind} {name}" for kind, name in subjects_of(limit)),
            limit.by,
            str(limit.running) if limit.HasField("running") else "",
            rate_text(limit),
            when_full(limit) if limit.workflow and has_numbers(limit) else "",
            str(limit.priority) if limit.HasField("priority") else limit.priority_by,
            limit.fair_by,
        ]
        for limit in limits
    ]
    return Table(["NAME", "LIMITS", "BY", "RUNNING", "STARTS", "WHEN FULL", "PRIORITY", "FAIR BY"], rows)


def _stored_name(name: str) -> str:
    """Returns the name that the server has for a limit. A pause, and a limit put through gRPC, have it already."""
    return name if is_pause(name) or name.endswith("-") else definition_name(name)
