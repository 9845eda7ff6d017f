"""Names the classes and functions that a workflow uses. `durable.compat.user_code` finds them by these names."""

from __future__ import annotations

from typing import Any


class UserCode:
    """The classes and functions of one workflow, by their qualified names."""

    def __init__(self) -> None:
        self.things: dict[str, Any] = {}
        self.uses = 0
        """Number of calls of `name_of`."""

    def name_of(self, thing: Any, name: str | None = None) -> str:
        """Registers a class or a function, and returns its name: `name`, or by default its own."""
        self.uses += 1
        name = own = name or thing.__qualname__
        number = 1
        while self.things.setdefault(name, thing) != thing:
            number += 1
            name = f"{own}#{number}"
        return name

    def find(self, name: str) -> list[Any]:
        """Returns the class or function of a name."""
        return [self.things[name]]
