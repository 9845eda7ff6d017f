"""`lh runs logs`: prints what a workflow and its tasks have logged in one run."""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections import Counter

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.runs.start import POLL_SECONDS_MAX
from littlehorse._cli.display.output import CommandResult, struct_of
from littlehorse._cli.display.source_listing import Listing
from littlehorse._cli.input.values import parse_wf_run_id
from littlehorse._cli.parser import whole_number
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.calls.log import LogEntry, run_log
from littlehorse._runs.calls.reader import RunReader
from littlehorse._runs.display.call_tree import log_line
from littlehorse._runs.display.terminal import Screen
from littlehorse._text.run_ids import run_name
from littlehorse.model import WfRun

_POLL_SECONDS_MIN = 0.1


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs logs`."""
    parser.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")
    parser.add_argument(
        "--follow", action="store_true", help="print further entries until the run ends; as JSON, one on each line"
    )
    parser.add_argument("--tail", type=whole_number, metavar="N", help="begin with the last N entries")


def logs(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Prints the log. The entries of an attempt appear when the attempt ends."""
    run: WfRun = connection.call(RPC.GetWfRun, parse_wf_run_id(arguments.wf_run))
    reader = RunReader(run)
    reader.advance(connection.call, run)
    entries = run_log(reader.records)
    shown = entries if arguments.tail is None else entries[max(0, len(entries) - arguments.tail) :]
    if arguments.follow:
        _print(shown, run, arguments.output)
        _follow(connection, reader, entries, arguments.output)
        sys.exit(0)  # everything has been printed
    lines = [log_line(entry, run.wf_spec_id.name) for entry in shown]
    if not entries and arguments.output != "json":
        print(f"Run {run_name(run.id)} has logged nothing.", file=sys.stderr)
    return CommandResult(struct_of({"entries": [entry.to_json() for entry in shown]}), [Listing(lines)])


def _follow(connection: Connection, reader: RunReader, known: list[LogEntry], form: str) -> None:
    """Prints new entries until the run ends. A task that ends later may have logged earlier than the others."""
    connection.bear_outages()
    seen = Counter(known)
    delay = _POLL_SECONDS_MIN
    while not reader.records.run.HasField("end_time"):
        time.sleep(delay)
        run: WfRun = connection.call(RPC.GetWfRun, reader.records.run.id)
        reader.advance(connection.call, run)
        present = Counter(run_log(reader.records))
        new = list((present - seen).elements())
        _print(new, run, form)
        seen = present
        delay = _POLL_SECONDS_MIN if new else min(2 * delay, POLL_SECONDS_MAX)


def _print(entries: list[LogEntry], run: WfRun, form: str) -> None:
    screen = Screen.of(sys.stdout)
    for entry in entries:
        if form == "json":
            print(json.dumps(entry.to_json()))
        else:
            print(screen.finish(log_line(entry, run.wf_spec_id.name)))
    sys.stdout.flush()
