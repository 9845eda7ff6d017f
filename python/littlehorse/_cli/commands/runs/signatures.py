"""`lh signatures export`: prints who has signed what, for auditors."""

from __future__ import annotations

import argparse
import codecs
import sys

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.runs.filters import add_span
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import parse_wf_run_id
from littlehorse._runs.display.terminal import Screen, visible
from littlehorse.client.catalog.signature_export import Selection, csv_parts, json_parts, read_pages


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh signatures export`."""
    parser.add_argument("wf_run", nargs="?", metavar="RUN", help="only this run and its child runs (default: all runs)")
    add_span(parser)


def export(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Prints the export page by page: as CSV, or with `--output json` as JSON."""
    earliest, latest = arguments.earliest, arguments.latest
    if earliest is not None and latest is not None and earliest.ToNanoseconds() > latest.ToNanoseconds():
        raise CliError("--earliest is after --latest.", exit_code=2)
    run = None if arguments.wf_run is None else parse_wf_run_id(arguments.wf_run)
    pages = read_pages(connection.call, Selection(run, earliest, latest))
    is_json = arguments.output == "json"
    # The table begins with a byte order mark, as all our CSV files do.
    encoder = codecs.getincrementalencoder("utf-8" if is_json else "utf-8-sig")()
    for part in json_parts(pages) if is_json else csv_parts(pages):
        if sys.stdout.isatty():
            print(Screen.of(sys.stdout).finish(visible(part.replace("\r\n", "\n"))), end="")
        else:
            sys.stdout.buffer.write(encoder.encode(part))
    sys.stdout.flush()
    sys.exit(0)  # everything has been printed
