"""Gives faults access to a cluster under load: its servers, its network and the probe that measures interruptions."""

from __future__ import annotations

import random
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field

from tests.faults.soak.history import Recorder
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.probe import Probe
from tests.server.cluster.live.servers import Cluster
from tests.support.driver import eventually


@dataclass
class FaultContext:
    """Everything that a fault needs."""

    servers: Cluster
    links: Links | None
    probe: Probe
    recorder: Recorder
    rng: random.Random
    longest_seconds: float
    """Longest duration of a fault that lasts for a while."""
    report: Callable[[str], None]
    kills: int = 0
    times: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    """Seconds from the beginning of each fault to the next acknowledged start of a run that was sent after it."""
    failed: Counter[str] = field(default_factory=Counter)
    """Number of calls that failed during each planned operation."""

    @property
    def network(self) -> Links:
        """The proxies between the servers, which network faults need."""
        assert self.links is not None, "this fault needs links between the servers"
        return self.links

    def follower(self) -> int:
        """Returns the index of a random server that does not lead shard 0."""
        leader = self.servers.leader()
        return self.rng.choice([at for at in range(len(self.servers.servers)) if at != leader])

    def lead(self, target: int) -> None:
        """Transfers the leadership of shard 0 to the server at this index."""
        leader, number = self.servers.leader(), self.servers.number(target)
        if leader != target:
            self.servers.call_admin(self.servers.servers[leader], "TransferShard", shard="0", to=number)
            eventually(lambda: self.servers.leader() == target, f"server {number} leads")

    def kill(self, at: int) -> None:
        """Sends SIGKILL to the server at this index, which may have exited already."""
        self.servers.servers[at].kill()
        self.recorder.record("ended", how="killed")
        self.kills += 1

    def measure(self, what: str, since: float) -> None:
        """Waits until runs are started again, and records how long that took."""
        seconds = self.probe.next_after(since)
        self.times[what].append(seconds)
        self.report(f"{what}: runs were started again after {seconds:.2f} s")

    def measure_planned(self, what: str, since: float, stopped: str = "") -> None:
        """Records the longest time without a started run since the beginning of a planned operation.

        Counts the calls that failed meanwhile, except those to the server with the address `stopped`.
        """
        self.probe.next_after(time.monotonic())
        seconds = self.probe.longest_pause(since)
        self.times[what].append(seconds)
        failures = [one for one in list(self.probe.failures) if one.ended > since and one.server != stopped]
        self.failed[what] += len(failures)
        self.report(f"{what}: no run was started for {seconds:.2f} s, {len(failures)} calls failed")

    def sustain(self) -> None:
        """Waits for a random time while the fault lasts."""
        threading.Event().wait(self.rng.uniform(min(3.0, self.longest_seconds), self.longest_seconds))

    def restore(self) -> None:
        """Starts all servers that do not run, and waits until all vote."""
        self.servers.start_all()
        self.servers.wait_for_voters()
