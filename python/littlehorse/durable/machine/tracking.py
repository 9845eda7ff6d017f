"""Records which stored objects an activation may have changed, so that its cost follows the change and not the state.

Lowered code passes every value that it reads from a variable through `touch`, after which anything that the value leads
to counts as possibly changed. The other functions are for uses that reach only a part, such as `items.append(x)`.

Only the stored references are followed. So a value that was not touched may go into a variable or an object of the
machine, but never into another new object, such as the tuple of `*args`.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from types import FunctionType
from typing import Any, TypeVar

from littlehorse.durable.machine.scope import scope

T = TypeVar("T")

_CONTAINERS: frozenset[type] = frozenset((list, dict, set, tuple, deque, defaultdict, Counter))
VIEWED_LENGTH_MIN = 16
"""Length below which checking all items of a container costs less than finding out which ones were used."""


class Tracked:
    """An object of the machine. It touches itself when it changes, and each value that it hands out.

    That does not hold for a subclass with a `__dict__`, which the workflow may have defined.
    """

    __slots__ = ()


def touch(value: T) -> T:
    """Returns a value that the workflow may use in any way."""
    scope.touched.add(id(value))
    return value


def inspected(value: T) -> T:
    """Returns a value whose length, truth or members are about to be tested."""
    return value if type(value) in _CONTAINERS else touch(value)


def holder(value: T, name: str, is_updated: bool = False) -> T:
    """Returns an object whose attribute is about to be used. The caller touches that, unless it `is_updated`."""
    cls: Any = type(value)
    is_plain = cls.__getattribute__ is object.__getattribute__ and cls.__dictoffset__
    if not (is_plain and name in value.__dict__):
        return touch(value)
    for base in cls.__mro__:  # `getattr` is slow for a name that the class of a model lacks
        if name in base.__dict__ and hasattr(base.__dict__[name], "__set__"):
            return touch(value)
    if cls.__setattr__ is object.__setattr__:
        scope.changed.add(id(value))
    elif _is_plain_model(cls):
        scope.changed.update((id(value), id(getattr(value, "__pydantic_fields_set__", None))))
    else:
        touch(value)
    if is_updated:
        touch(value.__dict__[name])
    return value


def _is_plain_model(cls: Any) -> bool:
    """Returns whether a class is a model of Pydantic in which an assignment changes nothing but its field."""
    is_model = getattr(cls.__setattr__, "__module__", "") == "pydantic.main"
    return is_model and not cls.model_config.get("validate_assignment")


def receiver(value: Any, name: str) -> Any:
    """Returns an object, or a stand-in for it, whose method is about to be called."""
    if type(value) in _CONTAINERS:
        return view(value)
    method = getattr(type(value), name, None)
    if reports_receiver(method) and name not in getattr(value, "__dict__", ()):
        touch(method)
        return value
    return touch(value)


def reports_receiver(method: Any) -> bool:
    """Returns whether a method reports by itself what it uses of its object. `super()` gets the object unreported."""
    host = getattr(scope, "host", None)  # there is none while a class statement is executed
    if host is None or type(method) is not FunctionType:
        return False
    code = method.__code__
    return code.co_argcount > 0 and "super" not in code.co_names and host.is_tracked(code)


def view(value: Any) -> Any:
    """Returns an object, or a stand-in for it, of which one item is about to be used."""
    return _View(value) if type(value) in _CONTAINERS and len(value) >= VIEWED_LENGTH_MIN else touch(value)


class _View:
    """A large container for the duration of one expression."""

    __slots__ = ("_items",)

    def __init__(self, items: Any) -> None:
        self._items = items

    def _edits(self) -> list[Any]:
        return scope.edited.setdefault(id(self._items), [])

    def __getitem__(self, key: Any) -> Any:
        if type(key) is slice and not isinstance(self._items, dict):
            scope.touched.update(map(id, part := self._items[key]))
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
            scope.changed.add(id(self._items))

    def __delitem__(self, key: Any) -> None:
        scope.changed.add(id(self._items))
        del self._items[key]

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
            scope.changed.add(id(self._items))
        elif name != "get":
            touch(self._items)
        return lambda *args, **kwargs: touch(method(*args, **kwargs))
