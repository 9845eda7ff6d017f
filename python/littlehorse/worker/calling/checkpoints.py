"""Decides which stored checkpoint belongs to a call, and restores its value (09/E-1608, E-1609).

The contract identifies a checkpoint by its number alone. Where that is not enough, its log begins with a label.
"""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, is_dataclass
from datetime import date
from decimal import Decimal
from functools import partial
from itertools import count
from pathlib import PurePath
from typing import Any, get_type_hints
from uuid import UUID

from littlehorse.model.task_run_pb2 import Checkpoint
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.values.converter.type_hints import from_typed_value

_LABEL_START = "checkpoint "
_ADVICE = "Give each checkpoint a name: `key=...`"

_RESTORERS: dict[str, Callable[[Any], Any]] = {
    "": lambda value: value,
    "Decimal": Decimal,
    "UUID": UUID,
    "date": date.fromisoformat,
    "naive": lambda time: time.replace(tzinfo=None),
    "local": lambda time: time.astimezone().replace(tzinfo=None),
    "int keys": lambda mapping: {int(key): value for key, value in mapping.items()},
}
"""Conversions that follow the one by the annotation. Their names are stored."""

Label = dict[str, str]


@dataclass
class Call:
    """A call of a checkpoint. `code` and `captured` are digests of its function and of the values that it uses."""

    place: str
    code: str
    captured: str
    is_concurrent: bool = False

    @property
    def is_named(self) -> bool:
        """Whether the caller has given a key."""
        return "=" in self.place.rpartition(".")[2]


_enclosing: ContextVar[tuple[Calls, str] | None] = ContextVar("littlehorse_checkpoint", default=None)


class Calls:
    """The checkpoints of one attempt. The place of a call is its key, or else its position among its siblings."""

    def __init__(self) -> None:
        self._stored: dict[str, tuple[Label, VariableValue]] = {}
        self._positions: dict[str, Iterator[int]] = {}
        self._keys = Counter[str]()
        self._open: dict[str, Call] = {}
        self._failed: dict[str, Call] = {}
        self._concurrent: set[str] = set()

    def add_stored(self, number: int, checkpoint: Checkpoint) -> None:
        """Records a checkpoint of an earlier attempt."""
        line = checkpoint.logs.partition("\n")[0]
        label = json.loads(line.removeprefix(_LABEL_START)) if line.startswith(_LABEL_START + "{") else {}
        self._stored[label.get("place", str(number))] = label, checkpoint.value

    @contextmanager
    def calling(self, function: Callable[..., Any], key: str | None) -> Iterator[Call]:
        """Gives a call its place. Raises ValueError for a key that is in use."""
        owner, parent = _enclosing.get() or (None, "")
        parent = parent if owner is self else ""
        call = Call("", *_digests(function))
        if key is not None:
            call.place = "=" + key.replace("%", "%25").replace(".", "%2E")
            if self._keys[call.place]:
                raise ValueError(f"This attempt already has a checkpoint with the key {key!r}")
            self._keys[call.place] += 1
        else:
            failed = self._failed.pop(parent, None)
            if failed is not None and (failed.code, failed.captured) == (call.code, call.captured):
                call.place = failed.place  # the function repeats a call that has failed
                self._positions.pop(f"{call.place}.", None)
            else:
                call.place = f"{parent}{next(self._positions.setdefault(parent, count()))}"
            for other in list(self._open.values()):
                if not other.is_named and _parent_of(other.place) == parent:
                    other.is_concurrent = True
                    self._concurrent.add(parent)
            call.is_concurrent = parent in self._concurrent
        self._open[call.place] = call
        token = _enclosing.set((self, f"{call.place}."))
        try:
            yield call
        finally:
            _enclosing.reset(token)
            del self._open[call.place]

    def record_failure(self, call: Call) -> None:
        """Frees the place of a call whose function has raised an exception."""
        if call.is_named:
            self._keys[call.place] -= 1
        elif not call.is_concurrent:
            self._failed[_parent_of(call.place)] = call

    def find(self, call: Call) -> tuple[Label, VariableValue] | None:
        """Returns what an earlier attempt has stored for a call. Raises RuntimeError if that is uncertain."""
        found = self._stored.pop(call.place, None)
        if call.is_named:
            return found
        if found is not None:
            label = found[0]
            if label.get("code", call.code) != call.code or label.get("captured", call.captured) != call.captured:
                raise RuntimeError(f"An earlier attempt has made another call as checkpoint {call.place}. {_ADVICE}")
            return found
        for place, (label, _) in self._stored.items():
            is_alike = label.get("code") == call.code and label.get("captured", call.captured) == call.captured
            if is_alike and _parent_of(place) == _parent_of(call.place):
                raise RuntimeError(f"An earlier attempt may have made this call as checkpoint {place}. {_ADVICE}")
        return None


