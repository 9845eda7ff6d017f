"""Shows two different values in one sentence, so that the difference is visible."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from littlehorse._runs.display.terminal import one_line, truncate

LENGTH_MAX = 160
"""Maximum number of characters of a value. A list of a few records fits."""
_CONTEXT_LENGTH = 40
"""Number of characters that precede the first difference, if the beginning of the values is left out."""
_COMPOSITES = ("json_obj", "json_arr", "array", "map", "struct")


def value_pair(one: Mapping[str, Any] | None, other: Mapping[str, Any] | None) -> list[str]:
    """Returns the texts of two values of the dashboard's data; None is a variable that a run does not have."""
    return from_first_difference(_text(one), _text(other))


def from_first_difference(one: str, other: str) -> list[str]:
    """Shortens two texts to one line each, in which their first difference is visible."""
    texts = [one_line(one), one_line(other)]
    common = next((at for at, pair in enumerate(zip(*texts, strict=False)) if pair[0] != pair[1]), min(map(len, texts)))
    if common > LENGTH_MAX - _CONTEXT_LENGTH and max(map(len, texts)) > LENGTH_MAX:
        texts = [f"…{text[common - _CONTEXT_LENGTH :]}" for text in texts]
    return [truncate(text, LENGTH_MAX) for text in texts]


def _text(value: Mapping[str, Any] | None) -> str:
    if value is None:
        return "nothing"
    text: str = value["text"]
    if value["type"] == "str":
        return '"' + text.replace("\n", "\\n") + '"'
    return _compact(text) if value["type"] in _COMPOSITES else text


def _compact(text: str) -> str:
    """Puts indented JSON on one line. Its strings contain no line breaks, because those are escaped."""
    return re.sub(r"\n *", "", text.replace(",\n", ", \n"))
