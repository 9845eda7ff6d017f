"""Decides which `async` methods of a frozen class are frozen with it."""

from __future__ import annotations

import ast
from collections.abc import Callable
from typing import Any

ANY_METHOD = "*"
"""Stands for the name of a method that the code computes."""


class Methods:
    """Leaves out the `async` methods that no frozen code names. Only tasks call them, so they may do anything."""

    def __init__(self) -> None:
        self.named: set[str] = set()
        self.awaited: set[str] = set()
        self.deferred: list[tuple[ast.ClassDef, ast.AsyncFunctionDef, Callable[[], Any]]] = []
        """Methods with their classes, and with functions that freeze them."""
        self.refusals: list[tuple[str, Callable[[], None]]] = []
        """What counts only if a method of that name is visibly awaited, since another object may have been meant."""

    def freeze_named(self) -> bool:
        """Freezes the deferred methods that have been named since. Returns whether there were any."""
        due = [each for each in self.deferred if self.named & {each[1].name, ANY_METHOD}]
        for each in due:
            self.deferred.remove(each)
            each[2]()
        return bool(due)

    def finish(self) -> None:
        """Removes the other ones."""
        for owner, method, _ in self.deferred:
            owner.body = [each for each in owner.body if each is not method] or [ast.copy_location(ast.Pass(), owner)]
        for name, refuse in self.refusals:
            if name in self.awaited:
                refuse()
