"""The verb `get`: shows one object by its id."""

from __future__ import annotations

import argparse
import json
from collections.abc import Callable

from littlehorse._cli import get_kinds
from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display import show, show_user_task
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.display.run_status import run_status
from littlehorse._cli.display.source_listing import whole_source
from littlehorse._cli.display.wait_reasons import current_reasons
from littlehorse._cli.input.values import id_number, id_parts, parse_user_task_run_id, parse_wf_run_id
from littlehorse._cli.lookup import get_wf_spec
from littlehorse._cli.owners import ownership_blocks
from littlehorse._cli.parser import whole_number
from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.inbox_calls import with_inbox
from littlehorse._connection.reads import ABSENT_CODES, find, if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.declared.schemas import fetch_variable_schema
from littlehorse._runs.fallback.names import is_python
from littlehorse._runs.story.run_data import fetch_program
from littlehorse.model import COMPLETED, NodeRunId, TaskDefId, TaskRunId, VariableId

# The kinds that need more than a row of `get_kinds.KINDS`, with the format of their ids.
_OWN_FUNCTIONS: dict[str, tuple[str, Callable[..., CommandResult]]] = {
    "correlated-event": ("KEY/EVENT", get_kinds.correlated_event),
    "user-task-def": ("NAME[/VERSION]", get_kinds.user_task_def),
    "struct-def": ("NAME[/VERSION]", get_kinds.struct_def),
}


def add_id(parser: argparse.ArgumentParser, id_format: str) -> None:
    """Declares an id, whose parts may be separate arguments or joined with `/` (08/K-3)."""
    parser.add_argument("id", nargs="+", metavar=id_format, help="the id; separate its parts with / or spaces")


def add_workflow_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh workflows get`."""
    add_id(parser, "NAME")
    parser.add_argument("--major", type=whole_number, help="major version (default: the latest)")
    parser.add_argument("--revision", type=whole_number, help="revision, with --major")


def add_kind_arguments(parser: argparse.ArgumentParser, name: str) -> None:
    """Declares the command for a kind of object that `get_kinds` implements."""
    id_format, carry_out = _OWN_FUNCTIONS.get(name) or (get_kinds.KINDS[name].id_format, get_kinds.KINDS[name].get)
    add_id(parser, id_format)
    parser.set_defaults(carry_out=carry_out)


def wf_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetWfRun."""
    (text,) = id_parts(arguments.id, "RUN")
    reply = connection.call(RPC.GetWfRun, parse_wf_run_id(text))
    blocks = run_status(connection, reply, arguments.output)
    # A single block means that there is no table of threads, which would show the error. The reason replaces it.
    if len(blocks) == 1 and reply.status != COMPLETED:
        reason = if_permitted(lambda: current_reasons(connection, reply), otherwise="")
        blocks = run_status(connection, reply, arguments.output, reason)
    return CommandResult(reply, blocks)


def node_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetNodeRun."""
    text, thread, position = id_parts(arguments.id, "RUN/THREAD/POSITION")
    node_run_id = NodeRunId(
        wf_run_id=parse_wf_run_id(text), thread_run_number=id_number(thread), position=id_number(position)
    )
    reply = connection.call(RPC.GetNodeRun, node_run_id)
    return CommandResult(reply, show.node_run(reply, fetch_program(connection.call, reply.wf_spec_id)))


def task_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetTaskRun."""
    text, guid = id_parts(arguments.id, "RUN/GUID")
    reply = connection.call(RPC.GetTaskRun, TaskRunId(wf_run_id=parse_wf_run_id(text), task_guid=guid))
    return CommandResult(reply, show.task_run(reply))


def user_task_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetUserTaskRun. A signed form also has the values that it covers, and their changes (06/E-5758)."""
    from littlehorse._operations.forms import as_for_signer  # these are slow to import
    from littlehorse.client.catalog.signed_forms import has_signed_values, signer_warnings

    reply = with_inbox(connection.call)(RPC.GetUserTaskRun, parse_user_task_run_id(arguments.id))
    found: InboxTask | None = find(connection.call, RPC.GetInboxTask, reply.id, *ABSENT_CODES)
    if found is None or not has_signed_values(found):
        return CommandResult(reply, show_user_task.user_task_run(reply))
    reply = as_for_signer(reply, found)
    blocks = show_user_task.signed_form(reply, found.title_values, signer_warnings(found))
    details = InboxTask(
        title_values=found.title_values,
        has_recorded_values=found.has_recorded_values,
        changed_values=found.changed_values,
        forced_changes=found.forced_changes,
    )
    return CommandResult(reply, blocks, details=[details])


def variable(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetVariable. The thread may be omitted, as for `lh variables set`."""
    parts = "/".join(arguments.id).split("/")
    is_short = len(parts) == 2 and not parts[1].isdecimal()
    text, thread, name = id_parts([parts[0], "0", parts[1]] if is_short else arguments.id, "RUN/THREAD/NAME")
    variable_id = VariableId(wf_run_id=parse_wf_run_id(text), thread_run_number=id_number(thread), name=name)
    reply = connection.call(RPC.GetVariable, variable_id)
    program = fetch_program(connection.call, reply.wf_spec_id)
    schema = fetch_variable_schema(connection.call, variable_id.wf_run_id, name) if program else None
    return CommandResult(reply, show.variable(reply, program, schema or None))


def wf_spec(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetLatestWfSpec or GetWfSpec."""
    (name,) = id_parts(arguments.id, "NAME")
    reply = get_wf_spec(connection, name, arguments.major, arguments.revision)
    program = fetch_program(connection.call, reply.id) if is_python(reply) else None
    is_for_people = arguments.output != "json"
    owner = (
        ownership_blocks(connection, "workflow", name, program.deployed_by if program else "") if is_for_people else []
    )
    return CommandResult(reply, [*show.wf_spec(reply, program), *owner, *(whole_source(program) if program else [])])


def task_def(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetTaskDef."""
    (name,) = id_parts(arguments.id, "NAME")
    reply = connection.call(RPC.GetTaskDef, TaskDefId(name=name))
    is_for_people = arguments.output != "json"
    stored = find(connection.call, RPC.GetTaskDefSchema, reply.id, *ABSENT_CODES) if is_for_people else None
    blocks = show.task_def(reply, json.loads(stored.json) if stored and stored.json else None)
    owner = ownership_blocks(connection, "task", name) if is_for_people else []
    return CommandResult(reply, [*blocks, *owner])
