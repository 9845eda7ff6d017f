"""Defines the rows of the tables of commands."""

from __future__ import annotations

from typing import Literal, NamedTuple


class Code(NamedTuple):
    """Where a command is implemented. It has names instead of functions, because importing every module takes time."""

    module: str
    """A module below `_cli/commands/`."""
    function: str = ""
    """Executes the command; empty if `declare` chooses the function."""
    declare: str = ""
    """Adds the arguments to the command's parser; empty if it has none."""
    choice: str = ""
    """The second argument of a `declare` that serves several commands."""
    flags: Literal["server", "output", "none"] = "server"
    """The shared flags that it has: those of a command that calls the server, only `--output`, or none."""


class Verb(NamedTuple):
    """The last word of a command, with all that declares the command."""

    name: str
    summary: str
    example: str = ""
    """The arguments of an example, which follow the words."""
    code: Code | None = None
    """None for a command that has a parser of its own."""
    alias: str = ""
    """The words in the order of lhctl, which work too but are not listed."""


class Noun(NamedTuple):
    """The first word of several commands."""

    name: str
    summary: str
    verbs: tuple[Verb, ...]
    details: str = ""
    """The description in its help, if the summary is not enough."""
