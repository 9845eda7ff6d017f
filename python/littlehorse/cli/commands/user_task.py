"""`lh user-tasks`: assigns, claims, fills in and completes UserTaskRuns."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from typing import Any

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.display import show_user_task
from littlehorse.cli.display.output import CommandResult
from littlehorse.cli.errors import CliError
from littlehorse.cli.input.values import parse_user_task_run_id, parse_value, time_text
from littlehorse.cli.parser import Assignments, add_command
from littlehorse.client.forms import has_answers
from littlehorse.connection.reads import find
from littlehorse.model import (
    CANCELLED,
    DONE,
    AssignUserTaskRunRequest,
    CancelUserTaskRunRequest,
    CompleteUserTaskRunRequest,
    PutUserTaskRunCommentRequest,
    SaveUserTaskRunProgressRequest,
    TypeDefinition,
    UserTaskDef,
    UserTaskRun,
    UserTaskRunId,
    VariableType,
    VariableValue,
)
from littlehorse.text.run_ids import run_name


def add_arguments(parser: argparse.ArgumentParser, output: argparse.ArgumentParser) -> None:
    """Declares the subcommands of `lh user-tasks`."""
    actions = parser.add_subparsers(required=True, metavar="ACTION")

    def action(name: str, text: str, carry_out: Callable[..., CommandResult]) -> argparse.ArgumentParser:
        parser = add_command(actions, name, carry_out, text, output)
        parser.add_argument("id", nargs="+", metavar="RUN/GUID", help="the id; separate its parts with / or spaces")
        return parser

    assigning = action("assign", "assign it to a user, a group, or a user of a group", assign)
    assigning.add_argument("--user", help="id of the user; without it, the task no longer has a user")
    assigning.add_argument("--group", help="id of the group; without it, the task no longer has a group")
    assigning.add_argument("--override", action="store_true", help="even if it is already assigned to a user")
    claiming = action("claim", "take it, unless a user already has it; its group stays", claim)
    claiming.add_argument("--user", required=True, help="id of the user who takes it")
    for name, text, carry_out in (
        ("save", "save the given fields without completing it", save),
        ("complete", "complete it with the given fields", complete),
    ):
        filling = action(name, text, carry_out)
        filling.add_argument("--user", required=True, help="id of the user who answers")
        filling.add_argument(
            "--result", action=Assignments, default=[], metavar="FIELD=VALUE", help="a field of the form; repeatable"
        )
        if name == "save":
            filling.add_argument("--override", action="store_true", help="even if it belongs to another user")
    action("cancel", "cancel it, because it is no longer needed", cancel)
    commenting = action("comment", "add a comment", comment)
    commenting.add_argument("--user", required=True, help="id of the author")
    commenting.add_argument("--text", required=True, help="text of the comment")


def assign(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls AssignUserTaskRun (06/U-25)."""
    if arguments.user is None and arguments.group is None:
        raise CliError("Give --user, --group, or both.", exit_code=2)
    request = AssignUserTaskRunRequest(
        user_task_run_id=parse_user_task_run_id(arguments.id),
        user_id=arguments.user,
        user_group=arguments.group,
        override_claim=arguments.override,
    )
    return _change(connection, "AssignUserTaskRun", request)


