"""Executes a parsed command, prints its result, and describes an error in one line."""

from __future__ import annotations

import argparse
import logging
import sys
from collections.abc import Sequence

import grpc

from littlehorse._cli.access.connection import Connection, ConnectionSettings
from littlehorse._cli.display.output import CommandResult, print_result
from littlehorse._cli.errors import CliError, explain
from littlehorse._cli.unknown_workflow import raise_if_unknown
from littlehorse._operations.refusal import OperationRefused
from littlehorse._runs.display.terminal import Screen, one_line
from littlehorse._text.typed_text import quoted
from littlehorse._values.files.descriptions import without_blob_names

# Commands that need no server.
WITHOUT_SERVER = ("contexts", "dev", "login", "logout")


def execute(parsed: argparse.Namespace) -> int:
    """Executes a parsed command line; returns the exit code: 0 done, 1 failed, 2 wrong command line."""
    # The SDK logs warnings about settings that are normal for a command line, such as a plain-text connection.
    logging.basicConfig(level=logging.ERROR, format="lh: %(message)s")
    logging.getLogger("littlehorse.settings").setLevel(logging.WARNING)  # misspelt names
    try:
        if parsed.command in WITHOUT_SERVER:
            result: CommandResult = parsed.carry_out(parsed)
        else:
            settings = ConnectionSettings.of(parsed)
            with Connection(settings) as connection:
                result = _carry_out(connection, parsed)
        print_result(result, parsed.output)
    except CliError as error:
        _print_error(str(error), error.details)
        return error.exit_code
    except OperationRefused as refusal:
        _print_error(str(refusal))
        return 1
    except grpc.RpcError as error:
        _print_error(explain(error, settings.address))
        return 1
    except UnicodeEncodeError as error:
        if error.encoding != "utf-8":  # the encoding of the terminal is the cause, not the arguments
            raise
        _print_error(f"{quoted(error.object)} contains bytes that are not UTF-8: save the script as UTF-8.")
        return 2
    except KeyboardInterrupt:
        return 130
    return result.exit_code


def _carry_out(connection: Connection, parsed: argparse.Namespace) -> CommandResult:
    typed = getattr(parsed, "wf_run", None)
    for name in ("wf_run", "parent"):
        if given := getattr(parsed, name, None):
            setattr(parsed, name, _run_names(connection, given))
    # If the name of the run has changed, the user has named it by its key.
    parsed.is_by_key = typed != getattr(parsed, "wf_run", None)
    try:
        result: CommandResult = parsed.carry_out(connection, parsed)
    except grpc.RpcError as error:
        raise_if_unknown(connection, parsed, error)
        raise
    return result


def _run_names(connection: Connection, given: str | list[str]) -> str | list[str]:
    """Replaces the keys of runs by their ids."""
    from littlehorse._runs.story.run_data import run_name_of_key  # slow to import

    if isinstance(given, str):
        return run_name_of_key(connection.call, given)
    return [run_name_of_key(connection.call, it) for it in given]


def _print_error(message: str, details: Sequence[str] = ()) -> None:
    """Prints an error to standard error. Messages of servers may contain text of users, so they are escaped."""
    for line in [f"lh: {one_line(message)}", *details]:
        print(Screen.of(sys.stderr).finish(without_blob_names(line)), file=sys.stderr)
