"""Starts runs at every server of a cluster continuously, and records when each start was acknowledged or failed."""

from __future__ import annotations

import os
import threading
import time
from dataclasses import dataclass, field
from itertools import pairwise

import grpc

from littlehorse._server.engine import keys
from littlehorse._server.rpc.identity import DEFAULT_TENANT
from littlehorse.model import GetLatestWfSpecRequest, RunWfRequest, WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.support.driver import eventually

CALL_SECONDS = 15.0
# Interval between two starts at one server, shorter than any interruption that is measured.
PACE_SECONDS = 0.02
# Otherwise channels of one process share connections, and with them the reconnect delay after an earlier failure.
ALONE = [("grpc.use_local_subchannel_pool", 1)]


@dataclass(frozen=True)
class Start:
    """An acknowledged RunWf: when it was sent and when the response arrived, in seconds of `time.monotonic`."""

    sent: float
    ended: float


@dataclass(frozen=True)
class Failure:
    """A failed call with its error."""

    server: str
    ended: float
    message: str


@dataclass
class Probe:
    """Calls each server with a client of its own, so that a server that does not respond delays no other."""

    addresses: str
    wf_spec: str
    shards: int = 1
    """Number of shards of the cluster. Only runs of shard 0 are started."""
    reads: bool = False
    """Whether to read each run after its start, and its WfSpec."""
    failures: list[Failure] = field(default_factory=list)
    _starts: list[Start] = field(default_factory=list)
    _ended: threading.Event = field(default_factory=threading.Event)
    _threads: list[threading.Thread] = field(default_factory=list)

    def __enter__(self) -> Probe:
        for address in self.addresses.split(","):
            thread = threading.Thread(target=self._run, args=(address,), name=f"probe of {address}")
            self._threads.append(thread)
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()

    def _run(self, address: str) -> None:
        number = 0
        with grpc.insecure_channel(address, options=[*CHANNEL_OPTIONS, *ALONE]) as channel:
            stub = LittleHorseStub(channel)
            while not self._ended.wait(PACE_SECONDS):
                run = f"probe-{os.getpid()}-{address}-{number}".replace(":", "-").replace(".", "-")
                if keys.shard_of(DEFAULT_TENANT, run, self.shards) != 0:
                    number += 1
                    continue
                sent = time.monotonic()
                try:
                    stub.RunWf(RunWfRequest(wf_spec_name=self.wf_spec, id=run), timeout=CALL_SECONDS)
                except grpc.RpcError as error:
                    if error.code() is not grpc.StatusCode.ALREADY_EXISTS:
                        message = f"{error.code().name}: {error.details()}"
                        self.failures.append(Failure(address, time.monotonic(), message))
                        continue
                number += 1
                self._starts.append(Start(sent, time.monotonic()))
                if self.reads:
                    self._read(stub, run, address)

    def _read(self, stub: LittleHorseStub, run: str, address: str) -> None:
        try:
            stub.GetWfRun(WfRunId(id=run), timeout=CALL_SECONDS)
            stub.GetLatestWfSpec(GetLatestWfSpecRequest(name=self.wf_spec), timeout=CALL_SECONDS)
        except grpc.RpcError as error:
            self.failures.append(Failure(address, time.monotonic(), f"{error.code().name}: {error.details()}"))

    def next_after(self, moment: float) -> float:
        """Returns the seconds from `moment` until a start that was sent after it was acknowledged."""
        found = eventually(
            lambda: [start.ended for start in list(self._starts) if start.sent > moment], "runs are started again"
        )
        return min(found) - moment

    def longest_pause(self, since: float) -> float:
        """Returns the longest time between two acknowledged starts since this moment."""
        ended = sorted(start.ended for start in list(self._starts) if start.ended > since)
        return max(later - earlier for earlier, later in pairwise([since, *ended]))