def claim(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls AssignUserTaskRun without override: of two concurrent claims, the server rejects the second (06/U-25)."""
    user_task_run_id = parse_user_task_run_id(arguments.id)
    current: UserTaskRun = connection.call("GetUserTaskRun", user_task_run_id)
    request = AssignUserTaskRunRequest(
        user_task_run_id=user_task_run_id,
        user_id=arguments.user,
        user_group=current.user_group if current.HasField("user_group") else None,
    )
    return _change(connection, "AssignUserTaskRun", request)


def save(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SaveUserTaskRunProgress (06/U-36)."""
    user_task_run_id = parse_user_task_run_id(arguments.id)
    policies = SaveUserTaskRunProgressRequest.SaveUserTaskRunAssignmentPolicy
    request = SaveUserTaskRunProgressRequest(
        user_task_run_id=user_task_run_id,
        results=_results(connection, user_task_run_id, arguments.result),
        user_id=arguments.user,
        policy=policies.IGNORE_CLAIM if arguments.override else policies.FAIL_IF_CLAIMED_BY_OTHER,
    )
    return _result(connection.call("SaveUserTaskRunProgress", request))


def complete(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls CompleteUserTaskRun. If the task has already ended, the server drops the results but returns OK (06/U-29).

    Raises CliError if the task was cancelled. If another user completed it first, the output names that user.
    """
    user_task_run_id = parse_user_task_run_id(arguments.id)
    results = _results(connection, user_task_run_id, arguments.result)
    previous: UserTaskRun = connection.call("GetUserTaskRun", user_task_run_id)
    request = CompleteUserTaskRunRequest(user_task_run_id=user_task_run_id, results=results, user_id=arguments.user)
    connection.call("CompleteUserTaskRun", request)
    current: UserTaskRun | None = find(connection.call, "GetUserTaskRun", user_task_run_id)
    if current is None:
        # The run has gone on and deleted the task, as `continue_as_new` does.
        current = UserTaskRun.FromString(previous.SerializeToString())
        if previous.status not in (DONE, CANCELLED):
            current.MergeFrom(UserTaskRun(status=DONE, user_id=arguments.user, results=results))
    if current.status == CANCELLED:
        name = "/".join(arguments.id)
        raise CliError(f"User task {name} was cancelled, so the server did not accept this answer.")
    # Another user may have completed the task between two of these calls.
    has_mine = current.user_id == arguments.user and has_answers(current, results)
    is_accepted = previous.status != DONE and has_mine
    return _result(current, "" if is_accepted else _too_late(current))


def _too_late(run: UserTaskRun) -> str:
    moments = [event.time for event in run.events if event.WhichOneof("event") == "completed"]
    time = f" at {time_text(moments[-1])}" if moments else ""
    author = f"User {run.user_id}" if run.user_id else "Somebody"
    return f"{author} had already completed this task{time}. The server did not accept this answer."


def cancel(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls CancelUserTaskRun."""
    user_task_run_id = parse_user_task_run_id(arguments.id)
    return _change(connection, "CancelUserTaskRun", CancelUserTaskRunRequest(user_task_run_id=user_task_run_id))


def comment(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutUserTaskRunComment."""
    request = PutUserTaskRunCommentRequest(
        user_task_run_id=parse_user_task_run_id(arguments.id), user_id=arguments.user, comment=arguments.text
    )
    return _result(connection.call("PutUserTaskRunComment", request))


def _results(
    connection: Connection, user_task_run_id: UserTaskRunId, assignments: list[str]
) -> dict[str, VariableValue]:
    """Parses the fields in the types that the form declares. Raises CliError for a field that it does not declare."""
    if not assignments:
        return {}
    run: UserTaskRun = connection.call("GetUserTaskRun", user_task_run_id)
    form: UserTaskDef = connection.call("GetUserTaskDef", run.user_task_def_id)
    types = {field.name: field.type for field in form.fields}
    results = {}
    for text in assignments:
        name, mark, value = text.partition("=")
        if not mark:
            raise CliError(f"--result {text} has no value: write --result {name}=VALUE.", exit_code=2)
        if name not in types:
            raise CliError(f"Form {form.name} has no field {name!r}; it has: {', '.join(types) or 'none'}.")
        declared = TypeDefinition(primitive_type=types[name])
        is_null = value == "null" and types[name] != VariableType.STR  # the server knows whether the field allows it
        results[name] = VariableValue() if is_null else parse_value(value, declared, name, role="field")
    return results


def _change(connection: Connection, rpc: str, request: Any) -> CommandResult:
    """Calls an RPC. Returns the UserTaskRun as it is then, because the response is empty."""
    connection.call(rpc, request)
    return _result(connection.call("GetUserTaskRun", request.user_task_run_id))


def _result(run: UserTaskRun, note: str = "") -> CommandResult:
    next_step = f"Next: lh runs describe {run_name(run.id.wf_run_id)}"
    return CommandResult(run, show_user_task.user_task_run(run), f"{note} {next_step}".lstrip())
