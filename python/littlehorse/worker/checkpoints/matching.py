"""Decides which stored checkpoint belongs to a call (09/E-1608, E-1805).

A retry must get the result that the same call had in an earlier attempt. The contract only numbers checkpoints in the
order in which they were stored, which is not enough if they are nested, or concurrent as here:

    await asyncio.gather(context.execute_and_checkpoint(charge), context.execute_and_checkpoint(ship))

So each call gets a *place*: `=KEY` if it has a key, and otherwise its position, such as `1`, or `1.0` for the first
call inside checkpoint 1. The *parent* of `1.0` is the prefix `1.`, and that of `1` is empty. Where the number does not
identify the call, the checkpoint's log begins with a *label* that has the place, and digests of the function and its
values. If a retry cannot be sure that a result belongs to its call, it fails and asks for keys.

A label has only the keys that its call needs:

| Key | Present if | A retry fails if |
|---|---|---|
| `place` | the call has a key, is concurrent, or its position is not its number | |
| `code` | it has `place`, but no key | another function has that place |
| `captured` | the call was concurrent with a sibling | the function has other values |
| `branch` | another asyncio task or thread made the call, but alone | its digests differ, and the order is not fixed |
| `ambiguous` | a concurrent sibling differed only in its objects | it makes such a call |

In this module, a *branch* is such an asyncio task or thread, and *rivals* are siblings that have no fixed order.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import operator
import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, is_dataclass
from datetime import date
from decimal import Decimal
from functools import partial
from itertools import count
from pathlib import PurePath
from types import FunctionType
from typing import Any, NamedTuple
from uuid import UUID

from littlehorse._text.keys import Key, key_text
from littlehorse._values.classes import is_validated
from littlehorse.model.task_run_pb2 import Checkpoint
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.worker.attempt import current_attempt
from littlehorse.worker.checkpoints.values import Label

_LABEL_START = "checkpoint "
_ADVICE = "Give each checkpoint a name: `key=...`"


@dataclass
class Call:
    """A call of a checkpoint. `code` and `captured` are digests of its function and of the values that it uses."""

    place: str
    code: str
    captured: str
    objects: list[Any]
    """What the function uses besides those values."""
    branch: object
    """The asyncio task or thread that makes the call; None for that of the task or the enclosing checkpoint."""
    is_concurrent: bool = False

    @property
    def is_named(self) -> bool:
        """Whether the caller has given a key."""
        return "=" in self.place.rpartition(".")[2]


class _Enclosing(NamedTuple):
    """The checkpoint whose function is running."""

    calls: Calls
    place_prefix: str
    """What precedes the places of the checkpoints inside it."""
    owner: object


_enclosing: ContextVar[_Enclosing | None] = ContextVar("littlehorse_checkpoint", default=None)


class _Kind(NamedTuple):
    """What calls have in common that can differ only in their objects."""

    parent: str
    code: str
    captured: str


class Calls:
    """The checkpoints of one attempt. The place of a call is its key, or else its position among its siblings."""

    def __init__(self) -> None:
        self._stored: dict[str, tuple[Label, VariableValue]] = {}
        self._has_stored = False
        """Whether an earlier attempt has stored a checkpoint without a key."""
        self._positions: dict[str, Iterator[int]] = {}
        """For each parent, the counter of the positions inside it."""
        self._keys = Counter[str]()
        self._open: dict[str, Call] = {}
        self._failed: dict[str, Call] = {}
        """For each parent, the call that has just raised. If the next call has equal digests, it gets that place."""
        self._concurrent: set[str] = set()
        """The parents whose checkpoints have no fixed order in this attempt."""
        self._were_concurrent: set[str] = set()
        """The parents whose checkpoints had no fixed order in an earlier attempt."""
        self._doubtful: set[str] = set()
        """The parents of calls that have found a result with other digests, which is only safe in a fixed order."""
        self._ambiguous: set[_Kind] = set()
        """Parent and digests of concurrent calls that differ only in their objects."""
        self._first: dict[_Kind, Call] = {}
        """The first concurrent call, or call of a branch, with each parent and digests."""
        self._previous: dict[str, tuple[object, Collection[object]]] = {}
        """For each parent, the latest caller and the asyncio tasks or threads that existed at that time."""
        self._owner: object = None
        """The asyncio task or thread of the task function itself, whose calls have no `branch`."""
        with suppress(RuntimeError):  # a unit test may have no event loop yet
            self._owner = asyncio.current_task()

    def add_stored(self, number: int, checkpoint: Checkpoint) -> None:
        """Records a checkpoint of an earlier attempt."""
        line = checkpoint.logs.partition("\n")[0]
        label = json.loads(line.removeprefix(_LABEL_START)) if line.startswith(_LABEL_START + "{") else {}
        self._stored[place := label.get("place", str(number))] = label, checkpoint.value
        self._has_stored |= "=" not in place.rpartition(".")[2]
        if "captured" in label:
            self._were_concurrent.add(_parent_of(place))
        if "ambiguous" in label:
            self._ambiguous.add(_Kind(_parent_of(place), label["code"], label["captured"]))

    @contextmanager
    def calling(self, function: Callable[..., Any], key: Key | None) -> Iterator[Call]:
        """Gives a call its place. Raises ValueError for a key that is in use."""
        enclosing, caller = _enclosing.get(), _caller()
        self._owner = self._owner or caller
        _, parent, owner = enclosing if enclosing and enclosing.calls is self else (self, "", self._owner)
        call = Call("", *_digests(function), None if caller is owner else caller)
        if key is not None:
            call.place = "=" + key_text(key).replace("%", "%25").replace(".", "%2E")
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
            self._note_rivals(call, parent, caller)
        self._open[call.place] = call
        token = _enclosing.set(_Enclosing(self, f"{call.place}.", caller))
        try:
            yield call
        finally:
            _enclosing.reset(token)
            del self._open[call.place]

    def _note_rivals(self, call: Call, parent: str, caller: object) -> None:
        """Records whether a call could have come before an earlier sibling, and could be mistaken for that sibling."""
        for other in list(self._open.values()):
            if not other.is_named and _parent_of(other.place) == parent:
                other.is_concurrent = True
                self._concurrent.add(parent)
        if parent not in self._concurrent and caller is not None:
            previous, existing = self._previous.get(parent, (caller, ()))
            # The calls do not overlap, but this caller already existed at the previous call, and might have been first.
            if previous is not caller and caller in existing and (call.branch or previous in _callers()):
                self._concurrent.add(parent)
            self._previous[parent] = caller, _callers()
        call.is_concurrent = parent in self._concurrent
        if call.is_concurrent or call.branch:
            first = self._first.setdefault(kind := _Kind(parent, call.code, call.captured), call)
            is_same = len(first.objects) == len(call.objects) and all(map(operator.is_, first.objects, call.objects))
            if call.is_concurrent and not is_same and (first.branch is not call.branch or first.place in self._open):
                self._ambiguous.add(kind)

    def label(self, call: Call, number: int | None) -> Label:
        """Returns what identifies the call of a checkpoint with this number, which is None if it is unknown."""
        if call.is_named:
            return {"place": call.place}
        label = {"place": call.place, "code": call.code} if call.is_concurrent or call.place != str(number) else {}
        if _Kind(_parent_of(call.place), call.code, call.captured) in self._ambiguous and call.is_concurrent:
            label["ambiguous"] = ""
        if call.is_concurrent:
            label["captured"] = call.captured
        elif call.branch:  # another one may come first in a retry
            label["branch"] = call.code + call.captured
        return label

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
        parent, own = _parent_of(call.place), {} if found is None else found[0]
        if own.get("branch", call.code + call.captured) != call.code + call.captured:
            self._doubtful.add(parent)
        is_other = own.get("code", call.code) != call.code or own.get("captured", call.captured) != call.captured
        has_no_order = parent in self._concurrent or parent in self._were_concurrent
        if is_other or (has_no_order and parent in self._doubtful):
            raise RuntimeError(f"An earlier attempt has made another call as checkpoint {call.place}. {_ADVICE}")
        if self._has_stored and _Kind(parent, call.code, call.captured) in self._ambiguous:
            raise RuntimeError(f"A retry cannot tell checkpoint {call.place} from a concurrent one. {_ADVICE}")
        # Nothing certain is stored at this place. The same call may then be stored at the place of a sibling.
        if found is None or (call.branch and has_no_order and not own.keys() & {"captured", "branch"}):
            for place, (label, _) in self._stored.items():
                is_alike = label.get("code") == call.code and label.get("captured", call.captured) == call.captured
                if is_alike and _parent_of(place) == parent:
                    raise RuntimeError(f"An earlier attempt may have made this call as checkpoint {place}. {_ADVICE}")
        return found


def _caller() -> object:
    """Returns the current asyncio task, or else a thread that the task function has started by itself."""
    with suppress(RuntimeError):  # there is no event loop
        return asyncio.current_task()
    return None if current_attempt.get() else threading.current_thread()


def _callers() -> Collection[object]:
    with suppress(RuntimeError):
        return asyncio.all_tasks()
    return threading.enumerate()


def _parent_of(place: str) -> str:
    return place[: place.rfind(".") + 1]


class _Digests(NamedTuple):
    """The digests of a function and of the values that it has captured."""

    code: str
    captured: str
    objects: list[Any]
    """The captured objects that the digests omit."""


def _digests(function: Any) -> _Digests:
    """Returns digests that survive a deployment and are too short to reveal a value."""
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
    # A text with a memory address differs in each process, so such values are left out of the digest.
    texts = [repr(it) if _is_data(it) else " at 0x" for it in values]
    objects = [it for it, text in zip(values, texts, strict=True) if " at 0x" in text]
    objects += [] if isinstance(function, FunctionType) else [getattr(function, "__self__", function)]
    return _Digests(_digest(code), _digest([text for text in texts if " at 0x" not in text]), objects)


def _is_data(value: object) -> bool:
    """Returns False for lists and sets, which often collect results, and for objects such as clients."""
    is_plain = isinstance(value, str | bytes | int | float | Decimal | UUID | date | PurePath | tuple | dict)
    return is_plain or is_dataclass(value) or is_validated(type(value))


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode(errors="replace")).hexdigest()[:4]


def labelled(logs: str, label: Label) -> str:
    """Returns the log of a checkpoint."""
    return f"{_LABEL_START}{json.dumps(label)}\n{logs}".removesuffix("\n") if label else logs
