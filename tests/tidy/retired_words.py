"""Finds private terms that the code and the docs have replaced with the standard terms of the field.

A term is found in any text, also inside snake_case and CamelCase names, across the end of a line, and in file names.
docs/contributing/glossary.md translates the released names that keep a retired word.
"""

import re
from collections.abc import Iterator

# What to say, and the pattern that it replaces. A word that still has a meaning is retired only in these phrases.
RETIRED = {
    "late report": "late words?",
    "incompatible task, or mismatch": "misfits?",
    "boundary": "borders?",
    "name collision": "namesakes?",
    "breaking change, or break": "harm(?:s|ed|ing)?",
    "recorded values": "tape[sd]?",
    "quarantined": "(?:tried|try|tries|begins?|begun|is) apart|apart claims?",
    "variant": "(?:today s|todays|earlier|released|compiled) forms?",
    "encoding": "(?:type|state|derived|passed|held) forms?",
    "call site": "(?:call|await) places?|places? of (?:an |the )?awaits?",
    "scenario": "(?:shortest|each|every) story",
    "argument binding": "spelled (?:calls?|functions?)|(?:call|usual) spellings?|spellings? of (?:a|the|its) call",
    "blocked": "held (?:tasks?|handlers?|failures?)",
    "retained": "held (?:objects?|settings?)",
    "worker-supplied": "live (?:objects?|settings?|globals?|units?|class(?:es)?|functions?|code)",
    "reconcile": "settl(?:es?|ed|ing) (?:a |the |its |their |no )?claims?",
}

# Released names and stored keys, which are allowed in exactly these spellings.
RELEASED_NAMES = (
    r"\bMisfit\b|(?<=[.`])misfit\b|\bmisfit(?= ?[=:,]|\.\w)|\bmisfit_key\b",
    r"(?<=[.`])tape\b|\btape(?= ?[=:])",
    r"[\"`]harms[\"`]",
    r"\b(?:BEGINS_APART|BeginsApart|apart_claim|has_begun_apart)\b",
    r"SettleClaim|settle_claim|has_held_tasks",
    r"call-spelling",
    r"src/misfits\.rs|claims/late_words/",
    r"with_tape|\"tape\"",  # a pinned workflow and its run
)

# These files list the retired words, released names or pinned programs.
EXEMPT_FILES = (
    "docs/contributing/glossary.md",
    "tests/released/configured/program.py",
    "tests/tidy/retired_words.py",
    "tests/tidy/test_retired_words.py",
)

_RELEASED_NAME = re.compile("|".join(RELEASED_NAMES))
_CAMEL_HUMP = re.compile(r"[A-Z](?<=[a-z0-9].)")
_BETWEEN_WORDS = r"(?:[ _'-]|\n[ #/!]*)"
_ANY_RETIRED = "|".join(RETIRED.values()).replace(" ", _BETWEEN_WORDS)
_RETIRED_TERM = re.compile(rf"(?<![a-z])(?=[a-z])(?:{_ANY_RETIRED})(?![a-z])")
# Every pattern has one of these parts. Most files have none, and need no slower search.
_STEMS = (
    "word", "misfit", "border", "namesake", "harm", "tape", "apart", "form", "place", "story", "spell", "held", "live",
    "settl",
)  # fmt: skip


def retired_terms(source: str) -> Iterator[tuple[int, str]]:
    """Yields the line of each retired term in a text, and the term with its replacement."""
    lowered = source.lower()
    if not any(stem in lowered for stem in _STEMS):
        return
    unreleased = _RELEASED_NAME.sub("?", source)
    words = _CAMEL_HUMP.sub(r" \g<0>", unreleased).lower()
    for match in _RETIRED_TERM.finditer(words):
        term = re.sub(_BETWEEN_WORDS, " ", match[0])
        replacement = next(say for say, pattern in RETIRED.items() if re.fullmatch(pattern, term))
        line = words.count("\n", 0, match.start()) + 1
        yield line, f"{term} (say {replacement})"
