"""Recognises tasks, workflows and mocks among the objects of a program, without importing their classes."""

from __future__ import annotations

import sys
from types import FunctionType


class DecoratedFunction:
    """The base class of tasks and workflows. The analysis treats them as code, like functions and classes."""


def is_mock(value: object) -> bool:
    """Returns whether `unittest.mock` has made a value, with or without `autospec`."""
    mocks = sys.modules.get("unittest.mock")
    if mocks is None:
        return False
    inner = vars(value).get("mock") if type(value) is FunctionType else value
    return issubclass(type(inner), mocks.NonCallableMock)
