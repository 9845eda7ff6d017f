"""Builds the parser of `lh`: modules declare the arguments of commands, and `grammar` gives them their names.

A command has two names. Its module declares it under the earlier spelling, such as `lh rescue`, which is its name in
`COMMANDS`. The grammar gives it a noun and a verb, such as `lh runs rescue`, and refers to the first name as
`declared_as`. `build_parser` declares the commands, and then adds each verb as a parser that inherits these arguments.
Importing the modules takes time, so with `only` it declares just the commands that the command line can mean.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Any

from littlehorse.cli import grammar
from littlehorse.cli.grammar.words import Noun, Verb
from littlehorse.cli.parser import Parser


@dataclass(frozen=True, slots=True)
class Command:
    """A command of `lh`. Its module is imported when its arguments are declared."""

    name: str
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


COMMANDS = (
    Command("backup", "backup", "add_backup_arguments", "backup"),
    Command("restore", "backup", "add_restore_arguments", "restore"),
    Command("cluster", "cluster"),
    Command("run", "run", function="run"),
    Command("run-task", "tasks.run_task", function="run_task"),
    Command("pause-task", "tasks.queues", function="pause"),
    Command("resume-task", "tasks.queues", function="resume"),
    Command("purge-task", "tasks.queues", "add_purge_arguments", "purge"),
    Command("retry-task-now", "tasks.retries", "add_task_arguments", "retry_task"),
    Command("retry-run-now", "tasks.retries", "add_run_arguments", "retry_run"),
    Command("work", "tasks.work", function="work"),
    Command("workers", "tasks.workers", function="workers"),
    Command("wait", "runs.waiting", function="wait"),
    Command("watch", "runs.waiting", "add_watch_arguments", "watch"),
    Command("result", "runs.waiting", function="result"),
    Command("logs", "runs.logs", function="logs"),
    Command("export-signatures", "runs.signatures", function="export"),
    Command("schedule", "schedule", function="schedule"),
    Command("change-schedule", "schedule", "add_change_arguments"),
    Command("get", "get"),
    Command("list", "listing"),
    Command("describe", "runs.describe"),
    Command("search", "search"),
    Command("post", "post"),
    Command("stop", "control", "add_thread_arguments", "stop"),
    Command("resume", "control", "add_thread_arguments", "resume"),
    Command("cancel", "control", "add_cancel_arguments", "cancel"),
    Command("rescue", "control", "add_rescue_arguments", "rescue"),
    Command("rerun", "runs.correction", "add_rerun_arguments", "rerun"),
    Command("diff", "runs.diff", function="diff"),
    Command("set", "runs.correction", "add_set_arguments"),
    Command("repair", "many_runs.repair"),
    Command("migrate", "many_runs.migrate", function="migrate"),
    Command("versions", "many_runs.versions", function="versions"),
    Command("applications", "many_runs.applications"),
    Command("sign", "many_runs.sign", function="sign"),
    Command("bulk", "many_runs.bulk"),
    Command("delete", "control", "add_delete_arguments"),
    Command("put", "identity", "add_put_arguments"),
    Command("erase", "erase", function="erase"),
    Command("changes", "changes", function="follow"),
    Command("webhook", "changes", "add_webhook_arguments"),
    Command("notify", "notify"),
    Command("user-task", "user_task"),
    Command("deploy", "deploy", function="deploy"),
    Command("dashboard", "dashboard", function="show"),
    Command("mcp", "mcp", function="serve"),
    Command("version", "version", "", "show_version"),
    Command("whoami", "identity", "", "whoami"),
    Command("login", "login", function="login"),
    Command("logout", "login", "", "logout"),
)

_EPILOG = """\
`lh help COMMAND` describes a command and shows an example.

