"""Removes the masked inputs of a task from its errors and logs, in the forms that Python prints (01/MSK-7)."""

from __future__ import annotations

import base64
import contextlib
import functools
import itertools
import json
import os
import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Any
from urllib.parse import quote, quote_plus

from littlehorse._values.notes.secrets import has_secret_notes, secret_contents
from littlehorse.model import VariableValue, VarNameAndVal
from littlehorse.worker.calling.secret_settings import environment_secrets

MASK = "*****"

TEXTS_MAX = 10_000
"""Number of masked texts above which a whole message is masked, because each takes a pass over it."""

_WORD_LENGTH_MAX = 3
"""Length up to which a text is only masked as a word of its own, because it occurs in others by chance."""

_FRAME = r'^(?P<indent>[ |]*)File "[^\n"]*+", line \d.*(?:\n(?P=indent)  .*)*+'
"""A frame of a traceback with its source, which has no values."""
_ALL_LINES = re.compile(rf"(?m)(?P<kept>{_FRAME}(?:\n[ |]*+[\w.]++: )?|^Traceback .*)|.+")
_ESCAPED = re.compile(r"""[\x00-\x1f"'\\]""")


class MaskedTexts:
    """The texts of masked inputs, and of the masked fields in other inputs. They are computed at the first use.

    With `follows_inputs`, any such text makes `mask` hide a whole message, which may quote just a part of the value.
    """

    def __init__(self, inputs: Iterable[VarNameAndVal] = (), follows_inputs: bool = False) -> None:
        self._inputs, self._follows_inputs = inputs, follows_inputs

    @functools.cached_property
    def texts(self) -> list[str] | None:
        """The texts, the longest first; None if there are too many, or an input cannot be read."""
        found: set[str] = set()
        try:
            for text in itertools.chain.from_iterable(_texts_in(each.value, each.masked) for each in self._inputs):
                found.add(text)
                if len(found) > TEXTS_MAX:
                    return None
        except ValueError, OverflowError:  # such as a time after the year 9999
            return None
        return sorted(filter(str.strip, found), key=len, reverse=True)

    @functools.cached_property
    def _secrets(self) -> list[str]:
        """The secrets of the worker's environment, the longest first."""
        forms = {form for _, it in environment_secrets() for form in (it, repr(it)[1:-1], quote_plus(os.fsencode(it)))}
        return sorted(forms, key=len, reverse=True)

    @property
    def hides_all(self) -> bool:
        """Whether only the classes and the frames of a traceback stay readable."""
        return self.texts is None or (self._follows_inputs and bool(self.texts))

    def __reduce__(self) -> tuple[Any, ...]:
        return MaskedTexts, ((), self._follows_inputs), {"texts": self.texts}

    def finds_secret(self, data: bytes) -> bool:
        """Returns whether anything may have to be masked in a serialized message."""
        return self.texts != [] or any(os.fsencode(each) in data for each in self._secrets)

    def mask(self, text: str) -> str:
        """Returns a message, a line of a log or a traceback without the masked texts and the worker's secrets."""
        return _ALL_LINES.sub(_kept_or_mask, text) if self.hides_all else self._without_quotations(text)

    def _without_quotations(self, text: str) -> str:
        if not (quoted := [_pattern_of(each) for each in (*self._secrets, *(self.texts or ())) if each in text]):
            return text
        return re.sub(f"(?m)(?P<kept>{_FRAME})|{'|'.join(quoted)}", _kept_or_mask, text)

    def mask_data(self, data: Any) -> Any:
        """Masks JSON data that a workflow reads. Values of one or two characters and the names of classes stay."""
        if isinstance(data, list):
            return list(map(self.mask_data, data))
        if isinstance(data, dict):
            return {name: each if name == "classes" else self.mask_data(each) for name, each in data.items()}
        if data is None or isinstance(data, bool) or len(text := str(data)) < _WORD_LENGTH_MAX:
            return data
        masked = self.mask(text)
        return masked if isinstance(data, str) else data if masked == text else MASK


def has_secret(variable: VarNameAndVal) -> bool:
    """Returns whether an input is masked, or has a secret field."""
    return variable.masked or has_secret_notes(variable.value)


def _kept_or_mask(found: re.Match[str]) -> str:
    return found["kept"] or MASK


def _pattern_of(text: str) -> str:
    return re.escape(text) if len(text) > _WORD_LENGTH_MAX else rf"(?<![^\W_]){re.escape(text)}(?![^\W_])"


def _texts_in(value: VariableValue, is_masked: bool) -> Iterator[str]:
    yield from _quotations_of(secret_contents(value))
    match kind := value.WhichOneof("value"):
        case "struct":
            for field in value.struct.struct.fields.values():
                yield from _texts_in(field.value, is_masked or field.masked)
        case "array":
            for item in value.array.items:
                yield from _texts_in(item, is_masked)
        case "map":
            for entry in value.map.entries:
                yield from (*_texts_in(entry.key, is_masked), *_texts_in(entry.value, is_masked))
        case _ if not is_masked:
            pass
        case "json_obj" | "json_arr":
            yield from _quotations_of(json.loads(getattr(value, kind), parse_float=lambda text: [text, float(text)]))
        case "utc_timestamp":
            yield from _quotations_of(value.utc_timestamp.ToDatetime(UTC).isoformat())
        case "str" | "int" | "double" | "bytes":
            yield from _quotations_of(getattr(value, kind))


def _quotations_of(data: Any) -> Iterator[str]:
    """Yields the texts by which the parts of a value may be quoted. JSON has times and bytes as text."""
    if isinstance(data, (list, dict)):
        for part in data.values() if isinstance(data, dict) else data:
            yield from _quotations_of(part)
    elif isinstance(data, bytes):
        yield from (repr(data)[2:-1], data.hex(), base64.b64encode(data).decode(), data.decode(errors="replace"))
    elif isinstance(data, str):
        yield from (data, data.upper(), data.lower(), repr(data)[1:-1], json.dumps(data)[1:-1])
        raw = data.encode(errors="replace")
        yield from (ascii(data)[1:-1], repr(raw)[2:-1], quote(raw), quote(raw, safe=""), quote_plus(raw))
        yield from (piece for piece in map(str.strip, _ESCAPED.split(data)) if len(piece) > _WORD_LENGTH_MAX)
        with contextlib.suppress(ValueError):  # it is no time
            yield from _quotations_of_time(datetime.fromisoformat(data))
        with contextlib.suppress(ValueError):  # it is no Base64
            decoded = base64.b64decode(data, validate=True)
            yield repr(decoded)
            if len(decoded) > _WORD_LENGTH_MAX:
                yield from (decoded.hex(), decoded.decode(errors="replace"))
    elif data is not None and not isinstance(data, bool):
        yield from (str(data), *((f"{data}.0",) if isinstance(data, int) else (str(data).removesuffix(".0"),)))


def _quotations_of_time(time: datetime) -> Iterator[str]:
    plain = time.replace(tzinfo=None)
    yield from (str(plain), plain.isoformat(), str(time.date()))
    yield from (repr(each).partition("(")[2][:-1] for each in (plain, time.date()))
