"""`lh runs wait`, `watch` and `result`: wait for the end of a run that has been started before."""

from __future__ import annotations

import argparse
from dataclasses import dataclass
from typing import Any

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.runs.start import FINISHED, RunProgress, ended_result, wait_for_end
from littlehorse._cli.display.output import CommandResult, json_for
from littlehorse._cli.display.wait_reasons import current_reasons
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import parse_wf_run_id
from littlehorse._cli.lookup import find
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.display.statuses import status_word
from littlehorse._runs.display.terminal import ANYWHERE, Screen
from littlehorse._text.digits import dump_with_digits, read_with_digits
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.durations import parse_duration
from littlehorse.model import COMPLETED, LHStatus, VariableValue, WfRun

TIMEOUT_EXIT_CODE = 124
"""The exit code of the command `timeout`, so that a script can tell an open run from a failed one."""


def add_watch_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs watch`."""
    parser.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs wait` and `lh runs result`."""
    add_watch_arguments(parser)
    parser.add_argument(
        "--timeout",
        type=parse_duration,
        metavar="DURATION",
        help=f"exit with code {TIMEOUT_EXIT_CODE} if the run has not ended after this time, such as 30s or 5m",
    )


def wait(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Shows the run when it has ended. The exit code is 0 only if it has completed."""
    return ended_result(connection, _ended(connection, arguments), arguments.output)


def watch(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Like `wait`, but prints steps and the progress of tasks meanwhile."""
    return ended_result(connection, _ended(connection, arguments, follows=True), arguments.output)


def result(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Prints what the run has returned, as JSON. Raises CliError if it has failed, or its result is masked."""
    wf_run = _ended(connection, arguments)
    name = run_name(wf_run.id)
    if wf_run.status != COMPLETED:
        status = status_word(LHStatus.Name(wf_run.status))
        raise CliError(f"Run {name} has no result ({status}): {current_reasons(connection, wf_run)}")
    output = next((thread.output for thread in wf_run.thread_runs if thread.number == 0), VariableValue())
    # A real result may equal the mask, so only the history can tell whether it is masked.
    if output.str == "*****" and connection.call(RPC.GetWfRunHistory, wf_run.id).has_masked_output:
        raise CliError(f"Run {name} has completed, but its result is masked.")
    data = _data_of(output)
    case = output.WhichOneof("value")
    if case in ("json_obj", "json_arr") and read_with_digits(getattr(output, case)) != data:  # it has null for NaN
        setattr(output, case, dump_with_digits(data, ensure_ascii=False, separators=(",", ":")))
    # The result of a union type is stored as {"value": ...}. Only its schema tells that from a real dict.
    if isinstance(data, dict) and data.keys() == {"value"}:
        wf_spec = if_permitted(lambda: find(connection, RPC.GetWfSpec, wf_run.wf_spec_id), otherwise=None)
        data = data["value"] if wf_spec and schemas_of(wf_spec).get("result", {}).get("x-wrapped") else data
    return CommandResult(output, [_Json(data)])


def _data_of(output: VariableValue) -> Any:
    """Returns the JSON of a result as the HTTP API shows it, with texts for NaN and the infinities (03/E-6309)."""
    from littlehorse.client.catalog.schemas import to_result_json  # slow to import

    return read_with_digits(dump_with_digits(to_result_json(output)))


def _ended(connection: Connection, arguments: argparse.Namespace, *, follows: bool = False) -> WfRun:
    wf_run: WfRun = connection.call(RPC.GetWfRun, parse_wf_run_id(arguments.wf_run))
    progress = RunProgress(wf_run, arguments.output, is_new=False)
    wf_run = wait_for_end(connection, wf_run, progress, follows=follows, seconds=vars(arguments).get("timeout"))
    if wf_run.status not in FINISHED:
        raise CliError(f"Run {run_name(wf_run.id)} has not ended yet, and continues.", exit_code=TIMEOUT_EXIT_CODE)
    return wf_run


@dataclass(frozen=True, slots=True)
class _Json:
    """JSON that is neither wrapped nor truncated, so that programs can read it."""

    data: Any

    def render(self, screen: Screen = ANYWHERE) -> str:
        """Returns the text."""
        return json_for(screen, self.data)
