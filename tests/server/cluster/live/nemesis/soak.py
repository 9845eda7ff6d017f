"""Runs the trial of a cluster with sick servers in place of dead ones, and with the shipped client and worker."""

from __future__ import annotations

import contextlib
import itertools
import math
import random
import statistics
import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from tests.faults.soak.run import Plan
from tests.server.cluster.live.faults import OF_NETWORK
from tests.server.cluster.live.growth.servers import BUG_IN_LOG, COPIES
from tests.server.cluster.live.nemesis.changes import CHANGES
from tests.server.cluster.live.nemesis.customers import Customers
from tests.server.cluster.live.nemesis.faults import DAMAGES, DISKS, FAULTS, IsNamed, can_coincide
from tests.server.cluster.live.nemesis.scene import SIZE, STATUS_PAUSE, Scene
from tests.server.cluster.live.servers import Cluster
from tests.server.cluster.live.trial import Trial

WAIT_SECONDS_MAX = 10.0
NAMING_SECONDS_MAX = 15.0
"""With one sick server: the limits of a client's wait, and of the time until the status names the cause."""
NAMING_DEADLINE = 60.0
"""Time after which a cause counts as never named. Two faults may hide each other, so they are not waited for."""
PAIR_SECONDS = (5.0, 8.0)
"""Duration of two faults that are not long: more than it takes until connections count as broken."""
SHARDS = 2


@dataclass(frozen=True)
class Settings:
    """Size and kind of a soak."""

    faults: int = 20
    seed: int = 1
    only: str = ",".join(FAULTS)
    """Each of these kinds comes once before any comes again."""
    changes: str = ",".join(CHANGES)
    pairs: float = 0.3
    """Share of the rounds with two faults."""
    long: float = 0.25
    """Share of the rounds whose faults outlast the timeouts of attempts and of queued calls. Any other single fault
    ends once the status has named it, and all customers and the worker have got past it."""
    longest: float = 20.0
    """A long fault lasts between three quarters of this time and all of it."""
    splits: int = 8
    """At most, spread over the soak."""
    runs: int = 4
    """Concurrent runs of the clients whose history is checked."""


@dataclass
class Round:
    """One or two faults during a change, and what they have cost, in seconds."""

    faults: tuple[str, ...]
    change: str
    seconds: float
    """The least duration of the faults."""
    wait: float = 0.0
    """The longest call of a client."""
    naming: float = math.inf
    """Until the status had named all causes."""

    def __str__(self) -> str:
        named = "not named" if self.naming == math.inf else f"named after {self.naming:.1f} s"
        return f"{' + '.join(self.faults)} during a {self.change}: longest wait {self.wait:.1f} s, {named}"

    @property
    def is_too_slow(self) -> bool:
        """Whether a single fault has exceeded a limit."""
        return len(self.faults) == 1 and (self.wait > WAIT_SECONDS_MAX or self.naming > NAMING_SECONDS_MAX)


def schedule(settings: Settings) -> Iterator[Round]:
    """Yields the rounds of a seed."""
    rng, kinds = random.Random(settings.seed), settings.only.split(",")
    left, changes = list[str](), itertools.cycle(settings.changes.split(","))
    done = splits = 0
    while done < settings.faults:
        left = left or rng.sample(kinds, len(kinds))
        faults = [left.pop()]
        partners = [other for other in kinds if can_coincide(faults[0], other)]
        if partners and rng.random() < settings.pairs and done + 1 < settings.faults:
            faults.append(rng.choice(partners))
        if (change := next(changes)) == "split" and splits * settings.faults > done * settings.splits:
            change = next(changes)
        done, splits = done + len(faults), splits + (change == "split")
        seconds = rng.uniform(*PAIR_SECONDS) if faults[1:] else 0
        if rng.random() < settings.long:
            seconds = rng.uniform(0.75, 1) * settings.longest
        # A damaged server heals only after the other fault has ended, so it is the outer one.
        yield Round(tuple(sorted(faults, key=lambda kind: kind not in DAMAGES)), change, seconds)


