"""Defines the rows of the tables of commands."""

from __future__ import annotations

from typing import NamedTuple


class Verb(NamedTuple):
    """The last word of a command."""

    name: str
    declared_as: str
    """The words of the command in `command_table.py`."""
    summary: str
    example: str = ""
    """The arguments of an example, which follow the words."""


class Noun(NamedTuple):
    """The first word of several commands."""

    name: str
    summary: str
    verbs: tuple[Verb, ...]
