"""A connection with a simulated clock, for tests of when and how often a client checks runs."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any, cast

import pytest

from littlehorse.client import ClientError, Run, Unreachable
from littlehorse.client.connection import Connection
from littlehorse.client.waiting import ServerWaits
from littlehorse.model import COMPLETED, RUNNING, WfRun, WfRunId

READ_SECONDS = 0.0001
MODULES_WITH_A_CLOCK = ("waiting", "synchronous.run", "synchronous.completion")


class SimulatedConnection(Connection):
    """Answers reads of runs that end at given times. Only reads and sleeps take time."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(None)
        self.waits = ServerWaits(is_possible=False)
        self.now = 0.0
        self.reads = 0
        self.outage_end = 0.0
        self.outage_error: type[ClientError] = Unreachable
        self.ends: dict[str, float] = {}
        for module in MODULES_WITH_A_CLOCK:
            monkeypatch.setattr(f"littlehorse.client.{module}.time", self)

    def monotonic(self) -> float:
        """Replaces `time.monotonic`."""
        return self.now

    def run(self, end: float = math.inf) -> Run:
        """Returns a new run that completes at this time."""
        id = str(len(self.ends))
        self.ends[id] = end
        return Run(self, WfRunId(id=id))

    def call(self, rpc: Any, request: Any, seconds: float = 0) -> Any:
        self.now += READ_SECONDS
        self.reads += 1
        return WfRun(status=COMPLETED if self.now >= self.ends[cast(WfRunId, request).id] else RUNNING)

    def call_many(self, rpc: str, requests: Sequence[Any], seconds: float = 0) -> list[Any]:
        assert rpc == "GetWfRun"
        if self.now < self.outage_end:
            return [self.outage_error("No server answers") for _ in requests]
        return [self.call(rpc, request) for request in requests]

    def sleep(self, seconds: float) -> None:
        assert seconds >= 0
        self.now += seconds
