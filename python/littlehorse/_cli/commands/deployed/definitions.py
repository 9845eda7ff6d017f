"""Deletes definitions, quotas and principals."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.ids import parse_quota_id
from littlehorse._cli.input.values import id_number, id_parts
from littlehorse._cli.waiting_work import work_that_needs
from littlehorse._connection.admin.client import request_class
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc import AnyRpc, Rpc
from littlehorse.model import (
    ExternalEventDefId,
    PrincipalId,
    StructDefId,
    TaskDefId,
    UserTaskDefId,
    WfSpecId,
    WorkflowEventDefId,
)


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of definition: the form and the parser of its id. `name` is part of the RPC's name."""

    name: str
    noun: str
    id_format: str
    to_id: Callable[..., Any]


def _wf_spec_id(name: str, version: str) -> WfSpecId:
    major, dot, revision = version.partition(".")
    if not dot:
        raise CliError(
            f"{version!r} is not a version of a workflow: write major version and revision, e.g. 0.1.", exit_code=2
        )
    return WfSpecId(name=name, major_version=id_number(major), revision=id_number(revision))


KINDS = {
    "task-def": Kind("TaskDef", "task", "NAME", lambda name: TaskDefId(name=name)),
    "wf-spec": Kind("WfSpec", "workflow", "NAME/VERSION", _wf_spec_id),
    "user-task-def": Kind(
        "UserTaskDef",
        "form",
        "NAME/VERSION",
        lambda name, version: UserTaskDefId(name=name, version=id_number(version)),
    ),
    "struct-def": Kind(
        "StructDef", "struct", "NAME/VERSION", lambda name, version: StructDefId(name=name, version=id_number(version))
    ),
    "external-event-def": Kind("ExternalEventDef", "event type", "NAME", lambda name: ExternalEventDefId(name=name)),
    "workflow-event-def": Kind("WorkflowEventDef", "event type", "NAME", lambda name: WorkflowEventDefId(name=name)),
    "quota": Kind("Quota", "quota", "TENANT[/PRINCIPAL]", parse_quota_id),
    "principal": Kind("Principal", "principal", "PRINCIPAL", lambda id: PrincipalId(id=id)),
}


def add_delete_arguments(parser: argparse.ArgumentParser, kind: str) -> None:
    """Declares the arguments of the command that deletes this kind of definition."""
    parser.add_argument(
        "id", nargs="+", metavar=KINDS[kind].id_format, help="the id; separate its parts with / or spaces"
    )
    if kind == "task-def":
        parser.add_argument("--force", action="store_true", help="even if tasks, runs or schedules need it")
    parser.set_defaults(kind=kind)


def delete(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls Delete<Kind>. The server responds with an error if the definition does not exist."""
    kind = KINDS[arguments.kind]
    parts = id_parts(arguments.id, kind.id_format)
    remark = _check_task_def(connection, parts[0]) if arguments.kind == "task-def" and not arguments.force else ""
    rpc: AnyRpc = Rpc(f"Delete{kind.name}")
    reply = connection.call(rpc, request_class(rpc)(id=kind.to_id(*parts)))
    return CommandResult(reply, [], f"Deleted {kind.noun} {'/'.join(parts)}{remark}")


def _check_task_def(connection: Connection, name: str) -> str:
    """Raises CliError if work needs the TaskDef. Returns a remark if the caller may not search for such work."""
    work = if_permitted(lambda: work_that_needs(connection, name), otherwise=None)
    if work is None:
        return ". lh could not check whether any work still needs it, because you are not allowed to search for it."
    if work:
        raise CliError(
            f"The task {name} was not deleted, because work still needs it ({'; '.join(work)}). Let that work finish, "
            f"or end it. To delete the task anyway: lh task-defs delete {name} --force"
        )
    return ""
