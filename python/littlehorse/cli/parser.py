"""Parses command lines. Prints the help if a subcommand is missing, and suggests the nearest word for a wrong one."""

from __future__ import annotations

import argparse
import difflib
import re
import sys
from typing import Any, NoReturn

from littlehorse.cli.display.terminal import Screen, visible

# Placeholders of subcommands. If one is missing, the help is printed, because it lists the possible values.
CHOSEN_NAMES = ("COMMAND", "KIND", "ACTION", "SHELL")
_INVALID_CHOICE = re.compile(r"invalid choice: '(?P<given>.{0,200})' \(choose from ")


class Parser(argparse.ArgumentParser):
    """An ArgumentParser with exit code 2 for a wrong command line. Subcommands use the same class."""

    def error(self, message: str) -> NoReturn:
        """Prints the help or the error message, and exits."""
        required = message.removeprefix("the following arguments are required: ")
        if required != message and required.split(", ")[0] in CHOSEN_NAMES:
            self.print_help(sys.stderr)
            self.exit(2)
        super().error(message + self._nearest(message))

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Rejects unknown arguments in the parser of the subcommand, so that the error message shows its usage."""
        found, unknown = super().parse_known_args(args, namespace)
        if unknown:
            self.error(f"unrecognized arguments: {' '.join(unknown)}")
        return found, unknown

    def _nearest(self, message: str) -> str:
        found = _INVALID_CHOICE.search(message)
        if found is None:
            return ""
        choices = re.findall(r"[\w-]+", message[found.end() :])
        written = {_normalize(choice): choice for choice in choices}
        near = difflib.get_close_matches(_normalize(found["given"]), written, n=1)
        return f". Did you mean {written[near[0]]}?" if near else ""

    def _print_message(self, message: str, file: Any = None) -> None:
        stream = file or sys.stderr
        super()._print_message(Screen.of(stream).finish(visible(message)), stream)


def whole_number(text: str) -> int:
    """Parses a quantity or the number of an object. The server checks its range."""
    if not re.fullmatch(r"-?[0-9]{1,9}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number like 5")
    return int(text)


def _normalize(word: str) -> str:
    """Removes differences in spelling: wfRun, wf_run and WF-RUN are the same."""
    return re.sub(r"[-_]", "", word).lower()
