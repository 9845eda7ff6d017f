"""`lh runs start`: starts a WfRun, and optionally waits for its end or an event."""

from __future__ import annotations

import argparse
import contextlib
import math
import sys
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

import grpc

from littlehorse._cli import grammar
from littlehorse._cli.access.command_config import CommandConfig
from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.post import event_content, note_ignored_fields
from littlehorse._cli.display import show
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.display.run_status import run_status
from littlehorse._cli.display.wait_reasons import current_reasons, new_reasons
from littlehorse._cli.errors import CliError, explain
from littlehorse._cli.input import json_file
from littlehorse._cli.input.parameters import Parameters, fetch_parameters
from littlehorse._cli.input.required import raise_if_inputs_are_missing, required_inputs
from littlehorse._cli.input.start_options import add_key_arguments, read_options
from littlehorse._cli.input.values import find_variable, json_value, note_ignored, parse_value, parse_wf_run_id
from littlehorse._cli.lookup import get_wf_spec
from littlehorse._cli.parser import Assignments, whole_number
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.start_fields import unknown_inputs_of, with_key
from littlehorse._definitions.calls import BINDING_INPUT, omitted_inputs
from littlehorse._definitions.spec_extensions import INPUT_SCHEMAS
from littlehorse._definitions.spec_schemas import inputs_schema_of
from littlehorse._runs.display.statuses import status_word
from littlehorse._runs.display.terminal import Screen, visible
from littlehorse._runs.fallback.names import named_task
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._text.definition_names import event_name
from littlehorse._text.keys import id_of_key
from littlehorse._text.run_ids import run_name
from littlehorse._text.typed_text import trimmed
from littlehorse._values.notes.senders import typed_by_person
from littlehorse._values.readers.composites import StructDefs
from littlehorse._values.readers.durations import parse_duration
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    AwaitWorkflowEventRequest,
    LHStatus,
    RunWfRequest,
    VariableValue,
    WfRun,
    WfSpec,
    WfSpecId,
    WorkflowEvent,
    WorkflowEventDefId,
)

if TYPE_CHECKING:
    from littlehorse.client.starts.start_options import StartOptions

FINISHED = (COMPLETED, ERROR, EXCEPTION)
# Delay between two status requests: short at first, since most runs are short, then growing to the maximum.
POLL_SECONDS_MIN = 0.02
POLL_SECONDS_MAX = 1.0
# From this delay on, the command also prints what the run waits for.
WAIT_REASON_SECONDS = 0.2
# Timeout of one AwaitWorkflowEvent call. After each, the command checks whether the run has ended without the event.
AWAIT_SECONDS = 1.0
INPUT_HELP = "the inputs as a JSON object, a file with one, or - for standard input; --var overrides them"
FOLLOW_HELP = "like --wait, and show the steps and what the tasks report about their progress"


