"""Divides the cases of a large matrix between `make test` and `make test-rest`."""

from collections.abc import Collection
from typing import TypeVar

import pytest

T = TypeVar("T")


def variants(cases: Collection[T], *, quick: Collection[T]) -> list[object]:
    """Returns the cases for `parametrize`. Those that are not in `quick` get the marks `slow` and `variant`."""
    assert all(case in cases for case in quick), f"not all of {quick} are cases"
    marks = pytest.mark.slow, pytest.mark.variant
    return [case if case in quick else pytest.param(case, marks=marks) for case in cases]
