"""Defines what a loaded run has in place of an object that it cannot have."""

from __future__ import annotations

from typing import NoReturn

from littlehorse.durable.machine.scope import Fault
from littlehorse.durable.state.shapes import Shape

LOST = "lost"


class Lost:
    """Stands for an object that could not be stored, and that the workflow was not expected to read again."""

    def __init__(self, description: str) -> None:
        self.description = description

    def __getattr__(self, name: str = "", *_: object) -> NoReturn:
        raise Fault(f"A run cannot keep {self.description} across an await")

    __bool__ = __call__ = __iter__ = __next__ = __getitem__ = __str__ = __len__ = __getattr__


class Absent:
    """Stands for an object of another worker's program. A run that may read it does not continue here."""

    def __init__(self, name: str, description: str, advice: str = "") -> None:
        self.advice = advice or "Create it when the module is imported, or get it again after each await"
        self.name = name
        self.description = description


LOST_SHAPE = Shape(LOST, lambda lost: [lost.description], Lost)