lh connects to LHC_API_HOST:LHC_API_PORT (default localhost:2023), as set in
the environment or in ~/.config/littlehorse.config."""


class _ShowVersion(argparse.Action):
    """Prints the version. The module that reads it is imported only when the flag is used."""

    def __call__(self, parser: argparse.ArgumentParser, *_: str | Sequence[Any] | argparse.Namespace | None) -> None:
        from littlehorse.own_version import version_with_commit

        print(f"lh {version_with_commit()}")
        parser.exit()


def build_parser(only: str | None = None) -> Parser:
    """Builds the parser of all commands; with `only`, it has the arguments of the one that begins with these words."""
    parser = Parser(prog="lh", usage="lh [-h] [--version] COMMAND ...", epilog=_EPILOG)
    parser.description, parser.formatter_class = _overview(), argparse.RawDescriptionHelpFormatter
    parser.add_argument("--version", action=_ShowVersion, nargs=0, help="show the version of lh and exit")
    first_words = parser.add_subparsers(
        prog="lh", required=True, metavar="COMMAND", dest="command", help=argparse.SUPPRESS
    )
    first_word = (only or "").partition(" ")[0]
    chosen = [verb for words, verb in grammar.commands() if only is None or f"{only} ".startswith(f"{words} ")]
    _declare(first_words, None if only is None else {first_word, *(verb.declared_as.split()[0] for verb in chosen)})
    for words, verb in grammar.commands():
        if (declared := _find(parser, verb.declared_as)) is not None:
            declared.describe(verb.summary, f"lh {words} {verb.example}".rstrip())
    for noun in (first for group in grammar.GROUPS.values() for first in group if isinstance(first, Noun)):
        if noun.name in first_words.choices:  # its verbs are declared under the same words
            first_words.choices[noun.name].describe(noun.summary)
        elif only is None or noun.name == first_word:
            _add_verbs(parser, first_words.add_parser(noun.name), noun, chosen)
    if first_word not in first_words.choices:
        _add_words_for_suggestions(first_words)
    return parser


def _add_words_for_suggestions(first_words: Any) -> None:
    """Adds the first words that are still missing. A valid command line does without, because each takes time."""
    declared = [command.name for command in COMMANDS]
    nouns = [first.name for group in grammar.GROUPS.values() for first in group if isinstance(first, Noun)]
    for word in [*declared, "context", "dev", "completion", *nouns]:
        if word not in first_words.choices:
            first_words.add_parser(word, add_help=False)


def _declare(first_words: Any, needed: set[str] | None) -> None:
    """Adds the needed commands, or all of them, under their declared names."""
    form, output = _shared_flags()
    # These two have parsers of their own.
    first_words.add_parser("server", add_help=False)
    first_words.add_parser("doctor", add_help=False)
    for command in COMMANDS:
        if needed is None or command.name in needed:
            own = first_words.add_parser(command.name, parents=[output] if command.function else [])
            command.declare_on(own, output)
    # These need no server, so they have fewer flags.
    if needed is None or "context" in needed:
        Command("context", "contexts").declare_on(first_words.add_parser("context"), form)
    if needed is None or "dev" in needed:
        Command("dev", "tasks.dev", function="dev").declare_on(first_words.add_parser("dev"), form)
    if needed is None or "completion" in needed:
        import_module("littlehorse.cli.commands.completion").add_arguments(first_words.add_parser("completion"))


def _add_verbs(root: Parser, parser: Parser, noun: Noun, chosen: list[Verb]) -> None:
    """Adds the verbs of a noun. A chosen one gets the arguments of the command that it stands for."""
    parser.describe(noun.summary)
    verbs = parser.add_subparsers(required=True, metavar="COMMAND", title="commands")
    for verb in noun.verbs:
        declared = _find(root, verb.declared_as) if verb in chosen else None
        if declared is None:
            verbs.add_parser(verb.name, help=verb.summary)
            continue
        own = verbs.add_parser(verb.name, help=verb.summary, parents=[declared], add_help=False)
        own.description, own.example = declared.description, declared.example
        own.set_defaults(command=verb.declared_as.split()[0])


def _find(root: Parser, words: str) -> Parser | None:
    """Returns the parser of a command; None if its module has not declared it."""
    parser: Parser | None = root
    for word in words.split():
        parser = None if parser is None else parser.subcommands().get(word)
    return parser


def _overview() -> str:
    """Returns the first words of the commands under their headings."""
    width = max(len(first.name) for group in grammar.GROUPS.values() for first in group)
    lines = ["Run and watch workflows."]
    for heading, group in grammar.GROUPS.items():
        lines += ["", f"{heading}:", *(f"  {first.name:<{width}}  {first.summary}" for first in group)]
    return "\n".join(lines)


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
        "--context", metavar="NAME", help="use only the settings of this context, which `lh contexts add` created"
    )
    return form, output
