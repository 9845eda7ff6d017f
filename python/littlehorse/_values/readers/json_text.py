"""Parses JSON of the command line. Explains common damage: word processors replace quotes, shells remove them."""

from __future__ import annotations

import json
from collections import Counter
from functools import partial
from typing import Any

from littlehorse._text.json_numbers import written_float
from littlehorse._text.typed_text import trimmed

DEPTH_MAX = 64
"""Maximum nesting of objects and arrays in a value, as in the server (decision 008)."""
_PARSED_DEPTH_MAX = 2 * DEPTH_MAX
"""Maximum nesting of any parsed text, which may be a schema or enclose values. Recursive code can follow that much."""
TOO_DEEP = f"nested too deeply: a value can have {DEPTH_MAX} levels"
_NUMBER_BITS_MAX = 1024
"""Size from which an integer does not even fit into a float."""
_TOO_LONG = "a number has too many digits"

_TYPOGRAPHIC_QUOTES = "“”„‟«»″＂"
_STRAIGHT = str.maketrans(dict.fromkeys(_TYPOGRAPHIC_QUOTES, '"'))
_NAMES: dict[type, str] = {dict: 'an object, e.g. {"a": 1}', list: "an array, e.g. [1, 2]"}


def read_json(text: str, *, is_file: bool = False) -> Any:
    """Parses JSON text; its floats are WrittenFloats. Raises ValueError that names the cause.

    `is_file` says that no shell can have changed the text.
    """
    written = trimmed(text)
    try:
        content = _content(written)
    except json.JSONDecodeError as error:
        error.lineno += text[: text.find(written)].count("\n")  # empty lines at the start
        raise ValueError(_cause(written, error, is_file)) from error
    except RecursionError as error:
        raise ValueError(reason_text(error)) from error
    except ValueError:
        _EXPLAINING_DECODER.decode(written)  # raises the same error, or a clearer one for an integer
        raise
    if written.count("[") + written.count("{") > _PARSED_DEPTH_MAX and is_too_deep(content, _PARSED_DEPTH_MAX):
        raise ValueError(f"it is {TOO_DEEP}")
    return content


def is_too_deep(content: object, depth_max: int = DEPTH_MAX) -> bool:
    """Returns whether parsed JSON has more levels of objects and arrays."""
    level: list[Any] = [content] if type(content) in (dict, list) else []
    for _ in range(depth_max):
        if not level:
            break
        items = (item for each in level for item in (each.values() if type(each) is dict else each))
        level = [item for item in items if type(item) in (dict, list)]
    return bool(level)


def reason_text(error: Exception, *values: object) -> str:
    """Returns why some values cannot be converted. At its own limits, Python would advise to raise them."""
    if isinstance(error, RecursionError):
        return f"it is {TOO_DEEP}"
    return _TOO_LONG if any(isinstance(it, int) and it.bit_length() > _NUMBER_BITS_MAX for it in values) else str(error)


def json_of(text: str, expected: type) -> str:
    """Returns the trimmed JSON text if it contains an object (dict) or an array (list); else raises ValueError."""
    from littlehorse._values.converter.json_values import require_supported  # slow to import

    if not isinstance(read_json(text), expected):
        raise ValueError(f"it is JSON, but not {_NAMES[expected]}")
    require_supported(trimmed(text))
    return trimmed(text)


def _content(text: str) -> object:
    return _DECODER.decode(text)


def _object(pairs: list[tuple[str, object]]) -> dict[str, object]:
    content = dict(pairs)
    if len(content) < len(pairs):
        counts = Counter(name for name, _ in pairs)
        raise ValueError(f"it has the name {next(name for name in counts if counts[name] > 1)!r} twice")
    return content


def _no_number(name: str) -> object:
    raise ValueError(f"JSON has no {name}")


def _integer(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise ValueError(_TOO_LONG) from None


_new_decoder = partial(
    json.JSONDecoder, object_pairs_hook=_object, parse_float=written_float, parse_constant=_no_number
)
_DECODER = _new_decoder()
_EXPLAINING_DECODER = _new_decoder(parse_int=_integer)
"""It is slower, because it calls Python for each integer."""


def _cause(text: str, error: json.JSONDecodeError, is_file: bool) -> str:
    """Explains why the text is not JSON: the one change that would correct it, or else the position of the error."""
    if not text:
        return "it is empty"
    for changed, cause in (
        (text.translate(_STRAIGHT), 'it has typographic quotes: use "'),
        (text.replace("'", '"'), "JSON uses double quotes: write \" instead of '"),
        (" ".join(text.split()), "it has a line break inside a string, or a space character that JSON does not allow"),
    ):
        if changed != text and _is_json(changed):
            return cause
    if not is_file and '"' not in text and text[0] in "{[" and text[-1] in "]}":
        return "it has no quotes, perhaps because the shell removed them: put '…' around the whole value"
    place = f"at line {error.lineno}, column {error.colno}" if "\n" in text else f"from character {error.pos + 1} on"
    return f"it is not valid JSON {place} ({error.msg})"


def _is_json(text: str) -> bool:
    try:
        _content(text)
    except ValueError, RecursionError:
        return False
    return True
