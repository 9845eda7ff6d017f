"""Names the commands of `lh` for people: a noun and a verb, such as `lh runs stop`, or a single word.

`daily.py` and `administration.py` declare each command in one row: its summary, an example, its code, and for a command
that lhctl has too, an alias in its order of words, such as `lh get wf-run`.
Nouns are plural, because `lh run list` starts a workflow named "list".
"""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse._cli.grammar import administration, daily
from littlehorse._cli.grammar.words import Noun, Verb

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
