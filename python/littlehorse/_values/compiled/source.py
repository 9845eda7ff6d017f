"""Collects the statements of a generated function, and compiles them."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Iterator
from typing import Any


class Unusual(Exception):
    """Leaves the generated statements for a value that only the general code can handle."""


class Source:
    """The body of a generated function.

    Objects enter the source only as named constants, and the names of fields only through `repr`, so that neither can
    inject code.
    """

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
        try:
            yield
        finally:
            self.depth -= 1

    def nested(self, header: str, append_body: Callable[[], str | None], collects: bool = False) -> str | None:
        """Appends a block with a `header`, such as an `if` or a `for`, whose statements `append_body` appends.

        `append_body` may return the name of a variable with text. This method then returns the name of a variable that
        has the text after the block, or an empty text if the block was skipped. With `collects`, that variable is a
        list with the text of each round of the loop.
        """
        start = len(self._lines)
        with self.block(header):
            if (inner := append_body()) is None:
                return None
            outer = self.variable()
            self.add(f"{outer}.append({inner})" if collects else f"{outer} = {inner}")
        self._lines.insert(start, "    " * self.depth + f"{outer} = {'[]' if collects else repr('')}")
        return outer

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
