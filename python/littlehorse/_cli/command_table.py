"""Builds the parser of `lh` from the rows of `grammar/`.

Importing the module of a command takes time, so `build_parser` declares only the arguments that are needed.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from importlib import import_module
from typing import Any, NamedTuple

from littlehorse._cli import grammar
from littlehorse._cli.grammar.words import Code, Noun, Verb
from littlehorse._cli.parser import Parser

_EPILOG = """\
`lh help COMMAND` describes a command and shows an example.

lh connects to LHC_API_HOST:LHC_API_PORT (default localhost:2023), as set in
the environment or in ~/.config/littlehorse.config."""


class _ShowVersion(argparse.Action):
    """Prints the version. The module that reads it is imported only when the flag is used."""

    def __call__(self, parser: argparse.ArgumentParser, *_: str | Sequence[Any] | argparse.Namespace | None) -> None:
        from littlehorse._process.own_version import version_with_commit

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
    groups: dict[str, Any] = {}
    for spelling in _spellings():
        first, _, second = spelling.words.partition(" ")
        if only is not None and first != first_word:
            continue
        if second and first not in groups:
            groups[first] = _add_group(first_words, first)
        is_needed = only is None or f"{only} ".startswith(f"{spelling.words} ")
        _add_command(groups[first] if second else first_words, spelling, is_needed=is_needed)
    if first_word not in first_words.choices:
        # An error suggests one of these. A valid command line does without them, because each takes time.
        for word in dict.fromkeys(spelling.words.partition(" ")[0] for spelling in _spellings()):
            if word not in first_words.choices:
                first_words.add_parser(word, add_help=False)
    return parser


class _Spelling(NamedTuple):
    """Words that mean a command, and the words under which the help lists it."""

    words: str
    listed_words: str
    verb: Verb


def _spellings() -> Iterator[_Spelling]:
    for words, verb in grammar.commands():
        yield _Spelling(words, words, verb)
        if verb.alias:
            yield _Spelling(verb.alias, words, verb)


def _add_group(first_words: Any, word: str) -> Any:
    """Adds a first word that several commands share, and returns the place for their second words."""
    parser: Parser = first_words.add_parser(word)
    nouns = (first for group in grammar.GROUPS.values() for first in group if isinstance(first, Noun))
    if (noun := next((noun for noun in nouns if noun.name == word), None)) is None:
        return parser.add_subparsers(required=True, metavar="KIND")
    parser.description = noun.details
    parser.describe(noun.summary)
    return parser.add_subparsers(required=True, metavar="COMMAND", title="commands")


def _add_command(commands: Any, spelling: _Spelling, *, is_needed: bool) -> None:
    """Adds the last word of a command. Unless the command `is_needed`, it only appears in the help of its group."""
    word, verb = spelling.words.rpartition(" ")[2], spelling.verb
    if verb.code is None or not is_needed:
        parser = commands.add_parser(word, help=verb.summary, add_help=False)
    else:
        form, output = _shared_flags()
        parents = {"server": [output], "output": [form], "none": []}[verb.code.flags]
        parser = commands.add_parser(word, help=verb.summary, parents=parents)
        parser.set_defaults(command=spelling.listed_words.partition(" ")[0])
        _declare(parser, verb.code)
    parser.describe(verb.summary, f"lh {spelling.listed_words} {verb.example}".rstrip())


def _declare(parser: Parser, code: Code) -> None:
    module = import_module(f"littlehorse._cli.commands.{code.module}")
    if code.function:
        parser.set_defaults(carry_out=getattr(module, code.function))
    if code.declare:
        getattr(module, code.declare)(parser, *([code.choice] if code.choice else []))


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
