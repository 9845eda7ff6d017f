"""Closes the files and connections of a test. Their warnings would fail whichever later test collects the garbage."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

_OPEN: list[Any] = []


def closed_later(resource: Any) -> Any:
    """Returns a resource, which `close_resources` closes after the test."""
    _OPEN.append(resource)
    return resource


@pytest.fixture(autouse=True)
def close_resources() -> Iterator[None]:
    yield
    while _OPEN:
        _OPEN.pop().close()
