"""Describes every command of `lh` from its parser, with a page for each group of `lh help`."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from littlehorse._cli import grammar
from littlehorse._cli.command_table import build_parser
from littlehorse._cli.grammar.words import Noun, Verb
from littlehorse._cli.parser import Parser
from littlehorse._server.storage import doctor_command
from tools.manual.reference.page import FOLDER, Page, escape, table

# Most commands have these, so a page describes them once.
_SHARED = ("--output", "--config-file", "--context")


def pages() -> list[Page]:
    """Returns the pages."""
    root = build_parser()
    shared = [action for action in _find(root, "whoami")._actions if _is_shared(action)]
    ending = ["## Shared options", "Commands that call a server also take these options.", _arguments(shared)]
    return [
        Page(
            f"{FOLDER}/lh/{heading.lower().replace(' ', '-')}.md",
            heading,
            ", ".join(f"`lh {first.name}`" for first in group),
            [
                "[The command line](../../../repair/command-line.md) explains the grammar, inputs and exit codes.",
                *(block for first in group for block in _first_word(root, first)),
                *ending,
            ],
        )
        for heading, group in grammar.GROUPS.items()
    ]


def _first_word(root: Parser, first: Noun | Verb) -> Iterator[str]:
    yield f"## `lh {first.name}`"
    if isinstance(first, Verb):
        yield from _command(root, first.name, first)
        return
    yield _sentence(first.summary)
    for verb in first.verbs:
        yield f"### `lh {first.name} {verb.name}`"
        yield from _command(root, f"{first.name} {verb.name}", verb)


def _command(root: Parser, words: str, verb: Verb) -> Iterator[str]:
    example = f"```sh\n{f'lh {words} {verb.example}'.rstrip()}\n```"
    if words == "server":
        yield from (_sentence(verb.summary), example, "Its options are [the settings](../../server-settings.md).")
        return
    parser = doctor_command.build_parser() if words == "doctor" else _find(root, words)
    yield from (escape(parser.description or "") or _sentence(verb.summary), example)
    yield _arguments([action for action in parser._actions if not _is_shared(action)])
    yield escape(parser.epilog or "")


def _arguments(actions: list[argparse.Action]) -> str:
    formatter = argparse.HelpFormatter("lh")
    rows = []
    for action in sorted(actions, key=lambda action: bool(action.option_strings)):
        if action.dest == "help" or action.help == argparse.SUPPRESS:
            continue
        value = formatter._format_args(action, action.dest.upper()) if action.nargs != 0 else ""
        spelling = " ".join(filter(None, [", ".join(action.option_strings), value]))
        required = "Required: " if action.required and action.option_strings else ""
        rows.append([f"`{spelling}`", required + (escape(formatter._expand_help(action)) if action.help else "")])
    return table(["Argument", "Meaning"], rows)


def _find(parser: Parser, words: str) -> Parser:
    for word in words.split():
        parser = parser.subcommands()[word]
    return parser


def _is_shared(action: argparse.Action) -> bool:
    return any(flag in _SHARED for flag in action.option_strings)


def _sentence(summary: str) -> str:
    return escape(f"{summary[0].upper()}{summary[1:]}.")
