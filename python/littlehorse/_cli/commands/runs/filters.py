"""Declares and reads the filters that the commands for listing, counting and repairing runs share."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

import grpc

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import parse_wf_run_id
from littlehorse._cli.lookup import get_wf_spec
from littlehorse._cli.parser import whole_number
from littlehorse._connection.reads import ignoring
from littlehorse._runs.display.statuses import run_status
from littlehorse._runs.search.query import EQUALS, with_statuses
from littlehorse._text.typed_text import quoted
from littlehorse._values.readers.timestamps import earliest, latest
from littlehorse.model import LHStatus, SearchWfRunRequest, VariableMatch, VariableValue


def add_span(parser: argparse.ArgumentParser) -> None:
    """Declares the flags for a period."""
    parser.add_argument(
        "--earliest", type=earliest, metavar="TIME", help="earliest time: a date, a time, or an age like 10m, 2h, 1d"
    )
    parser.add_argument(
        "--latest", type=latest, metavar="TIME", help="latest time: a date (the whole day counts), a time, or an age"
    )


def add_filters(parser: argparse.ArgumentParser, *, has_several_statuses: bool = False) -> None:
    """Declares the other filters of runs."""
    parser.add_argument("wf_spec", nargs="?", default="", metavar="WORKFLOW", help="name of the workflow")
    parser.add_argument("--major", type=whole_number, help="major version of the workflow")
    parser.add_argument("--revision", type=whole_number, help="revision of the workflow")
    words = "running, completed, failed (a technical error), exception (a business outcome) or stopped"
    parser.add_argument(
        "--status",
        action="append" if has_several_statuses else "store",
        choices=LHStatus.keys(),
        type=run_status,
        metavar="STATUS",
        help=f"{words}; repeatable" if has_several_statuses else words,
    )
    add_variable_filter(parser)
    parser.add_argument("--parent", metavar="RUN", help="only children of this run")
    parser.add_argument("--full-tree", action="store_true", help="with --parent: descendants at any depth")


def add_variable_filter(parser: argparse.ArgumentParser) -> None:
    """Declares `--var`."""
    text = (
        "value of a variable or a field; also 'NAME in A,B', 'NAME is null', and bounds such as 'NAME>=5'; repeatable"
    )
    parser.add_argument("--var", action="append", default=[], metavar="NAME=VALUE", help=text)


def search_request(connection: Connection, arguments: argparse.Namespace) -> SearchWfRunRequest:
    """Returns the request for the filters and the period."""
    request = SearchWfRunRequest(
        wf_spec_name=arguments.wf_spec,
        wf_spec_major_version=arguments.major,
        wf_spec_revision=arguments.revision,
        earliest_start=arguments.earliest,
        latest_start=arguments.latest,
        parent_wf_run_id=None if arguments.parent is None else parse_wf_run_id(arguments.parent),
    )
    if arguments.full_tree:
        request.show_full_tree = True
    if arguments.var:
        request.variable_filters.extend(_variable_filters(connection, arguments))
    statuses = [arguments.status] if isinstance(arguments.status, str) else arguments.status
    return with_statuses(request, statuses) if statuses else request


def _variable_filters(connection: Connection, arguments: argparse.Namespace) -> Iterator[VariableMatch]:
    from littlehorse._runs.search.declared import declared_values  # slow to import
    from littlehorse._runs.search.typed_filters import TypedFilter

    if not arguments.wf_spec:
        raise CliError("--var needs a WORKFLOW: it declares the type of the variable.", exit_code=2)
    declared = {}
    with ignoring(grpc.StatusCode.NOT_FOUND):  # the runs of a deleted workflow may be retained
        declared = declared_values(get_wf_spec(connection, arguments.wf_spec, arguments.major, arguments.revision))
    first_values: dict[str, VariableValue] = {}
    for text in arguments.var:
        try:
            typed = TypedFilter.parse(text)
        except ValueError as error:
            raise CliError(f"--var {quoted(text)} is no filter: {error}.", exit_code=2) from error
        variable = declared.get(typed.name)
        try:
            match = typed.to_match(variable, connection.struct_def)
        except ValueError as error:
            raise CliError(f"--var {quoted(text)} does not fit the type of {typed.name!r}: {error}.") from error
        is_single = variable is not None and not (variable.is_list or variable.keys) and typed.comparison == EQUALS
        if is_single and first_values.setdefault(typed.name, match.value) != match.value:
            raise CliError(f"No run has two values of {typed.name}. For either, write --var '{typed.name} in A,B'.", 2)
        yield match
