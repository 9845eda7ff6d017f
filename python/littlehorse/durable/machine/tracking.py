"""Records which stored objects an activation may have changed, so that its cost follows the change and not the state.

After an activation, the heap finds the changed rows by comparing objects with their stored parts. For a run with a list
of 100,000 items, comparing everything after each step would take quadratic time. So lowered code reports what it uses,
and the heap compares only that.

Each value that the code reads from a variable goes through `touch`, after which everything that the value leads to
counts as possibly changed. The other functions report uses that reach only a part of a value:

    items.append(order.total)   is lowered to   receiver(items, "append").append(touch(holder(order, "total").total))

The heap follows only the references that were stored. So a value that was not touched may be put into a variable or an
object of the machine, but never into another new object, such as the tuple of `*args`. The heap would miss a change
that is made through that object.

Nothing is recorded for a small run, whose heap compares all of its objects in less time.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from types import FunctionType
from typing import Any, NamedTuple, TypeVar

from littlehorse.durable.machine.recorder import mark_changed, recorded_ids, touch, while_recording
from littlehorse.durable.machine.scope import scope

__all__ = [
    "Reads",
    "T",
    "Tracked",
    "holder",
    "inspected",
    "mark_changed",
    "reads",
    "receiver",
    "reports_receiver",
    "touch",
    "view",
]

T = TypeVar("T")

_CONTAINERS: frozenset[type] = frozenset((list, dict, set, tuple, deque, defaultdict, Counter))
VIEWED_LENGTH_MIN = 16
"""Length below which checking all items of a container costs less than finding out which ones were used."""


class Tracked:
    """The base of the machine's objects, which report their own changes and touch each value that they hand out.

    So the heap need not search through them. That does not hold for a subclass with a `__dict__`, which the workflow
    may have defined.
    """

    __slots__ = ()


class Reads(NamedTuple):
    """What an activation has used, by the ids of the objects."""

    touched: list[int]
    """Objects from which the workflow may have reached and changed any other."""
    changed: list[int]
    """Objects that may have changed themselves."""
    edited: dict[int, list[Any]]
    """Containers that may have grown, with the keys that were set; for a set, with its new items."""


def reads() -> Reads | None:
    """Returns what the current activation has used so far; None if that is not recorded."""
    ids = recorded_ids()
    return None if ids is None else Reads(*ids, scope.edited)


@while_recording
def inspected[T](value: T) -> T:
    """Reports a value whose length, truth or members are about to be tested, and returns it.

    Such a test cannot change a built-in container, so only other values are touched.
    """
    return value if type(value) in _CONTAINERS else touch(value)


@while_recording
def holder[T](value: T, name: str, is_updated: bool = False) -> T:
    """Reports an object whose attribute `name` is about to be read or assigned, and returns the object.

    For a plain attribute, only the object itself is marked as changed, and the lowered code touches the value that it
    reads. With `is_updated`, as in `order.items += more`, this function touches that value instead. If the access may
    run code of the class, such as a property, the whole object is touched.
    """
    cls: Any = type(value)
    is_plain = cls.__getattribute__ is object.__getattribute__ and cls.__dictoffset__
    if not (is_plain and name in value.__dict__):
        return touch(value)
    for base in cls.__mro__:  # `getattr` is slow for a name that the class of a model lacks
        if name in base.__dict__ and hasattr(base.__dict__[name], "__set__"):
            return touch(value)
    if cls.__setattr__ is object.__setattr__:
        mark_changed(value)
    elif _is_plain_model(cls):
        mark_changed(value)
        mark_changed(getattr(value, "__pydantic_fields_set__", None))
    else:
        touch(value)
    if is_updated:
        touch(value.__dict__[name])
    return value


def _is_plain_model(cls: Any) -> bool:
    """Returns whether a class is a model of Pydantic in which an assignment changes nothing but its field."""
    is_model = getattr(cls.__setattr__, "__module__", "") == "pydantic.main"
    return is_model and not cls.model_config.get("validate_assignment")


@while_recording
def receiver(value: Any, name: str) -> Any:
    """Reports an object whose method `name` is about to be called. Returns it, or a proxy for a large container.

    The proxy knows which methods only add or remove items, so that `append` does not touch all items of a list.
    """
    if type(value) in _CONTAINERS:
        if len(value) < VIEWED_LENGTH_MIN:
            return touch(value)
        stand_in = _Receiver()
        stand_in._items = value
        return stand_in
    method = getattr(type(value), name, None)
    if reports_receiver(method) and name not in getattr(value, "__dict__", ()):
        touch(method)
        return value
    return touch(value)


def reports_receiver(method: Any) -> bool:
    """Returns whether a method is frozen code that reports its own uses of `self`, so that its caller need not.

    A method that calls `super()` does not count, because `super()` takes `self` without reporting it.
    """
    host = getattr(scope, "host", None)  # there is none while a class statement is executed
    if host is None or type(method) is not FunctionType:
        return False
    code = method.__code__
    return code.co_argcount > 0 and "super" not in code.co_names and id(code) in host.tracked_codes


@while_recording
def view(value: Any) -> Any:
    """Reports an object that is about to be indexed. Returns the object, or a proxy for a large container."""
    if type(value) not in _CONTAINERS or len(value) < VIEWED_LENGTH_MIN:
        return touch(value)
    stand_in = _View()
    stand_in._items = value
    return stand_in


class _View:
    """A proxy for a large container during one expression, which reports only the items that are used.

    It has no `__init__`, which would double the cost of creating it.
    """

    __slots__ = ("_items",)
    _items: Any

    def _edits(self) -> list[Any]:
        """Records that the container may have grown, and returns the list to which the assigned keys are added."""
        return scope.current.edited.setdefault(id(self._items), [])

    def __getitem__(self, key: Any) -> Any:
        if type(key) is slice and not isinstance(self._items, dict):
            part = self._items[key]
            for item in part:
                touch(item)
            return touch(part)
        if type(self._items) is defaultdict and key not in self._items:
            self._edits()
            touch(self._items.default_factory)
        return touch(self._items[key])

    def __setitem__(self, key: Any, value: Any) -> None:
        self._items[key] = value
        if isinstance(self._items, dict):
            self._edits().append(key)
        elif type(self._items) is list and type(key) is int:
            self._edits().append(key % len(self._items))
        else:
            mark_changed(self._items)

    def __delitem__(self, key: Any) -> None:
        mark_changed(self._items)
        del self._items[key]


class _Receiver(_View):
    """The proxy for a method call. It is a separate class because `__getattr__` would slow down every `_View`."""

    __slots__ = ()

    def add(self, item: Any) -> None:
        add, length = self._items.add, len(self._items)
        add(item)
        if len(self._items) > length:
            self._edits().append(item)

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._items, name)
        if name in ("append", "extend", "setdefault") and type(self._items) is not deque:
            self._edits()
        elif name in ("append", "appendleft", "discard", "pop", "popleft"):
            mark_changed(self._items)
        elif name != "get":
            touch(self._items)
        return lambda *args, **kwargs: touch(method(*args, **kwargs))
