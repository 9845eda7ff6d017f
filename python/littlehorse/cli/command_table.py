"""Lists all commands of `lh`, each with the module that declares its arguments and implements it."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Any

from littlehorse.cli.parser import Parser


@dataclass(frozen=True, slots=True)
class Command:
    """A command of `lh`. Its module is imported when its arguments are declared."""

    name: str
    help: str
    module: str
    # The function that declares its arguments; empty if it has none of its own.
    declare: str = "add_arguments"
    # The function that implements it; empty if each of its subcommands has one.
    function: str = ""

    def declare_on(self, parser: Parser, shared: Parser) -> None:
        """Lets the module declare the arguments; `shared` has the flags that each subcommand gets."""
        module = import_module(f"littlehorse.cli.commands.{self.module}")
        if self.function:
            parser.set_defaults(carry_out=getattr(module, self.function))
        if self.declare:
            getattr(module, self.declare)(parser, *([] if self.function else [shared]))


# In the order in which `lh --help` lists them.
COMMANDS = (
    Command("backup", "copy the data of the running server", "backup", "add_backup_arguments", "backup"),
    Command("restore", "create a data directory from a backup", "backup", "add_restore_arguments", "restore"),
    Command("cluster", "show and change the servers of a cluster", "cluster"),
    Command("run", "start a WfRun", "run", function="run"),
    Command("run-task", "execute one task, without a workflow", "tasks.run_task", function="run_task"),
    Command("work", "run the workers of a Python file", "tasks.work", function="work"),
    Command("schedule", "start WfRuns by a cron expression", "schedule", function="schedule"),
    Command("get", "show one object", "get"),
    Command("list", "list the parts of a WfRun, or what waits for limits", "listing"),
    Command("describe", "show everything that happened in a WfRun", "runs.describe"),
    Command("search", "search for objects", "search"),
    Command("post", "send an event", "post"),
    Command(
        "stop", "stop a WfRun, or one of its threads with the child threads", "control", "add_thread_arguments", "stop"
    ),
    Command("resume", "let a stopped WfRun continue", "control", "add_thread_arguments", "resume"),
    Command("cancel", "end a WfRun for good, with its child runs", "control", "add_cancel_arguments", "cancel"),
    Command(
        "rescue",
        "run the failed node of a thread again, or continue after it",
        "control",
        "add_rescue_arguments",
        "rescue",
    ),
    Command("rerun", "run a WfRun again from one of its steps", "runs.correction", "add_rerun_arguments", "rerun"),
    Command("diff", "say what differs between two WfRuns, or two moments of an archive", "runs.diff", function="diff"),
    Command("set", "correct a variable of a WfRun", "runs.correction", "add_set_arguments"),
    Command(
        "repair", "rescue, resume, stop, cancel or delete many WfRuns: one first, then the others", "many_runs.repair"
    ),
    Command(
        "migrate",
        "move running WfRuns to another version: one first, then the others",
        "many_runs.migrate",
        function="migrate",
    ),
    Command("bulk", "delete all ended WfRuns of a WfSpec that started in a given period", "many_runs.bulk"),
    Command(
        "delete", "remove a WfRun, a schedule, a definition, a limit or a principal", "control", "add_delete_arguments"
    ),
    Command("put", "store a tenant, a quota, a limit, or a principal with its rights", "identity", "add_put_arguments"),
    Command("erase", "delete everything that is stored about a person", "erase", function="erase"),
    Command("changes", "print the changes of the tenant as JSON", "changes", function="follow"),
    Command("webhook", "send the changes of the tenant to a URL, signed", "changes", "add_webhook_arguments"),
    Command("notify", "send new problems to a URL or by e-mail", "notify"),
    Command("user-task", "assign, claim, fill in and complete user tasks", "user_task"),
    Command("deploy", "register the workflows and tasks in a file", "deploy", function="deploy"),
    Command("dashboard", "serve the dashboard of the server on this machine", "dashboard", function="show"),
    Command("mcp", "offer workflows as tools to language-model assistants", "mcp", function="serve"),
    Command("version", "show the versions of lh and of the server", "version", "", "show_version"),
    Command("whoami", "show which principal the server sees, and its rights", "identity", "", "whoami"),
    Command("login", "log in at the OpenID provider", "login", function="login"),
    Command("logout", "end the login", "login", "", "logout"),
)


class _ShowVersion(argparse.Action):
    """Prints the version. The module that reads it is imported only when the flag is used."""

    def __call__(self, parser: argparse.ArgumentParser, *_: str | Sequence[Any] | argparse.Namespace | None) -> None:
        from littlehorse.cli.own_version import own_version

        print(f"lh {own_version()}")
        parser.exit()


def build_parser(only: str | None = None) -> Parser:
    """Builds the parser of all commands; with `only`, the arguments of other commands are left out."""
    parser = Parser(
        prog="lh",
        description="Run and watch workflows. `lh help COMMAND` says more about a command.",
        epilog=(
            "lh connects to LHC_API_HOST:LHC_API_PORT (default localhost:2023), as set in the environment or in "
            "~/.config/littlehorse.config. `lh context` keeps the settings of several servers."
        ),
    )
    parser.add_argument("--version", action=_ShowVersion, nargs=0, help="show program's version number and exit")
    form, output = _shared_flags()
    commands = parser.add_subparsers(required=True, metavar="COMMAND", dest="command")
    commands.add_parser("server", help="start a server: lh server start", add_help=False)
    commands.add_parser("doctor", help="verify the files of a stopped server: lh doctor DIR", add_help=False)
    for command in COMMANDS:
        own = commands.add_parser(command.name, help=command.help, parents=[output] if command.function else [])
        if only in (None, command.name):
            command.declare_on(own, output)
    # These two need no server, so they have fewer flags.
    contexts = commands.add_parser("context", help="keep the settings of several servers")
    if only in (None, "context"):
        Command("context", "", "contexts").declare_on(contexts, form)
    shells = commands.add_parser("completion", help="make the Tab key complete the commands and flags of lh")
    import_module("littlehorse.cli.commands.completion").add_arguments(shells)
    return parser


def _shared_flags() -> tuple[Parser, Parser]:
    """Returns the parser of the flags that all commands have, and that of the flags of all commands for a server."""
    form = Parser(add_help=False)
    form.add_argument("--output", "-o", choices=["table", "json"], default="table", help="output format")
    output = Parser(add_help=False, parents=[form])
    source = output.add_mutually_exclusive_group()
    source.add_argument(
        "--config-file",
        "--configFile",
        metavar="FILE",
        help="file with LHC_ settings (default: ~/.config/littlehorse.config)",
    )
    source.add_argument(
        "--context", metavar="NAME", help="use only the settings of this context, which `lh context add` created"
    )
    return form, output
