"""Decides which stored checkpoint belongs to a call (09/E-1608, E-1805).

A retry must get the result that the same call had in an earlier attempt. The contract only numbers checkpoints in the
order in which they were stored, which is not enough if they are nested, or concurrent as here:

    await asyncio.gather(context.execute_and_checkpoint(charge), context.execute_and_checkpoint(ship))

So each call gets a *place*: `=KEY` if it has a key, and otherwise the digests of its function and of its values, with
the number of equal calls before it, such as `3fa09c11-0`. The place of a call inside that checkpoint has the prefix
`3fa09c11-0.`, its *parent*. The checkpoint's log begins with a *label* that has the place. If a retry cannot be sure
that a result belongs to its call, it fails and asks for keys:

| Key of the label | Meaning | A retry fails if |
|---|---|---|
| `code`, `position` | the function, and its number among siblings | that sibling has the function and other values |
| `ambiguous` | a concurrent sibling differed only in its objects | it makes such a call |

The place of a checkpoint that a release before 0.6.0 has stored is its position. A task that has one goes on that way.

In this module, a *branch* is an asyncio task or a thread, and *rivals* are siblings that have no fixed order.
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
    position: int = 0
    """Its number among the siblings that have no key."""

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
    """The checkpoints of one attempt."""

    def __init__(self) -> None:
        self._stored: dict[str, tuple[Label, VariableValue]] = {}
        self._has_stored = False
        """Whether an earlier attempt has stored a checkpoint without a key."""
        self._has_numbered_places = False
        """Whether an earlier release has stored one, so that positions serve as places."""
        self._occurrences: dict[_Kind, Iterator[int]] = {}
        self._positions: dict[str, Iterator[int]] = {}
        """For each parent, the counter of the positions inside it."""
        self._keys = Counter[str]()
        self._open: dict[str, Call] = {}
        self._failed: dict[str, Call] = {}
        """For each parent, the call that has just raised. If the next call has equal digests, it gets that place."""
        self._concurrent: set[str] = set()
        """The parents whose checkpoints have no fixed order in this attempt."""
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
        self.add_label({"place": str(number)} | label, checkpoint.value)

    def add_label(self, label: Label, value: VariableValue) -> None:
        """Records a checkpoint of an earlier attempt by its label."""
        self._stored[place := label["place"]] = label, value
        is_named = "=" in place.rpartition(".")[2]
        self._has_stored |= not is_named
        self._has_numbered_places |= not is_named and "position" not in label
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
                call.place, call.position = failed.place, failed.position  # the function repeats a call that has failed
                self._forget_calls_inside(f"{call.place}.")
            else:
                call.position = next(self._positions.setdefault(parent, count()))
                occurrence = next(self._occurrences.setdefault(_Kind(parent, call.code, call.captured), count()))
                name = call.position if self._has_numbered_places else f"{call.code}{call.captured}-{occurrence}"
                call.place = f"{parent}{name}"
            self._note_rivals(call, parent, caller)
        self._open[call.place] = call
        token = _enclosing.set(_Enclosing(self, f"{call.place}.", caller))
        try:
            yield call
        finally:
            _enclosing.reset(token)
            del self._open[call.place]

    def _forget_calls_inside(self, parent: str) -> None:
        self._positions.pop(parent, None)
        for kind in [kind for kind in list(self._occurrences) if kind.parent == parent]:
            del self._occurrences[kind]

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

    def label(self, call: Call) -> Label:
        """Returns what identifies the call of a checkpoint."""
        if call.is_named:
            return {"place": call.place}
        label = {"place": call.place, "code": call.code}
        if not self._has_numbered_places:
            label["position"] = str(call.position)
        is_ambiguous = call.is_concurrent and _Kind(_parent_of(call.place), call.code, call.captured) in self._ambiguous
        if is_ambiguous:
            label["ambiguous"] = ""
        if is_ambiguous or self._has_numbered_places:
            label["captured"] = call.captured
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
        parent = _parent_of(call.place)
        if self._has_stored and _Kind(parent, call.code, call.captured) in self._ambiguous:
            raise RuntimeError(f"A retry cannot tell checkpoint {call.position} from a concurrent one. {_ADVICE}")
        if found is not None and not _has_digests(found[0], call):
            raise RuntimeError(f"An earlier attempt has made another call as checkpoint {call.position}. {_ADVICE}")
        for place, (label, _) in self._stored.items() if found is None else ():
            if label.get("code") != call.code or _parent_of(place) != parent:
                continue
            # The values may be a time that differs in each attempt, or belong to other work. Only a key can tell.
            if label.get("position") == str(call.position):
                text = f"An earlier attempt has made checkpoint {call.position} with other values"
                raise RuntimeError(f"{text}. {_ADVICE}")
            if self._has_numbered_places and _has_digests(label, call):
                raise RuntimeError(f"An earlier attempt may have made this call as checkpoint {place}. {_ADVICE}")
        return found


def _has_digests(label: Label, call: Call) -> bool:
    """Returns whether a call has whichever digests a label has."""
    digests = {"code": call.code, "captured": call.captured, "branch": call.code + call.captured}
    return all(label.get(name, digest) == digest for name, digest in digests.items())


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
