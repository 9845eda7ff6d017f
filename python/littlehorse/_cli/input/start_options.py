"""Declares and reads the flags that say what a start does if its id is in use."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from littlehorse._cli.errors import CliError

if TYPE_CHECKING:
    from littlehorse.client.starts.start_options import StartOptions


def add_key_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares --id and the flags that need it."""
    parser.add_argument(
        "--id", help="id of the run and key of later ones; without further options, one that is in use is refused"
    )
    parser.add_argument(
        "--if-open",
        choices=("return", "refuse", "replace"),
        help="what to do if the latest run with this --id has not ended",
    )
    parser.add_argument(
        "--if-ended",
        choices=("return", "start", "start-if-failed"),
        help="what to do if it has ended",
    )
    parser.add_argument("--request-id", metavar="ID", help="id of this one start: repeating it then has no effect")


def read_options(arguments: argparse.Namespace) -> StartOptions:
    """Returns the options that the flags give; none for a start of the contract."""
    given = {name: getattr(arguments, name) for name in ("if_open", "if_ended", "request_id")}
    if arguments.event is not None and arguments.id is not None:
        given["if_ended"] = given["if_ended"] or "start"
    options = {name: value for name, value in (given | {"delay": arguments.start_delay}).items() if value is not None}
    if not options:
        return {}
    if arguments.id is None and options.keys() != {"delay"}:
        raise CliError("--if-open, --if-ended and --request-id need --id.", exit_code=2)
    from littlehorse.client.starts.start_options import check_options  # slow to import

    try:
        return check_options(options, arguments.id)
    except ValueError as error:
        raise CliError(f"{error}.", exit_code=2) from error
