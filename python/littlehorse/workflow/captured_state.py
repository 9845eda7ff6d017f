"""Lets the function of a handler or a child thread see Python's variables as they were at its place in the program.

These functions are called after the function that has named them has ended (02/C-2). By then, a list of compensations
has all its items, and the variable of a loop its last value (PY-52).

    for item in items:
        step = thread.execute("ship", item)
        thread.handle_error(step, lambda handler: handler.execute("refund", item))

Each handler must refund its own item. So the contents of the closure are copied when the function is named (the *early*
state) and when the naming thread is complete (the *late* state). The early state is put back while the function runs.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
from collections.abc import Callable, Iterator
from types import CellType
from typing import Any, NamedTuple

_CONTAINERS_MAX = 200
"""Maximum number of variables and containers that are examined for one function. The nearest ones come first."""

_Container = CellType | list[Any] | dict[Any, Any] | set[Any]


class _Change(NamedTuple):
    """A container with its contents when the function was named, and when its thread was complete."""

    container: _Container
    early: Any
    late: Any


class CapturedState:
    """The variables and containers that a function can reach through its closure, with their contents at creation."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._early = [(container, _content(container)) for container in _containers(function)]
        self._changes: list[_Change] = []

    def close(self) -> None:
        """Records what has changed since. Called when the thread that has named the function is complete."""
        contents = (_Change(container, early, _content(container)) for container, early in self._early)
        self._changes = [change for change in contents if _is_progress(change.early, change.late)]

    @property
    def has_changed(self) -> bool:
        """Whether the function would see other values than at creation."""
        return bool(self._changes)

    @contextlib.contextmanager
    def restored(self) -> Iterator[None]:
        """Restores the early state during the block. Raises RuntimeError if the block changes these containers, too.

        Containers that other threads have changed since stay as they are: they are shared on purpose, e.g. a counter.
        """
        changes = [change for change in self._changes if _is_same(_content(change.container), change.late)]
        for change in changes:
            _set_content(change.container, change.early)
        try:
            yield
            if not all(_is_same(_content(change.container), change.early) for change in changes):
                raise RuntimeError("The function changes what it has captured")
        finally:
            for change in changes:
                _set_content(change.container, change.late)


def _containers(function: Callable[..., Any]) -> Iterator[_Container]:
    """Yields what the function can reach, breadth first. Only functions and objects of its own module are entered."""
    inner: Any = function
    while isinstance(inner, functools.partial):
        inner = inner.func
    module = getattr(inner, "__module__", None)
    reached: list[Any] = [function]
    seen = {id(function)}
    for value in reached:
        if type(value) in (CellType, list, dict, set):
            yield value
        for part in _parts(value, module):
            if len(reached) == _CONTAINERS_MAX:
                break
            if id(part) not in seen and not isinstance(part, (str, bytes, int, float)):
                seen.add(id(part))
                reached.append(part)


def _parts(value: Any, module: str | None) -> list[Any]:
    if type(value) in (CellType, list, dict):
        content = _content(value)
        return list(content.values() if isinstance(content, dict) else content)
    if isinstance(value, functools.partial):
        return [value.func, *value.args, *value.keywords.values()]
    if inspect.ismethod(value):
        return [value.__func__, value.__self__]
    if inspect.isfunction(value):
        return [*(value.__closure__ or ()), *(value.__defaults__ or ())] if value.__module__ == module else []
    return [vars(value)] if type(value).__module__ == module and hasattr(value, "__dict__") else []


def _content(container: _Container) -> Any:
    """Returns a shallow copy; for a variable, a tuple with its value, which is empty if it has none yet."""
    if not isinstance(container, CellType):
        return container.copy()
    try:
        return (container.cell_contents,)
    except ValueError:
        return ()


def _set_content(container: Any, content: Any) -> None:
    if isinstance(container, CellType):
        container.cell_contents = content[0]
    elif isinstance(container, list):
        container[:] = content
    else:
        container.clear()
        container.update(content)


def _is_same(one: Any, other: Any) -> bool:
    """Compares the items by identity, because `==` of an operand builds an expression."""
    if isinstance(one, dict):
        return _is_same([*one, *one.values()], [*other, *other.values()])
    if isinstance(one, set):
        return set(map(id, one)) == set(map(id, other))
    return list(map(id, one)) == list(map(id, other))


def _is_progress(early: Any, late: Any) -> bool:
    """Returns whether a container has changed in a way that must be reverted.

    A variable or key that had no value or None was only reserved, so the function is meant to see its later value.
    """
    if isinstance(early, tuple):
        is_reserved = not early or early[0] is None or not late
    else:
        is_reserved = isinstance(early, dict) and any(
            value is None and late.get(key) is not None for key, value in early.items()
        )
    return not is_reserved and not _is_same(early, late)
