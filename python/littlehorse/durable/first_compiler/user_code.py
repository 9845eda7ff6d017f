"""Finds the user's classes and functions by the names that a stored WfSpec has for them.

It serves the WfSpecs of the first compiler (see `__init__.py`), which have only the names of the user's code.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from logging import Logger, LoggerAdapter
from typing import Any

from littlehorse.durable.first_compiler.reach import Reach


class UserCode:
    """The classes and functions that a workflow function reaches, and those that its module defines.

    Different objects with the same name are numbered in the order of their first use: `fee`, `fee#2`.
    """

    def __init__(self, function: Callable[..., Any] | None) -> None:
        self._function = function

    @cached_property
    def _reach(self) -> Reach:
        return Reach(self._function)

    def name_of(self, thing: Any) -> str:
        """Returns the name of the class of a value, which the source need not mention."""
        name: str = thing.__qualname__
        position = self._reach.add(name, thing).index(thing)
        return f"{name}#{position + 1}" if position else name

    def find(self, name: str) -> list[Any]:
        """Returns the objects that a name may stand for: several if their order is uncertain. Raises LookupError."""
        own, _, number = name.partition("#")
        things, position = self._reach.things.get(own, []), int(number or 1) - 1
        if not 0 <= position < len(things):
            return [self._defined(name)]
        only_log = all(isinstance(getattr(each, "__self__", None), (Logger, LoggerAdapter)) for each in things)
        # If the order is uncertain, the caller must choose, and may fail. Among the methods of loggers a guess is
        # taken instead, because a line in the wrong log is better than a failed run.
        return things if own in self._reach.unordered and not only_log else [things[position]]

    def _defined(self, name: str) -> Any:
        """Looks up a name in the workflow's module, since an old version may use what the source no longer reaches."""
        namespace = getattr(self._function, "__globals__", {})
        first, *rest = name.split(".")
        found = namespace.get(first)
        for part in rest:
            found = getattr(found, part, None) if isinstance(found, type) else None
        is_own = getattr(found, "__module__", None) == namespace.get("__name__")
        if not is_own or getattr(found, "__qualname__", None) != name:
            raise LookupError(f"The worker's code has no {name}. Keep it until the runs that use it have ended")
        return found
