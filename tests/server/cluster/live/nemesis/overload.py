"""Overloads a cluster on a busy machine without any fault, and counts how often the leader of a shard changes."""

from __future__ import annotations

import contextlib
import subprocess
import sys
import time
from collections import Counter, deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc

from littlehorse._connection.reads import ignoring
from littlehorse.model import LittleHorseStub, RunWfRequest, SearchWfRunRequest, WorkflowRetentionPolicy
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.cluster.live.growth.calls import REPEATED
from tests.server.cluster.live.nemesis.customers import Customers
from tests.server.cluster.live.nemesis.scene import STATUS_PAUSE
from tests.server.cluster.live.nemesis.soak import SHARDS, Nemesis, Settings
from tests.server.cluster.live.servers import JOIN_SECONDS
from tests.support.driver import DEADLINE_SECONDS, eventually

STEPS = 100
"""Of each run, so that the servers are the bottleneck, and not the client."""
PROGRESS_SECONDS = 30.0
BALANCED = "becomes the leader"
# Ends with the soak, however that ends.
SPIN = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: sum(range(100_000))"


def count_up(thread: WorkflowThread) -> None:
    """A loop that needs no worker."""
    number = thread.declare_int("number", 0)
    thread.do_while(number.is_less_than(STEPS), lambda _body: number.assign(number.add(1)))


def _is_deleted(stub: LittleHorseStub) -> bool:
    with ignoring(*REPEATED):
        return not stub.SearchWfRun(SearchWfRunRequest(wf_spec_name="count-up", limit=1)).results
    return False


class Overload(Nemesis):
    """The load of the soak, a flood of runs, and processes that compete for the processors."""

    def __init__(self, folder: Path, settings: Settings, seconds: float, in_flight: int, busy: int) -> None:
        super().__init__(folder, settings, has_proxies=False)
        self._overload_seconds, self._in_flight, self._busy = seconds, in_flight, busy

    @property
    def needless_handovers(self) -> int:
        """The changes of a leader, except one for each shard by which the balancer spreads them."""
        return self.counts["changes of a leader"] - min(self.counts["planned ones"], SHARDS + 1)

    def _disturb(self, customers: Customers) -> None:
        before = self._handovers()
        with contextlib.ExitStack() as stack:
            channels = [stack.enter_context(grpc.insecure_channel(it)) for it in self._scene.addresses.split(",")]
            stubs = [LittleHorseStub(channel) for channel in channels]
            retention = WorkflowRetentionPolicy(seconds_after_wf_termination=1)
            stubs[0].PutWfSpec(Workflow("count-up", count_up).with_retention_policy(retention).compile())
            with self._competing():
                self._flood(stubs)
            eventually(lambda: _is_deleted(stubs[0]), "the flood is deleted", JOIN_SECONDS, STATUS_PAUSE)
        after = self._handovers()
        after.subtract(before)
        self.counts.update(after)
        self._report(f"a client's longest wait was {max(it.ended - it.sent for it in customers.waits):.1f} s")

    def _handovers(self) -> Counter[str]:
        """Each change of a leader begins a new term."""
        terms = sum(group.term for group in self._scene.await_health().groups.values())
        planned = sum(server.log().count(BALANCED) for server in self._scene.servers.servers)
        return Counter({"changes of a leader": terms, "planned ones": planned})

    @contextlib.contextmanager
    def _competing(self) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            for _ in range(self._busy):
                stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", SPIN])).kill)
            yield

    def _flood(self, stubs: list[LittleHorseStub]) -> None:
        request, calls = RunWfRequest(wf_spec_name="count-up"), deque[Any]()
        began = printed = time.monotonic()
        while (is_on := time.monotonic() - began < self._overload_seconds) or calls:
            while is_on and len(calls) < self._in_flight:
                stubs.append(stubs.pop(0))
                calls.append(stubs[0].RunWf.future(request, timeout=DEADLINE_SECONDS))
            self.counts[f"starts {calls.popleft().code().name}"] += 1
            if time.monotonic() - printed > PROGRESS_SECONDS:
                printed, view = time.monotonic(), self._scene.view()
                terms = view and {shard: group.term for shard, group in view.groups.items()}
                self._report(f"{time.strftime('%X')} {dict(self.counts)}, terms {terms}")
