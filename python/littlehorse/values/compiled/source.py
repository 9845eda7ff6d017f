"""Collects the statements of a generated function, and compiles them."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator
from typing import Any


class Unusual(Exception):
    """Leaves the generated statements for a value that only the general code can handle."""


class Source:
    """The body of a function. Objects enter it as constants, and names of fields only through `repr`."""

    def __init__(self) -> None:
        self._lines: list[str] = []
        self._constants: dict[str, object] = {"Unusual": Unusual}
        self._numbers = itertools.count()
        self.depth = 0
        """Number of the blocks around the next statement."""

    def add(self, statement: str) -> None:
        """Appends a statement."""
        self._lines.append("    " * self.depth + statement)

    @contextlib.contextmanager
    def block(self, header: str) -> Iterator[None]:
        """Surrounds the statements of an `if`, an `else` or a `for`."""
        self.add(f"{header}:")
        self.depth += 1
        yield
        self.depth -= 1

    def variable(self) -> str:
        """Returns an unused name."""
        return f"part{next(self._numbers)}"

    def assign(self, expression: str) -> str:
        """Appends an assignment to a new variable, and returns its name."""
        name = self.variable()
        self.add(f"{name} = {expression}")
        return name

    def constant(self, value: object) -> str:
        """Returns the name by which the statements refer to an object."""
        name = f"constant{next(self._numbers)}"
        self._constants[name] = value
        return name

    def require(self, condition: str) -> None:
        """Appends a statement that gives up unless a condition holds."""
        self.add(f"if not ({condition}): raise Unusual")

    def give_up(self) -> None:
        """Appends a statement that leaves the value to the general code."""
        self.add("raise Unusual")

    def compile(self, name: str) -> Any:
        """Executes the statements, and returns the function of this name that they define."""
        namespace = dict(self._constants)
        exec(compile("\n".join(self._lines), "<littlehorse converter>", "exec"), namespace)
        return namespace[name]
