"""Names the classes and functions that a workflow uses, so that a worker finds them after the code has changed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


class UserCode:
    """The classes and functions of one workflow, by their qualified names.

    A run of an earlier version may need one that the workflow no longer uses. It is found as long as the workflow's
    module, whose globals are `namespace`, defines it.
    """

    def __init__(self, namespace: Mapping[str, Any]) -> None:
        self._namespace = namespace
        self._things: dict[str, Any] = {}
        self.uses = 0
        """Number of calls of `name_of`."""

    def name_of(self, thing: Any, name: str | None = None) -> str:
        """Registers a class or a function, and returns its name: `name`, or by default its own."""
        self.uses += 1
        name = own = name or thing.__qualname__
        number = 1
        while self._things.setdefault(name, thing) != thing:
            number += 1
            name = f"{own}#{number}"
        return name

    def find(self, name: str) -> Any:
        """Returns a class or a function. Raises LookupError."""
        if name in self._things:
            return self._things[name]
        first, *rest = name.split(".")
        found = self._namespace.get(first)
        for part in rest:
            found = getattr(found, part, None) if isinstance(found, type) else None
        is_own = getattr(found, "__module__", None) == self._namespace.get("__name__")
        if not is_own or getattr(found, "__qualname__", None) != name:
            raise LookupError(f"The worker's code has no {name}. Keep it until the runs that use it have ended")
        return found
