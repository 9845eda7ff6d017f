"""Derives names of tools and arguments that all providers of models accept.

A provider refuses a whole request if one name breaks its rules, so one workflow would disable all tools. Names of tools
have at most 64 characters (OpenAI) and begin with a letter (Gemini). Keys of properties have at most 64 letters,
digits, underscores, dots and hyphens (Anthropic).
"""

from __future__ import annotations

import hashlib
import re
import unicodedata
from collections.abc import Collection

LENGTH_MAX = 64

_TOOL = re.compile(rf"[A-Za-z][A-Za-z0-9-]{{0,{LENGTH_MAX - 1}}}")
_KEY = re.compile(rf"[A-Za-z0-9_.-]{{1,{LENGTH_MAX}}}")


def tool_name(workflow: str) -> str:
    """Returns the name of the tool that starts a workflow. Unlike those of the general tools, it has no underscore."""
    if _TOOL.fullmatch(workflow):
        return workflow
    plain = re.sub("[^A-Za-z0-9-]", "-", workflow)
    return _with_digest(plain if plain[:1].isalpha() else f"run-{plain}", workflow)


def is_derived(tool: str) -> bool:
    """Returns whether the name of a tool may differ from that of its workflow."""
    return re.search(r"-[0-9a-f]{8}\Z", tool) is not None


def argument_names(variables: Collection[str], reserved: Collection[str] = ()) -> dict[str, str]:
    """Returns a different key for each variable. Valid names stay as they are, and no derived key is `reserved`."""
    plain = {name: _to_ascii(name) for name in variables if not _KEY.fullmatch(name)}
    taken = [*variables, *reserved, *plain.values()]
    unique = {name: key for name, key in plain.items() if _KEY.fullmatch(key) and taken.count(key) == 1}
    return {name: unique.get(name) or _with_digest(plain[name], name) if name in plain else name for name in variables}


def _to_ascii(name: str) -> str:
    letters = unicodedata.normalize("NFKD", name.replace("ß", "ss"))
    unaccented = "".join(letter for letter in letters if not unicodedata.combining(letter))
    return re.sub("[^A-Za-z0-9_.-]+", "_", unaccented).strip("_")


def _with_digest(text: str, original: str) -> str:
    digest = hashlib.sha256(original.encode()).hexdigest()[:8]
    return f"{text[: LENGTH_MAX - len(digest) - 1] or 'input'}-{digest}"