class RunProgress:
    """Prints the progress of a run to standard error while the command waits. Standard output has the result only.

    With JSON output it prints nothing unless standard error is a terminal: programs may read both streams.
    """

    def __init__(self, wf_run: WfRun, form: str, *, is_new: bool = True) -> None:
        self._name = run_name(wf_run.id)
        self._is_silent = form == "json" and not sys.stderr.isatty()
        self._is_id_printed = not is_new
        self._status = wf_run.status
        self._printed_reasons: set[str] = set()

    def print_id(self) -> None:
        """Prints the id, once."""
        if not self._is_id_printed:
            self._write(f"Run {self._name} has started")
        self._is_id_printed = True

    def print_wait_reasons(self, connection: Connection, wf_run: WfRun) -> None:
        """Prints what the run waits for, except what it has printed since the status last changed."""
        self.print_id()
        if self._is_silent:
            return
        if wf_run.status != self._status:
            self._status = wf_run.status
            self._printed_reasons.clear()
        if text := new_reasons(connection, wf_run, self._printed_reasons):
            self._write(f"{status_word(LHStatus.Name(wf_run.status))}: {text}")

    def follow(self, connection: Connection, wf_run: WfRun) -> None:
        """Prints steps and the progress of tasks until the run ends."""
        from littlehorse._cli.display.run_feed import print_news  # slow to import

        with CommandConfig(connection.settings) as config:
            print_news(config, self._name, None if self._is_silent else sys.stderr)

    @contextlib.contextmanager
    def noting_interrupt(self) -> Iterator[None]:
        """Prints a note that the run continues after Ctrl-C."""
        try:
            yield
        except KeyboardInterrupt:
            self._write(f"Stopped waiting; the run continues. Next: lh runs describe {self._name}")
            raise

    def _write(self, text: str) -> None:
        if not self._is_silent:
            print(Screen.of(sys.stderr).finish(visible(text)), file=sys.stderr, flush=True)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs start`."""
    parser.add_argument("wf_spec", metavar="WORKFLOW", help="name of the workflow")
    add_key_arguments(parser)
    add_input_arguments(parser)
    add_file_argument(parser)
    parser.add_argument(
        "--delay", dest="start_delay", type=parse_duration, metavar="TIME", help="begin after this time, e.g. 30s, 2h"
    )
    parser.add_argument(
        "--event",
        metavar="EVENT[=VALUE]",
        help="send this event to the open run with this --id, which is started if necessary, in one atomic change",
    )
    until = parser.add_mutually_exclusive_group()
    until.add_argument(
        "--wait", action="store_true", help="wait until the run ends; the exit code is 0 only if it completed"
    )
    until.add_argument("--follow", action="store_true", help=FOLLOW_HELP)
    until.add_argument(
        "--await",
        dest="awaited",
        action="append",
        default=[],
        metavar="EVENT",
        help=(
            "wait until the run emits this workflow event, and show the event; repeat the flag to wait for any of "
            "several"
        ),
    )


def add_file_argument(parser: argparse.ArgumentParser) -> None:
    """Declares the argument for the files among the inputs."""
    parser.add_argument(
        "--file",
        action="append",
        default=[],
        metavar="NAME=PATH",
        help="a file for an input, or for a field as in order.scan; repeatable, also for a list of files",
    )


def add_input_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments for the inputs, version and parent of a WfRun."""
    parser.add_argument(
        "--var", action=Assignments, default=[], metavar="NAME=VALUE", help="an input variable; repeatable"
    )
    parser.add_argument("--input", metavar="JSON|FILE", help=INPUT_HELP)
    parser.add_argument("--major", type=whole_number, help="major version of the workflow (default: the latest)")
    parser.add_argument("--revision", type=whole_number, help="revision of the workflow, with --major")
    parser.add_argument("--parent", metavar="RUN", help="the parent run")


def run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Starts a run. With --wait or --await, waits for the end of the run or an event."""
    options = read_options(arguments)
    wf_spec = _workflow_to_start(connection, arguments)
    for name in arguments.awaited:
        connection.call(
            RPC.GetWorkflowEventDef, WorkflowEventDefId(name=event_name(name))
        )  # fails before the run is started
    request = RunWfRequest(
        wf_spec_name=arguments.wf_spec,
        major_version=arguments.major,
        revision=arguments.revision,
        id=arguments.id and id_of_key(arguments.id),
        parent_wf_run_id=None if arguments.parent is None else parse_wf_run_id(arguments.parent),
        variables=omitted_inputs(wf_spec) | read_inputs(connection, arguments, wf_spec),
    )
    with_key(request, arguments.id or None)
    try:
        if options or arguments.event is not None:
            wf_run, is_new = _start_with_options(connection, arguments, request, options, wf_spec)
        else:
            wf_run, is_new = connection.call(RPC.RunWf, request), True
    except grpc.RpcError as error:
        raise_if_inputs_are_missing(connection, wf_spec, request.variables, error)
        lacks_inputs = refusal_reason(error).code == "MISSING_INPUT"
        missing = required_inputs(connection, wf_spec, request.variables) if lacks_inputs else ""
        if not missing:
            raise
        raise CliError(f"{explain(error, connection.settings.address)}: add {missing}") from error
    note_ignored(f"The workflow {request.wf_spec_name}", unknown_inputs_of(wf_run))
    remark = "" if is_new else "The run had already been started, and keeps its inputs. "
    note = f"{remark}Next: lh runs describe {run_name(wf_run.id)}"
    if not (arguments.awaited or arguments.wait or arguments.follow):
        return CommandResult(wf_run, run_status(connection, wf_run, arguments.output), note)
    progress = RunProgress(wf_run, arguments.output, is_new=is_new)
    if arguments.awaited:
        with progress.noting_interrupt():
            return _await_event(connection, wf_run, arguments.awaited, progress)
    progress.print_id()
    wf_run = wait_for_end(connection, wf_run, progress, follows=arguments.follow)
    return ended_result(connection, wf_run, arguments.output)


def _start_with_options(
    connection: Connection, arguments: argparse.Namespace, run: RunWfRequest, options: StartOptions, wf_spec: WfSpec
) -> tuple[WfRun, bool]:
    """Calls StartWfRun. Returns the run, and whether it is new. Raises CliError if the event is lost."""
    from littlehorse.client.starts.start_options import with_options  # slow to import

    request = with_options(run, options)
    if arguments.event is not None:
        name, mark, value = arguments.event.partition("=")
        name = event_name(name)
        typed = argparse.Namespace(event=name, value=value if mark else None, type=None, file=[])
        request.event.external_event_def_id.name, request.event.guid = name, request.request_id
        request.event.content.CopyFrom(typed_by_person(event_content(connection, typed, wf_spec)))
    response = connection.call(RPC.StartWfRun, request)
    id = response.wf_run_id
    if response.is_event_lost:
        raise CliError(f"Run {run_name(id)} has ended, so it will never take the event.")
    if request.HasField("event") and not response.is_repeated:
        note_ignored_fields(connection, request.event.external_event_def_id.name, request.event.content, [id])
    if response.HasField("wf_run"):
        return response.wf_run, True
    unread = WfRun(id=id, wf_spec_id=WfSpecId(name=run.wf_spec_name))
    return if_permitted(lambda: connection.call(RPC.GetWfRun, id), otherwise=unread), False


def ended_result(connection: Connection, wf_run: WfRun, form: str) -> CommandResult:
    """Shows a run that has ended, and why if it has failed."""
    is_failed, note = wf_run.status != COMPLETED, f"Next: lh runs describe {run_name(wf_run.id)}"
    reason = current_reasons(connection, wf_run) if is_failed and form != "json" else ""
    return CommandResult(wf_run, run_status(connection, wf_run, form, reason), note, exit_code=1 if is_failed else 0)


def _workflow_to_start(connection: Connection, arguments: argparse.Namespace) -> WfSpec:
    """Like `declaring_inputs`. `lh run list` is probably a misspelt command unless such a workflow exists."""
    try:
        return declaring_inputs(connection, arguments)
    except grpc.RpcError as error:
        meant = f"runs {arguments.wf_spec}"
        if error.code() is not grpc.StatusCode.NOT_FOUND or meant not in dict(grammar.commands()):
            raise
        raise CliError(f"{explain(error, connection.settings.address)}. Did you mean lh {meant}?") from error


def declaring_inputs(connection: Connection, arguments: argparse.Namespace) -> WfSpec:
    """Returns the WfSpec that declares the inputs. Without inputs, the caller needs no permission to read it.

    Registers the WfSpec of a task if it is missing or outdated.
    """
    if named_task(arguments.wf_spec) and arguments.major is None:
        from littlehorse.durable.deploying.job_workflow import register_if_missing  # slow to import

        register_if_missing(connection.call, arguments.wf_spec)

    def read() -> WfSpec:
        return get_wf_spec(connection, arguments.wf_spec, arguments.major, arguments.revision)

    has_inputs = arguments.var or arguments.input is not None or getattr(arguments, "file", None)
    return read() if has_inputs else if_permitted(read, otherwise=WfSpec())


def read_inputs(connection: Connection, arguments: argparse.Namespace, wf_spec: WfSpec) -> dict[str, VariableValue]:
    """Returns the values of --input, --var and --file, in the types that the WfSpec declares."""
    from_file = {} if arguments.input is None else json_file.read_object(arguments.input)
    files, assignments = getattr(arguments, "file", []), arguments.var
    parameters = fetch_parameters(connection, wf_spec) if from_file or assignments or files else None
    if parameters is not None:
        assigned = [trimmed(text.partition("=")[0]) for text in arguments.var if "=" in text]
        from_file = parameters.with_binding(from_file)
        parameters.check_names([*(name for name in from_file if name != BINDING_INPUT), *assigned])
    with_files = _read_files(connection, arguments, wf_spec, parameters, from_file) if files else {}
    assignments = [text for text in assignments if trimmed(text.partition("=")[0]) not in with_files]
    inputs = {}
    for name, content in (from_file | with_files).items():
        source = "--file" if name in with_files else json_file.title(arguments.input)
        if parameters is not None and name != BINDING_INPUT:
            inputs[name] = parameters.read_content(name, content, source)
            continue
        try:
            inputs[name] = json_value(content, find_variable(wf_spec, name).var_def.type_def, connection.struct_def)
        except ValueError as error:
            raise CliError(f"{source} has a wrong value for variable {name!r}: {error}.") from error
    for text in assignments:
        name, mark, value = text.partition("=")
        if parameters is not None and mark:
            inputs[trimmed(name)] = parameters.read_text(trimmed(name), value)
        else:
            inputs.update([parse_assignment(text, wf_spec, connection.struct_def)])
    # Only the server checks the dependencies of an agent (11/E-6611).
    of_agent = inputs_schema_of(wf_spec).get("properties", {}) if INPUT_SCHEMAS in wf_spec.thread_specs else {}
    return {name: typed_by_person(value) if name in of_agent else value for name, value in inputs.items()}


def _read_files(
    connection: Connection,
    arguments: argparse.Namespace,
    wf_spec: WfSpec,
    parameters: Parameters | None,
    from_file: dict[str, object],
) -> dict[str, object]:
    """Returns the JSON of the inputs that --file gives, or to which it adds a field."""
    from littlehorse._cli.input.files import FileReader, paths_by_place, record_in  # these are slow to import
    from littlehorse.client.catalog.workflow import Workflow

    schema = Workflow(wf_spec).schema if parameters is None else parameters.schema
    paths, texts = paths_by_place(arguments.file), dict(split_assignment(text, "--var") for text in arguments.var)
    contents: dict[str, object] = {}
    for name in dict.fromkeys(place.partition(".")[0] for place in paths):
        if name in texts and name in paths:
            raise CliError(f"Give {name} only once, as --file {name}=PATH.", exit_code=2)
        if name not in paths:
            contents[name] = record_in(texts[name], name) if name in texts else from_file.get(name)
    files = FileReader(connection, f"Workflow {wf_spec.id.name}")
    for place, each in paths.items():
        contents = files.add(contents, schema, place, each)
    return contents


def parse_assignment(text: str, wf_spec: WfSpec, struct_defs: StructDefs | None = None) -> tuple[str, VariableValue]:
    """Parses `name=value`; the WfSpec declares the type of the value."""
    name, value = split_assignment(text, "--var")
    return name, parse_value(value, find_variable(wf_spec, name).var_def.type_def, name, struct_defs=struct_defs)


def split_assignment(text: str, option: str) -> tuple[str, str]:
    """Returns the name and the value in the argument of an option. Raises CliError."""
    name, mark, value = text.partition("=")
    if not mark:
        raise CliError(f"{option} {text} has no value: write {option} {name}=VALUE.", exit_code=2)
    return trimmed(name), value


def _await_event(connection: Connection, wf_run: WfRun, names: list[str], progress: RunProgress) -> CommandResult:
    """Returns the first event of these names that the run throws. Raises CliError if the run ends without one."""
    definitions = [WorkflowEventDefId(name=name) for name in names]
    request = AwaitWorkflowEventRequest(wf_run_id=wf_run.id, event_def_ids=definitions)
    has_ended = False
    connection.bear_outages()
    while True:
        try:
            event: WorkflowEvent = connection.call(RPC.AwaitWorkflowEvent, request, seconds=AWAIT_SECONDS)
            return CommandResult(event, show.workflow_event(event), f"Next: lh runs describe {run_name(wf_run.id)}")
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED:
                raise
        # After the end of the run, one more call is necessary: the event may have been thrown between the two calls.
        if has_ended:
            status = status_word(LHStatus.Name(wf_run.status))
            raise CliError(f"Run {run_name(wf_run.id)} has ended ({status}) without the event {' or '.join(names)}.")
        wf_run = connection.call(RPC.GetWfRun, wf_run.id)
        has_ended = wf_run.status in FINISHED
        if not has_ended:
            progress.print_wait_reasons(connection, wf_run)


def wait_for_end(
    connection: Connection, wf_run: WfRun, progress: RunProgress, *, follows: bool, seconds: float | None = None
) -> WfRun:
    """Returns the run when it has ended, or as it is after `seconds`. With `follows`, prints its steps until then."""
    delay, deadline = POLL_SECONDS_MIN, math.inf if seconds is None else time.monotonic() + seconds
    connection.bear_outages(deadline)
    with progress.noting_interrupt():
        if follows:
            progress.follow(connection, wf_run)
        while wf_run.status not in FINISHED and (remaining := deadline - time.monotonic()) > 0:
            time.sleep(min(delay, remaining))
            delay = min(delay * 1.5, POLL_SECONDS_MAX)
            wf_run = connection.call(RPC.GetWfRun, wf_run.id)
            # Most runs have ended by now. If this run has not, the user wants to know why it waits.
            if delay >= WAIT_REASON_SECONDS and wf_run.status not in FINISHED:
                progress.print_wait_reasons(connection, wf_run)
    return wf_run
