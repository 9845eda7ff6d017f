"""Filters lists by application, and describes who owns and who calls a definition."""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import Callable, MutableSequence
from typing import NamedTuple

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import Block, FieldList
from littlehorse._cli.errors import CliError
from littlehorse._connection.admin.owners import Owners, latest_calls
from littlehorse._runs.fallback.names import is_job_workflow


class Caller(NamedTuple):
    """A workflow whose latest version calls a definition."""

    workflow: str
    application: str

    def __str__(self) -> str:
        return f"{self.workflow} ({self.application})" if self.application else self.workflow


def add_application_filter(parser: argparse.ArgumentParser) -> None:
    """Declares the flag --application of a list."""
    parser.add_argument("--application", default="", metavar="NAME", help="only those of this application")


def owners_with(connection: Connection, application: str = "") -> Owners:
    """Returns all owners. Raises CliError if an application is given and is not among them."""
    owners = Owners(connection.call, is_required=True)
    if application and application not in owners.applications:
        raise CliError(f"There is no application {application}. To see what exists: lh applications list")
    return owners


def keep_owned[Row](
    connection: Connection,
    application: str,
    rows: MutableSequence[Row],
    definition_of: Callable[[Row], tuple[str, str]],
) -> None:
    """Removes the rows of other applications, if one is given. `definition_of` returns a kind and a name."""
    if not application:
        return
    owners = owners_with(connection, application)
    for position in reversed(range(len(rows))):
        if owners.of(*definition_of(rows[position])) != application:
            del rows[position]


def callers_by_definition(connection: Connection, owners: Owners) -> defaultdict[tuple[str, str], list[Caller]]:
    """Returns the callers of all tasks and workflows, by their kinds and names."""
    callers: defaultdict[tuple[str, str], list[Caller]] = defaultdict(list)
    for calls in latest_calls(connection.call):
        caller = Caller(calls.id.name, owners.of("workflow", calls.id.name))
        for task in calls.tasks:
            if not is_job_workflow(caller.workflow, task):
                callers["task", task].append(caller)
        for child in calls.children:
            callers["workflow", child].append(caller)
    return callers


def ownership_blocks(connection: Connection, kind: str, name: str, deployed_by: str = "") -> list[Block]:
    """Describes the application of a definition, its callers and its deployer, as far as it has any."""
    owners = Owners(connection.call)
    application = owners.of(kind, name)
    callers = callers_by_definition(connection, owners)[kind, name] if application else []
    facts = [("Application", application), ("Deployed by", deployed_by), ("Called by", ", ".join(map(str, callers)))]
    return [FieldList(facts)] if application or deployed_by else []
