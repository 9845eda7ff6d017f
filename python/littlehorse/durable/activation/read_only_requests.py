"""Finds out whether the handler of a request has only read its run (09/E-7006).

The retry of a task must not repeat a request that has changed the run, and must not get the old answer to a mere
question. So the reply to a task says which it was.
"""

from __future__ import annotations

import contextlib
from typing import Any

from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.state.parts import describe_row, is_same, is_scalar, part_without_row
from littlehorse.durable.state.shapes import NotStorable, Shape
from littlehorse.durable.state.table import Table


class HandlerSnapshot:
    """The objects that a handler can reach, with the parts that they have before it runs."""

    def __init__(self, table: Table, loop: Loop, handler: object) -> None:
        self._loop = loop
        self._begun = loop.count
        self._objects: dict[int, tuple[object, Shape, list[Any]]] = {}
        pending = [handler]
        while pending:
            value = pending.pop()
            if id(value) in self._objects or type(value) is str or part_without_row(table, value) is not None:
                continue
            with contextlib.suppress(NotStorable):  # a change of such an object does not last
                shape, parts = describe_row(table, value)
                self._objects[id(value)] = value, shape, list(parts)
                pending += (part for part in parts if not is_scalar(part))

    def is_unchanged(self) -> bool:
        """Returns whether these objects are as they were, and no task or operation has begun since."""
        return self._loop.count == self._begun and all(
            is_same(tuple(parts), tuple(shape.parts(value))) for value, shape, parts in self._objects.values()
        )