def _parent_of(place: str) -> str:
    return place[: place.rfind(".") + 1]


def _digests(function: Any) -> tuple[str, str]:
    """Returns digests that survive a deployment, and are too short to reveal a value."""
    values: list[Any] = []
    while isinstance(function, partial):
        values += [*function.args, *function.keywords.values()]
        function = function.func
    values += getattr(function, "__defaults__", None) or ()
    for cell in getattr(function, "__closure__", None) or ():
        with suppress(ValueError):  # the variable has no value yet
            values.append(cell.cell_contents)
    name = getattr(function, "__name__", type(function).__name__)
    code = (name, function.__code__.co_names if name == "<lambda>" else ())
    return _digest(code), _digest([text for text in map(repr, filter(_is_data, values)) if " at 0x" not in text])


def _is_data(value: object) -> bool:
    """Returns False for lists and sets, which often collect results, and for objects such as clients."""
    is_plain = isinstance(value, str | bytes | int | float | Decimal | UUID | date | PurePath | tuple | dict)
    return is_plain or is_dataclass(value) or hasattr(type(value), "__pydantic_fields__")


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode(errors="replace")).hexdigest()[:4]


def labelled(logs: str, call: Call, number: int | None, kind: Label) -> str:
    """Returns the log for a checkpoint with this number, which is None if it is unknown."""
    label = dict(kind)
    if call.is_concurrent or call.place != str(number):
        label |= {"place": call.place} if call.is_named else {"place": call.place, "code": call.code}
    if call.is_concurrent:
        label["captured"] = call.captured
    return f"{_LABEL_START}{json.dumps(label)}\n{logs}".removesuffix("\n") if label else logs


def return_annotation(function: Callable[..., Any]) -> Any:
    """Returns the annotated return type of a function; `Any` if it cannot be read."""
    while isinstance(function, partial):
        function = function.func
    try:
        return get_type_hints(function).get("return", Any)
    except Exception:  # evaluating annotations can raise anything; the result is then plain data
        return Any


def kind_of(result: Any, value: VariableValue, annotation: Any) -> Label:
    """Returns how to restore a result from its stored value. It has the key `lost` if that is impossible."""
    for name, restorer in _RESTORERS.items():
        with suppress(Exception):  # the conversion does not fit
            if isinstance(result, VariableValue) or _is_same(result, restorer(from_typed_value(value, annotation))):
                return {"as": name} if name else {}
    return {"lost": type(result).__name__}


def _is_same(result: Any, restored: Any) -> bool:
    if isinstance(result, list | tuple) and isinstance(restored, list | tuple) and not hasattr(result, "_fields"):
        return len(result) == len(restored) and all(map(_is_same, result, restored))
    if isinstance(result, dict) and isinstance(restored, dict):
        return result.keys() == restored.keys() and all(_is_same(it, restored[key]) for key, it in result.items())
    if type(result) is type(restored) and (not _has_equality(type(result)) or repr(result) == repr(restored)):
        return True
    return bool(result == restored)


def _has_equality(cls: type) -> bool:
    return any("__eq__" in vars(each) for each in cls.__mro__[:-1])


def restore(label: Label, value: VariableValue, annotation: Any) -> Any:
    """Returns the result of an earlier attempt; plain data if it cannot be restored, as the contract says (PY-39)."""
    restored = from_typed_value(value, annotation)
    is_converted = annotation is not Any and label.get("as") in ("Decimal", "UUID", "date")  # annotated since then
    return restored if is_converted and not isinstance(restored, str) else _RESTORERS[label.get("as", "")](restored)


def lost_text(label: Label) -> str:
    """Explains why a result cannot be restored."""
    return (
        f"A retry gets plain data in place of the {label['lost']} that a checkpoint has returned. Annotate the result "
        "of its function with the exact type, and give times a time zone"
    )
