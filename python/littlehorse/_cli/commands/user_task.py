"""`lh user-tasks`: assigns, claims, fills in and completes UserTaskRuns."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display import show_user_task
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import parse_user_task_run_id, parse_value, refusing, time_text
from littlehorse._cli.parser import Assignments
from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.inbox_calls import with_inbox
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import forms
from littlehorse._operations.forms import fetch_form, has_answers, save_answers, submit_answers
from littlehorse._text.run_ids import run_name
from littlehorse._text.typed_text import quoted
from littlehorse.client.errors import ClientError, as_conflict
from littlehorse.model import (
    CANCELLED,
    DONE,
    AssignUserTaskRunRequest,
    TypeDefinition,
    UserTaskRun,
    UserTaskRunId,
    VariableType,
    VariableValue,
)


def add_id_argument(parser: argparse.ArgumentParser) -> None:
    """Declares the id of a user task."""
    parser.add_argument("id", nargs="+", metavar="RUN/GUID", help="the id; separate its parts with / or spaces")


def add_assign_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh user-tasks assign`."""
    add_id_argument(parser)
    parser.add_argument("--user", help="id of the user; without it, the task no longer has a user")
    parser.add_argument("--group", help="id of the group; without it, the task no longer has a group")
    parser.add_argument("--override", action="store_true", help="even if it is already assigned to a user")


def add_claim_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh user-tasks claim`."""
    add_id_argument(parser)
    parser.add_argument("--user", required=True, help="id of the user who takes it")


def add_answer_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh user-tasks complete`."""
    add_id_argument(parser)
    parser.add_argument("--user", required=True, help="id of the user who answers")
    parser.add_argument(
        "--result", action=Assignments, default=[], metavar="FIELD=VALUE", help="a field of the form; repeatable"
    )
    parser.add_argument(
        "--file", action="append", default=[], metavar="FIELD=PATH", help="a file for a field; repeatable"
    )


def add_save_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh user-tasks save`."""
    add_answer_arguments(parser)
    parser.add_argument("--override", action="store_true", help="even if it belongs to another user")


