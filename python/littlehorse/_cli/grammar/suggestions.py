"""Suggests what a wrong word of a command line may mean."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection

from littlehorse._cli.grammar import GROUPS, commands

# Below this, words with other meanings match: `retry` and `restore`, `failed` and `halted`.
_SIMILARITY_MIN = 0.75

# Words of other tools, and the verbs that they may stand for. The first that exists at that place is suggested.
_VERBS = {
    "retry redrive": ("rescue", "rerun", "retry-now"),
    "replay reset restart": ("rerun",),
    "terminate kill abort revoke": ("cancel",),
    "pause suspend halt": ("stop",),
    "unpause continue": ("resume",),
    "run execute trigger submit invoke": ("start",),
    "show view inspect logs history status": ("describe", "get", "show", "status"),
    "ls find": ("list", "search"),
    "rm remove": ("delete",),
    "signal post": ("send",),
    "create add update": ("put", "create", "start", "add"),
    "register apply push": ("deploy",),
    "worker": ("work",),
    "follow tail": ("watch",),
    "ui web": ("dashboard",),
    "serve": ("server",),
    "jobs activities": ("tasks",),
    "notify alerts": ("notifications",),
    "bulk batch": ("bulk-jobs",),
}
_MEANINGS = {word: verbs for words, verbs in _VERBS.items() for word in words.split()}


def suggest(given: str, choices: Collection[str], *, is_first_word: bool) -> str | None:
    """Returns a choice, or for the first word a whole command; None if nothing is close."""
    word = _normalize(given)
    for verb in _MEANINGS.get(word, ()):
        if is_first_word and (command := _command_with(verb)):
            return command
        if verb in choices:
            return verb
    if is_first_word and (command := _command_with(word)):
        return command
    listed = [first.name for group in GROUPS.values() for first in group] if is_first_word else []
    # The spellings that the help lists come first: `rusn` is closer to `run` than to `runs`.
    return _nearest(word, listed) or _nearest(word, choices)


def suggest_flag(unknown: Collection[str], flags: Collection[str]) -> str | None:
    """Returns what the first unknown flag may mean; None if nothing is close."""
    given = next((word.partition("=")[0] for word in unknown if word.startswith("--")), "")
    if "--output" in flags and given in ("--json", "--format"):
        return "-o json"
    return _nearest(_normalize(given), flags)


def _nearest(word: str, choices: Collection[str]) -> str | None:
    written = {_normalize(choice): choice for choice in choices}
    near = difflib.get_close_matches(word, written, n=1, cutoff=_SIMILARITY_MIN)
    return written[near[0]] if near else None


def _command_with(verb: str) -> str | None:
    return next((words for words, command in commands() if command.name == verb), None)


def _normalize(word: str) -> str:
    """Removes differences in spelling: wfRun, wf_run and WF-RUN are the same."""
    return re.sub(r"[-_]", "", word).lower()
