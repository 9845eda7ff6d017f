"""Decides which `async` methods of a frozen class are frozen with it.

    class Order:
        def total(self): ...                        # always frozen
        async def save(self): await db.put(self)    # frozen only if frozen code has the name `save`

Only tasks call the other methods, so they may do anything, and an edit of them must not make a new version. The source
does not show the class of an object, so a method counts as named if any attribute or string in frozen code has its
name.
"""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterable
from typing import NamedTuple, cast

ANY_METHOD = "*"
"""Stands for a method whose name the code computes, as with `getattr`. All methods are then frozen."""


class DeferredMethod(NamedTuple):
    """An `async` method that is frozen only when frozen code turns out to name it."""

    owner: ast.ClassDef
    tree: ast.AsyncFunctionDef
    freeze: Callable[[], None]


class Methods:
    """The method names that frozen code mentions or awaits, and the methods that are still deferred."""

    def __init__(self) -> None:
        self.named: set[str] = set()
        self.awaited: set[str] = set()
        self.deferred: list[DeferredMethod] = []
        self.refusals: list[tuple[str, Callable[[], None]]] = []
        """For each compile error inside a method: the method's name, and a function that records the error.

        Such an error counts only if the code awaits that name, because a mere mention may refer to another object.
        """

    def add_mentions(self, other: Methods) -> None:
        """Adds the names that other code has mentioned and awaited."""
        self.named |= other.named
        self.awaited |= other.awaited

    def freeze_named(self) -> bool:
        """Freezes the deferred methods that have been named since. Returns whether there were any."""
        due = [method for method in self.deferred if self.named & {method.tree.name, ANY_METHOD}]
        for method in due:
            self.deferred.remove(method)
            method.freeze()
        return bool(due)

    def _required_by_protocols(self, values: Iterable[object]) -> set[str]:
        """Returns the deferred methods that `isinstance` looks for, given the runtime protocols among `values`."""
        classes = [cast(type, value) for value in values if issubclass(type(value), type)]
        protocols = [
            cls for cls in classes if vars(cls).get("_is_protocol") and getattr(cls, "_is_runtime_protocol", 0)
        ]
        members = {name for protocol in protocols for base in protocol.__mro__ for name in vars(base)}
        return members.intersection(method.tree.name for method in self.deferred)

    def finish(self, values: Iterable[object]) -> None:
        """Removes the methods that are still deferred from their classes, and records the errors that count.

        A method that a runtime protocol among the frozen `values` requires leaves a placeholder. No frozen code calls
        it, but `isinstance` must still find a member of that name.
        """
        kept_names = self._required_by_protocols(values)
        for owner, tree, _ in self.deferred:
            remaining = [statement for statement in owner.body if statement is not tree]
            if tree.name in kept_names:
                placeholder = ast.parse(f"def {tree.name}(*_, **__): raise NotImplementedError").body[0]
                remaining.append(ast.increment_lineno(placeholder, tree.lineno - 1))
            owner.body = remaining or [ast.copy_location(ast.Pass(), owner)]
        for name, refuse in self.refusals:
            if name in self.awaited:
                refuse()
