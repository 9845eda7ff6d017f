"""Names the commands of `lh` for people: a noun and a verb, such as `lh runs stop`, or a single word.

`daily.py` and `administration.py` list them with a summary and an example. Each stands for a command that
`command_table.py` declares, whose own spelling (`lh stop`) works as well but is not listed. Nouns are plural, because
`lh run list` starts a workflow named "list".
"""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse.cli.grammar import administration, daily
from littlehorse.cli.grammar.words import Noun, Verb

GROUPS: dict[str, tuple[Noun | Verb, ...]] = daily.GROUPS | administration.GROUPS
"""The first words of all commands, under the headings of `lh --help`."""


def commands() -> Iterator[tuple[str, Verb]]:
    """Yields each command with its words after `lh`."""
    for group in GROUPS.values():
        for first in group:
            if isinstance(first, Noun):
                yield from ((f"{first.name} {verb.name}", verb) for verb in first.verbs)
            else:
                yield first.name, first
