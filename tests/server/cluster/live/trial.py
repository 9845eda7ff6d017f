"""Tests a cluster under load with all faults: it grows; servers are killed, restarted, removed and replaced.

Clients, workers and the checker of their histories are those of the soak (tests/faults/soak).
"""

from __future__ import annotations

import random
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import combinations
from pathlib import Path

import grpc

from littlehorse._server.storage.data_copy import open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak import specs
from tests.faults.soak.history import Recorder, merge
from tests.faults.soak.run import SETTLE_SECONDS, LoadProcess, Plan, define
from tests.server.cluster.live.fault_context import FaultContext
from tests.server.cluster.live.faults import FAULTS, OF_NETWORK
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.probe import Probe
from tests.server.cluster.live.servers import Cluster, cluster

PROBED = "probed"
# Key of the record with the last log entry that a store has applied; see rust/lh_machine/src/key.rs.
APPLIED_KEY = b"S"


@dataclass
class Outcome:
    """Results of a trial, except the verdict on the history."""

    history: Path
    acknowledged: int = 0
    kills: int = 0
    times: dict[str, list[float]] = field(default_factory=dict)
    """See `FaultContext.times`; for planned operations, the longest time without an acknowledged start."""
    failed: dict[str, int] = field(default_factory=dict)
    """See `FaultContext.failed`."""

    def summary(self) -> str:
        """Returns a summary in a few lines."""
        lines = [f"{self.acknowledged} acknowledged writes, {self.kills} kills; until runs were started again:"]
        for what, seconds in self.times.items():
            middle = sorted(seconds)[len(seconds) // 2]
            times = f"p50 {middle * 1000:.0f} ms, max {max(seconds) * 1000:.0f} ms"
            failed = f", {self.failed[what]} calls failed" if what in self.failed else ""
            lines.append(f"  {what:<20} {len(seconds):>3} x  {times}{failed}")
        return "\n".join(lines)


class Trial:
    """One cluster with its load, in a folder of its own."""

    def __init__(
        self,
        folder: Path,
        plan: Plan,
        faults: Sequence[str] = tuple(FAULTS),
        longest: float = 30.0,
        size: int = 3,
        copies: int | None = None,
    ) -> None:
        """Each fault in `faults` happens once, then random ones until there were enough kills. `size` and `copies` are
        those of the cluster.

        Faults that last for a while take `longest` seconds at most.
        """
        self._folder = folder
        self._plan = plan
        self._faults = faults
        self._longest = longest
        self._size = size
        self._copies = copies
        self._rng = random.Random(plan.seed)
        self._recorder = Recorder(folder / "operator.jsonl", 0)
        self._load_processes: list[LoadProcess] = []
        self._links = Links(plan.seed) if OF_NETWORK.keys() & set(faults) else None
        self.outcome = Outcome(folder / "history.jsonl")

    def run(self) -> Outcome:
        """Runs the whole trial; raises AssertionError if a server misbehaves or a fault has not happened."""
        with cluster(self._folder, self._size, self._plan.shards, self._links, self._copies) as servers:
            try:
                self._prepare(servers)
                servers.start_first()
                self._recorder.record("serving")
                define(servers.servers[0].address, self._recorder)
                _define_probed(servers.servers[0].address)
                for number in range(1, self._plan.load_processes + 1):
                    self._load_processes.append(LoadProcess(self._plan, number, servers.addresses, self._folder))
                servers.grow()
                self._report("all servers vote")
                self._break(servers)
                self._settle()
                _compare(servers)
            except BaseException:
                for server in servers.servers:
                    print(f"--- {server.address}\n{server.log()[-4000:]}", file=sys.stderr)
                raise
            finally:
                for process in self._load_processes:
                    process.close()
                self._recorder.close()
                if self._links is not None:
                    self._links.close()
        merge(
            [self._folder / "operator.jsonl", *(process.history for process in self._load_processes)],
            self.outcome.history,
        )
        self.outcome.acknowledged = self._recorder.acknowledged + sum(
            process.acknowledged for process in self._load_processes
        )
        return self.outcome

    def _prepare(self, servers: Cluster) -> None:
        """Changes the servers before their first start."""

    def _report(self, what: str) -> None:
        acknowledged = sum(process.acknowledged for process in self._load_processes)
        print(f"{acknowledged} acknowledged; {what}", file=sys.stderr, flush=True)

    def _break(self, servers: Cluster) -> None:
        """Causes each fault once, then random ones."""
        with Probe(servers.addresses, PROBED, self._plan.shards) as probe:
            context = FaultContext(servers, self._links, probe, self._recorder, self._rng, self._longest, self._report)
            left = list(self._faults)
            while left or context.kills < self._plan.kills:
                name = left.pop(0) if left else self._rng.choice(self._faults)
                FAULTS[name](context)
                for process in self._load_processes:
                    process.check()
        self.outcome.kills, self.outcome.times, self.outcome.failed = context.kills, dict(context.times), context.failed
        for message, times in Counter(failure.message for failure in probe.failures).most_common():
            print(f"{times} x {message}", file=sys.stderr)

    def _settle(self) -> None:
        """Waits without faults until every run has ended, then reads everything."""
        self._recorder.record("calm")
        for what, answer in (("calm", "settled"), ("look", "looked")):
            for process in self._load_processes:
                process.send(what)
            for process in self._load_processes:
                process.wait_for(answer, SETTLE_SECONDS)
        for process in self._load_processes:
            process.end()
        self._recorder.record("over")


def _compare(servers: Cluster) -> None:
    """Stops all servers, and checks that their stores are identical."""
    for server in servers.servers:
        assert server.terminate() == 0, server.log()[-2000:]
    found = [contents(DataDir(server.data_dir, servers.run_shards)) for server in servers.servers]
    for one, other in combinations(found, 2):
        for shard in one.keys() & other.keys():
            different = {
                key for key in one[shard].keys() | other[shard] if one[shard].get(key) != other[shard].get(key)
            }
            assert not different, (shard, sorted(different)[:5])
    stored = Counter(shard for stores in found for shard in stores)
    assert all(copies > 1 for copies in stored.values()), "there is something to compare"


def contents(directory: DataDir) -> dict[str, dict[bytes, bytes]]:
    """Returns the contents of a stopped server's stores by name, except the position up to which each has applied the
    log."""
    with open_stores(directory) as stores:
        return {
            path.name: {key: value for key, value in store.entries(b"", b"\xff") if key != APPLIED_KEY}
            for path, store in zip(directory.stores, stores, strict=True)
            if store is not None
        }


def _define_probed(address: str) -> None:
    """Registers the WfSpec without tasks that the probe starts."""
    with grpc.insecure_channel(address) as channel:
        LittleHorseStub(channel).PutWfSpec(specs.wf_spec(PROBED, lambda thread: None))