def add_comment_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh user-tasks comment`."""
    add_id_argument(parser)
    parser.add_argument("--user", required=True, help="id of the author")
    parser.add_argument("--text", required=True, help="text of the comment")


def assign(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Assigns a task to a user or a group (06/U-25)."""
    if arguments.user is None and arguments.group is None:
        raise CliError("Give --user, --group, or both.", exit_code=2)
    request = AssignUserTaskRunRequest(
        user_task_run_id=parse_user_task_run_id(arguments.id),
        user_id=arguments.user,
        user_group=arguments.group,
        override_claim=arguments.override,
    )
    forms.assign(connection.call, request)
    return _current(connection, request.user_task_run_id)


def claim(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Takes a task: of two concurrent claims, the server rejects the second (06/U-25)."""
    user_task_run_id = parse_user_task_run_id(arguments.id)
    current: UserTaskRun = with_inbox(connection.call)(RPC.GetUserTaskRun, user_task_run_id)
    request = AssignUserTaskRunRequest(
        user_task_run_id=user_task_run_id,
        user_id=arguments.user,
        user_group=current.user_group if current.HasField("user_group") else None,
    )
    forms.assign(connection.call, request)
    return _current(connection, request.user_task_run_id)


def save(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SaveUserTaskRunProgress (06/U-36)."""
    found = fetch_form(connection.call, parse_user_task_run_id(arguments.id))
    with _reporting_refusals():
        results = _answers(connection, found, arguments)
        return _result(save_answers(connection.call, found, arguments.user, results, arguments.override))


def complete(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls CompleteUserTaskRun. If the task has already ended, the server drops the results but returns OK (06/U-29).

    Raises CliError if the task was cancelled. If another user completed it first, the output names that user.
    """
    found = fetch_form(connection.call, parse_user_task_run_id(arguments.id))
    with _reporting_refusals():
        results = _answers(connection, found, arguments)
        current = submit_answers(connection.call, found, arguments.user, results)
    if current.status == CANCELLED:
        name = "/".join(arguments.id)
        raise CliError(f"User task {name} was cancelled, so the server did not accept this answer.")
    # Another user may have completed the task between two of these calls.
    has_mine = current.user_id == forms.answering_user(found, arguments.user) and has_answers(current, results)
    is_accepted = found.task.status != DONE and has_mine
    return _result(current, "" if is_accepted else _too_late(current))


def _too_late(run: UserTaskRun) -> str:
    moments = [event.time for event in run.events if event.WhichOneof("event") == "completed"]
    time = f" at {time_text(moments[-1])}" if moments else ""
    author = f"User {run.user_id}" if run.user_id else "Somebody"
    return f"{author} had already completed this task{time}. The server did not accept this answer."


def cancel(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Cancels a task."""
    user_task_run_id = parse_user_task_run_id(arguments.id)
    forms.cancel(connection.call, user_task_run_id)
    return _current(connection, user_task_run_id)


def comment(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Adds a comment to a task."""
    return _result(forms.comment(connection.call, parse_user_task_run_id(arguments.id), arguments.user, arguments.text))


@contextmanager
def _reporting_refusals() -> Iterator[None]:
    try:
        with as_conflict():
            yield
    except ClientError as error:
        raise CliError(f"{error.message}.") from error


def _answers(connection: Connection, found: InboxTask, arguments: argparse.Namespace) -> dict[str, VariableValue]:
    """Returns the fields of `--result` and of `--file`. Raises CliError or InvalidRequest."""
    from littlehorse._cli.input.files import FileReader, paths_by_place, record_in
    from littlehorse._values.converter import ValueMismatch
    from littlehorse._values.readers.schema_values import by_field_name
    from littlehorse.client.catalog.answers import Answers  # these are slow to import
    from littlehorse.client.catalog.files import FILES_BYTES_MAX, check_files, inline_sizes

    texts: dict[str, str] = {}
    for text in arguments.result:
        name, mark, value = text.partition("=")
        if not mark:
            raise CliError(f"--result {text} has no value: write --result {name}=VALUE.", exit_code=2)
        texts[name] = value
    form, paths = Answers(found), paths_by_place(arguments.file)
    fields = {place: place if place in form.schema["properties"] else place.partition(".")[0] for place in paths}
    try:
        keys = by_field_name({key: key for key in [*texts, *fields.values()]}, form.schema)
    except ValueMismatch as mismatch:
        raise CliError(f"The answers cannot be sent: {mismatch}.", exit_code=2) from None
    answers = {name: _answer(found, name, texts[key]) for name, key in keys.items() if key not in fields.values()}
    kept = {name: value for name, value in found.task.results.items() if name not in keys} | answers if paths else {}
    files = FileReader(connection, f"Form {found.form.name}", FILES_BYTES_MAX - sum(inline_sizes(form, kept).values()))
    for name, key in keys.items():
        if name not in answers:
            if key in texts and key in paths:
                raise CliError(f"Give {key} only once, as --file {key}=PATH.", exit_code=2)
            content = {name: record_in(texts[key], key)} if key in texts else {}
            for place in (place for place, field in fields.items() if field == key):
                content = files.add(content, form.schema, name + place.removeprefix(key), paths[place])
            with refusing(name, f"The file is not a value for field {name!r}"):
                answers[name] = form.value_of(name, content[name])
    check_files(found, answers)
    return answers


def _answer(found: InboxTask, name: str, text: str) -> VariableValue:
    """Parses a field in the type that the form declares. Raises CliError for a field that it does not declare."""
    types = {field.name: field.type for field in found.form.fields}
    if name not in types:
        raise CliError(f"Form {found.form.name} has no field {name!r}; it has: {', '.join(types) or 'none'}.")
    declared = TypeDefinition(primitive_type=types[name])
    is_text = declared.primitive_type == VariableType.STR
    if text == "null" and not is_text:  # the server knows whether the field allows it
        return VariableValue()
    if is_text and text in ("null", '"null"') and _is_emptied_by_null(found, name):
        return VariableValue() if text == "null" else VariableValue(str="null")
    value = parse_value(text, declared, name, role="field")
    if not (is_text and found.form_schema):
        return value
    from littlehorse._values.readers.schema_values import typed_content
    from littlehorse.client.catalog.answers import Answers  # these are slow to import

    form = Answers(found)
    with refusing(name, f"{quoted(text)} is not a value for field {name!r}"):
        return form.value_of(name, typed_content(value.str, form.schema["properties"][name], form.schema))


def _is_emptied_by_null(found: InboxTask, name: str) -> bool:
    """Returns whether a field is an optional text, and `null` is none of its choices (06/E-5320)."""
    from littlehorse._values.readers.schema_values import is_text, members_of
    from littlehorse.client.catalog.answers import Answers  # these are slow to import

    form = Answers(found)
    if not form.is_checked:
        return name not in form.schema["required"]
    schema = form.schema["properties"][name]
    is_choice = any("null" in member.get("enum", ()) for member in members_of(schema, form.schema))
    return form.takes_null(name) and is_text(schema, form.schema) and not is_choice


def _current(connection: Connection, id: UserTaskRunId) -> CommandResult:
    """Shows a task as it is after a change, whose response is empty."""
    return _result(with_inbox(connection.call)(RPC.GetUserTaskRun, id))


def _result(run: UserTaskRun, note: str = "") -> CommandResult:
    next_step = f"Next: lh runs describe {run_name(run.id.wf_run_id)}"
    return CommandResult(run, show_user_task.user_task_run(run), f"{note} {next_step}".lstrip())
