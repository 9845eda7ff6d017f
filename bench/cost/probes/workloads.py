"""Defines the workloads of the meters, and the content of their recordings."""

import pickle
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.peers.programs.load import LOADS, Load
from bench.peers.programs.own_app import WORKFLOWS, increment
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition

CLIENT_RUNS = 256
"""The number of runs that a client starts while it is measured."""


@dataclass(frozen=True)
class Workload:
    """The runs that a worker executes while it is measured. Their tasks must neither wait nor run in threads."""

    definition: WorkflowDefinition[..., Any] | TaskDefinition[..., Any]
    load: Load
    runs: int
    starts_per_delivery: int


WORKLOADS = {
    "job": Workload(increment, Load(lambda number: number, lambda number: number + 1), 1, 1),
    "steps": Workload(WORKFLOWS["steps"], LOADS["steps"], 24, 24),
    # A busy worker gets about four new orders at a time.
    "order": Workload(WORKFLOWS["order"], LOADS["order"], 96, 4),
    "agent": Workload(WORKFLOWS["agent"], LOADS["agent"], 24, 24),
    "batch": Workload(WORKFLOWS["batch"], LOADS["batch"], 1, 1),
}


@dataclass(frozen=True)
class Delivery:
    """All responses that a server has sent to a worker before it fell silent."""

    unix_seconds: float
    responses: bytes


@dataclass(frozen=True)
class Recording:
    """A worker's session, in which it has executed a workload twice."""

    workload: str
    warmup: list[Delivery]
    """The first execution, during which the worker loads the workflow's version and begins to prefetch."""
    measured: list[Delivery]
    reports: list[bytes]
    """The worker's reports during the second execution."""
    finished_run: bytes
    """The serialized WfRun with the workload's first input."""

    def write(self, path: str | Path) -> None:
        """Writes the recording to a file."""
        Path(path).write_bytes(pickle.dumps(self))

    @staticmethod
    def read(path: str | Path) -> "Recording":
        """Reads a file that `write` has created."""
        recording: Recording = pickle.loads(Path(path).read_bytes())
        return recording