class Nemesis(Trial):
    """Three servers with `--copies 3`. `run` raises AssertionError if the cluster does not recover from a round."""

    _overload_seconds = 0.0

    def __init__(self, folder: Path, settings: Settings, *, has_proxies: bool = True) -> None:
        plan = Plan(settings.seed, 0, 0, load_processes=1, runs=settings.runs, workers=2 * SIZE, shards=SHARDS)
        super().__init__(folder, plan, list(OF_NETWORK) if has_proxies else [], size=SIZE, copies=COPIES)
        self.rounds: list[Round] = []
        self.violations: list[str] = []
        self.counts = Counter[str]()
        self._settings = settings

    def _prepare(self, servers: Cluster) -> None:
        self._scene = Scene(servers, self._links, self._folder)

    def _break(self, servers: Cluster) -> None:
        customers = Customers(servers.addresses, self._folder, self._settings.seed, self._overload_seconds)
        with customers.paying():
            self._disturb(customers)
        self.counts.update(customers.counts)
        self.violations += customers.violations
        for log in self._folder.glob("server-*.log"):
            self.violations += [f"{log.name}: {it}" for it in log.read_text().splitlines() if BUG_IN_LOG.search(it)]
        servers.request_shards(len(self._scene.await_health(may_remember_disks=True).shards) - 1)

    def _disturb(self, customers: Customers) -> None:
        self._scene.await_health()
        rounds = list(schedule(self._settings))
        for number, round in enumerate(rounds):
            began = time.monotonic()
            self._play(round, customers, random.Random(f"{self._settings.seed}-{number}"))
            played = time.monotonic()
            # An old complaint about a disk must not count for the next fault.
            is_disk_next = any(DISKS.intersection(it.faults) for it in rounds[number + 1 : number + 2])
            self._scene.await_health(may_remember_disks=not is_disk_next)
            customers.await_calls()
            longest = max((it for it in customers.waits if it.ended > began), key=lambda it: it.ended - it.sent)
            round.wait = longest.ended - longest.sent
            self.rounds.append(round)
            self.counts.update(faults=len(round.faults), **{f"{round.change}s": 1})
            took = f"took {played - began:.0f} s, and {time.monotonic() - played:.0f} s to recover"
            self._report(f"{time.strftime('%X')} fault {self.counts['faults']}, {round}; {took}")
            if round.is_too_slow:
                self._report(f"the longest wait was a {longest.rpc} at {longest.address} after {longest.errors}")
            for process in self._load_processes:
                process.check()

    def _play(self, round: Round, customers: Customers, rng: random.Random) -> None:
        scene = self._scene
        victims = rng.sample(range(SIZE), len(round.faults))
        if rng.random() < 1 / 2 and (leader := scene.servers.leader(str(rng.randrange(SHARDS)))) < SIZE:
            victims = [leader, *(at for at in victims if at != leader)]
        with ThreadPoolExecutor(1) as thread:
            change = thread.submit(CHANGES[round.change], scene, customers, random.Random(rng.random()))
            time.sleep(rng.uniform(0, 1.5))
            with contextlib.ExitStack() as faults:
                tests = []
                for kind, at in zip(round.faults, victims, strict=False):
                    self._recorder.record("disturbed", how=kind)
                    self._report(f"{time.strftime('%X')} {kind} of server {scene.numbers[at]} begins")
                    tests.append(faults.enter_context(FAULTS[kind](scene, at, rng)))
                began = time.monotonic()
                status = self._watch(round, tests, NAMING_DEADLINE if len(tests) == 1 else round.seconds)
                if len(tests) == 1:
                    if round.naming == math.inf:
                        self.violations.append(f"the status does not name {round.faults[0]}: {status}")
                    # The end of the fault must not release a call before it has exceeded the limit.
                    while not customers.have_paid_since(began) and time.monotonic() < began + self._settings.longest:
                        time.sleep(STATUS_PAUSE)
                time.sleep(max(0, began + round.seconds - time.monotonic()))
            change.result()

    def _watch(self, round: Round, tests: list[IsNamed], seconds: float) -> str:
        """Reads the status until it has named all causes; returns the last one."""
        began = time.monotonic()
        while True:
            status = self._scene.status()
            if not (tests := [is_named for is_named in tests if not is_named(status)]):
                round.naming = time.monotonic() - began
            if not tests or time.monotonic() - began > seconds:
                return status
            time.sleep(STATUS_PAUSE)

    def check_history(self, checker: Path) -> None:
        """Adds the findings of the history checker to `violations`."""
        command = [str(checker), "check", str(self.outcome.history), "--acknowledged", "1"]
        verdict = subprocess.run(command, capture_output=True, text=True)
        self._report(verdict.stdout.partition("\n")[0])
        if verdict.returncode != 0:
            self.violations.append(verdict.stdout + verdict.stderr)

    def summary(self) -> str:
        """Returns the counts, the median and the largest times by kind of fault, and the violations."""
        kinds = defaultdict(list)
        for round in self.rounds:
            kinds[round.faults[0] if len(round.faults) == 1 else "two faults"].append(round)
        lines = [", ".join(f"{count:,} {name}" for name, count in self.counts.items())]
        for kind, rounds in sorted(kinds.items()):
            wait, naming = (
                f"median {statistics.median(seconds):4.1f} s, max {max(seconds):4.1f} s"
                for seconds in ([it.wait for it in rounds], [it.naming for it in rounds])
            )
            named = "" if kind == "two faults" else f"; named after: {naming}"
            lines.append(f"  {kind:<13}{len(rounds):>4} x  longest wait: {wait}{named}")
        return "\n".join([*lines, f"{len(self.violations)} violations", *self.violations[:20]])
