"""Declares and reads the filters that `lh runs list` and `lh runs search` share."""

from __future__ import annotations

import argparse

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.commands.run import get_wf_spec, parse_assignment
from littlehorse.cli.errors import CliError
from littlehorse.cli.input.values import parse_wf_run_id
from littlehorse.cli.parser import whole_number
from littlehorse.definitions.searchable_fields import searchable_fields
from littlehorse.model import LHStatus, SearchWfRunRequest, VariableMatch, VariableValue
from littlehorse.runs.display.statuses import run_status
from littlehorse.values.readers.timestamps import earliest, latest


def add_span(parser: argparse.ArgumentParser) -> None:
    """Declares the flags for a period."""
    parser.add_argument(
        "--earliest", type=earliest, metavar="TIME", help="earliest time: a date, a time, or an age like 10m, 2h, 1d"
    )
    parser.add_argument(
        "--latest", type=latest, metavar="TIME", help="latest time: a date (the whole day counts), a time, or an age"
    )


def add_filters(parser: argparse.ArgumentParser) -> None:
    """Declares the other filters of runs."""
    parser.add_argument("wf_spec", nargs="?", default="", metavar="WORKFLOW", help="name of the workflow")
    parser.add_argument("--major", type=whole_number, help="major version of the workflow")
    parser.add_argument("--revision", type=whole_number, help="revision of the workflow")
    parser.add_argument(
        "--status",
        choices=LHStatus.keys(),
        type=run_status,
        metavar="STATUS",
        help="running, completed, failed (a technical error), exception (a business outcome) or stopped",
    )
    parser.add_argument(
        "--var", action="append", default=[], metavar="NAME=VALUE", help="value of a variable or a field; repeatable"
    )
    parser.add_argument("--parent", metavar="RUN", help="only children of this run")
    parser.add_argument("--full-tree", action="store_true", help="with --parent: descendants at any depth")


def search_request(connection: Connection, arguments: argparse.Namespace) -> SearchWfRunRequest:
    """Returns the request for the filters and the period."""
    request = SearchWfRunRequest(
        wf_spec_name=arguments.wf_spec,
        wf_spec_major_version=arguments.major,
        wf_spec_revision=arguments.revision,
        status=arguments.status,
        earliest_start=arguments.earliest,
        latest_start=arguments.latest,
        parent_wf_run_id=None if arguments.parent is None else parse_wf_run_id(arguments.parent),
    )
    if arguments.full_tree:
        request.show_full_tree = True
    if arguments.var:
        if not arguments.wf_spec:
            raise CliError("--var needs a WORKFLOW: it declares the type of the variable.", exit_code=2)
        spec = get_wf_spec(connection, arguments.wf_spec, arguments.major, arguments.revision)
        for text in arguments.var:
            name, _, written = text.partition("=")
            if name in searchable_fields(spec):
                value = VariableValue(str=written)
            else:
                name, value = parse_assignment(text, spec, connection.struct_def)
            request.variable_filters.append(VariableMatch(var_name=name, value=value))
    return request
