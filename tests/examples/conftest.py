"""Provides an empty server for each example, and the steps and results of its runs."""

from collections.abc import Iterator
from typing import TypeVar

import pytest

from littlehorse.client import Client, Run
from littlehorse.runs.story.model import Task
from littlehorse.testing import Server

T = TypeVar("T")


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    """A client of the server that the environment names."""
    with Client() as connected:
        yield connected


def details_of(run: Run, kind: type[T]) -> list[T]:
    """Returns the steps of one kind that the source has, in the order in which they began."""
    steps = [step for thread in run.story().threads for step in thread.steps]
    steps.sort(key=lambda step: step.arrived.ToNanoseconds())
    return [step.detail for step in steps if isinstance(step.detail, kind) and not step.passes_on]


def tasks_of(run: Run) -> list[str]:
    """Returns the names of the tasks of a run, in order."""
    return [task.name for task in details_of(run, Task)]
