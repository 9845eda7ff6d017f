"""Parses command lines. Prints the help if a subcommand is missing, and suggests the nearest word for a wrong one."""

from __future__ import annotations

import argparse
import re
import sys
from typing import Any, NoReturn

from littlehorse._cli.grammar.suggestions import suggest, suggest_flag
from littlehorse._runs.display.statuses import typed_status
from littlehorse._runs.display.terminal import Screen, visible
from littlehorse._text.definition_names import definition_name, event_name
from littlehorse._text.typed_text import trimmed

# Placeholders of subcommands. If one is missing, the help is printed, because it lists the possible values.
CHOSEN_NAMES = ("COMMAND", "KIND", "SHELL")
_ENCODINGS = {"WORKFLOW": definition_name, "TASK": definition_name, "LIMIT": definition_name, "EVENT": event_name}
"""By their placeholders, the arguments that take a name as a program has written it (02/E-3330)."""
_SERVICES = ("dashboard", "dev", "work")
"""The commands whose flags are settings, which service files and wrappers override by appending another value."""
_OF_STATUS = ("argument --status:", "argument STATUS:")
_INVALID_CHOICE = re.compile(r"invalid choice: '(?P<given>.{0,200})' \(choose from ")


class Assignments(argparse.Action):
    """Collects the values of a flag for NAME=VALUE, and refuses a second value for a name."""

    def __call__(self, parser: Any, namespace: argparse.Namespace, text: Any, flag: str | None = None) -> None:
        """Appends one NAME=VALUE to the list."""
        earlier = getattr(namespace, self.dest) or []
        name = trimmed(text.partition("=")[0])
        if any(trimmed(it.partition("=")[0]) == name and it != text for it in earlier):
            _refuse_repetition(parser, f"{flag} {name}")
        setattr(namespace, self.dest, [*earlier, text])


class _SingleValue(argparse.Action):
    """Stores the value of an argument. A second value that differs is refused, unless the flag is a setting."""

    def __call__(self, parser: Any, namespace: argparse.Namespace, value: Any, flag: str | None = None) -> None:
        if flag is not None:
            if parser.given.get(self, value) != value:
                if getattr(namespace, "command", None) not in _SERVICES:
                    _refuse_repetition(parser, flag)
                parser._print_message(f"lh: warning: {flag} is given more than once; only the last value is used.\n")
            parser.given[self] = value
        encode = _ENCODINGS.get(str(self.metavar)) if isinstance(value, str) else None
        # If the encoded name is empty, the typed name is kept, because an empty name would select everything.
        setattr(namespace, self.dest, value if encode is None else encode(value) or value)


def _refuse_repetition(parser: Parser, what: str) -> NoReturn:
    parser.error(f"{what} is given more than once, with different values: keep one of them")


class Parser(argparse.ArgumentParser):
    """An ArgumentParser with exit code 2 for a wrong command line. Subcommands use the same class."""

    example = ""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.register("action", None, _SingleValue)
        self.given: dict[argparse.Action, object] = {}
        """The values of the flags on the present command line."""

    def error(self, message: str) -> NoReturn:
        """Prints the help or the error message, and exits."""
        required = message.removeprefix("the following arguments are required: ")
        if required != message and required.split(", ")[0] in CHOSEN_NAMES:
            self.print_help(sys.stderr)
            self.exit(2)
        is_misused = required != message or message.startswith("unrecognized arguments")
        example = f"\nexample: {self.example}" if is_misused and self.example and not message.endswith("?") else ""
        super().error(self._with_suggestion(message) + example)

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Rejects unknown arguments in the parser of the subcommand, so that the error message shows its usage."""
        self.given = {}
        found, unknown = super().parse_known_args(args, namespace)
        if unknown:
            meant = suggest_flag(unknown, self._option_string_actions)
            self.error(f"unrecognized arguments: {' '.join(unknown)}" + (f". Did you mean {meant}?" if meant else ""))
        return found, unknown

    def describe(self, summary: str, example: str = "") -> None:
        """Sets the example of the help, and its description unless there is one."""
        self.description = self.description or f"{summary[0].upper()}{summary[1:]}."
        self.example = example

    def format_help(self) -> str:
        """Returns the help, which ends with the example."""
        return super().format_help() + (f"\nexample:\n  {self.example}\n" if self.example else "")

    def subcommands(self) -> dict[str, Parser]:
        """Returns the parsers of the words that may follow."""
        return next((it.choices for it in self._actions if isinstance(it, argparse._SubParsersAction)), {})

    def _with_suggestion(self, message: str) -> str:
        found = _INVALID_CHOICE.search(message)
        if found is None:
            return message
        is_first_word = " " not in self.prog
        choices = [typed_status(choice) for choice in re.findall(r"[\w-]+", message[found.end() :])]
        given = found["given"]
        if message.startswith(_OF_STATUS):  # it has been converted to the form of the contract's names
            given = given.removeprefix("TASK_").removeprefix("BULK_JOB_").lower()
            message = f"{message[: found.start('given')]}{given}' (choose from {', '.join(choices)})"
        near = suggest(given, choices, is_first_word=is_first_word)
        if is_first_word:  # there are too many to list
            message = f"{message[: found.end('given') + 1]} (`lh help` lists the commands)"
        return f"{message}. Did you mean {near}?" if near else message

    def _print_message(self, message: str, file: Any = None) -> None:
        stream = file or sys.stderr
        super()._print_message(Screen.of(stream).finish(visible(message)), stream)


def whole_number(text: str) -> int:
    """Parses a quantity or the number of an object. The server checks its range."""
    if not re.fullmatch(r"-?[0-9]{1,9}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number like 5")
    return int(text)


def add_override(parser: argparse.ArgumentParser, effect: str) -> None:
    """Declares `--override-signatures`. `effect` says what the command then does."""
    parser.add_argument("--override-signatures", action="store_true", help=f"{effect}; needs the right of this name")
