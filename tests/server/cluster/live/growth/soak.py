"""Runs the load and all kinds of changes at the same time, and reports the outcome."""

from __future__ import annotations

import math
import random
import statistics
import threading
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.server.cluster.live.growth.calls import Caller, Wait
from tests.server.cluster.live.growth.changes import FULL_DISK, KILL, LOSS, MOVE, POLL_SECONDS, SPLIT, Changes
from tests.server.cluster.live.growth.checks import check_end
from tests.server.cluster.live.growth.disasters import Disasters
from tests.server.cluster.live.growth.load import WORKER_SETTINGS, Load
from tests.server.cluster.live.growth.servers import COPIES, ChangingCluster
from tests.server.cluster.live.worker import Named
from tests.support.driver import EventLoopThread

PROGRESS_SECONDS = 30.0
WRITES = ("RunWf", "PutExternalEvent", "PutCorrelatedEvent")
"""The calls whose waits count: searches and deployments take longer also without a change."""
NO_CHANGE = "no change"
MOVES_PER_RESIZE = 2
"""Moves that a new or removed server is expected to cause at least."""
SPARE_RATE = 100
"""Tasks per second at most, once there are enough operations."""


@dataclass(frozen=True)
class Targets:
    """The soak ends when it has reached all of the first nine numbers.

    A shard is lost only between splits, moves and kills, and moments during its outage are not restored.
    """

    operations: int = 1_000_000
    splits: int = 50
    moves: int = 50
    kills: int = 50
    restores: int = 4
    """Backups that are restored, and as many random moments of the archive. The restored server must have everything
    that was acknowledged before that time, and nothing that was sent later. Its runs get their events, and erased
    values leave its files."""
    erasures: int = 2
    """How often `lh erase` deletes one customer's runs. Exactly these must go, and the value must leave the files of
    every server for good."""
    full_disks: int = 2
    """How often one server's disk has no byte left. New runs must start, and the server must catch up afterwards.
    More than 0 needs root."""
    losses: int = 2
    """How often a shard loses two of its three servers for good, and `lh cluster recover-shards` continues from the
    third. Only calls to it after the announced time may be lost, and only its tasks of that time may be repeated."""
    total_losses: int = 2
    """How often a shard loses all three, so that it needs the archive."""
    minutes: float = math.inf
    """Time after which no more changes begin, whatever has been reached."""
    servers: int = 5
    """Smallest number of servers; there are up to two more."""
    rate: int = 1_000
    """Tasks per second, at most."""
    pause: float = 10.0
    """Longest time between two changes of the same kind, in seconds."""
    task_timeout: int = 60
    """Much longer than a shard is without a leader: only attempts that never reach the worker time out."""
    seed: int = 1
    changes_max: int = 1_000
    """Limit of the changes of each kind, although the other targets are not reached yet."""


@dataclass(frozen=True)
class Outcome:
    """What a soak has done and found."""

    counts: Counter[str]
    violations: list[str]
    waits: Mapping[str, Sequence[Wait]]
    """By kind of change: the writes during one."""

    def __str__(self) -> str:
        lines = [f"{_describe(self.counts)}: {len(self.violations)} violations", *self.violations[:20]]
        for kind, waits in self.waits.items():
            seconds = sorted(wait.ended - wait.sent for wait in waits)
            longest = max(waits, key=lambda wait: wait.ended - wait.sent)
            moment = time.strftime("%X", time.localtime(time.time() - time.monotonic() + longest.sent))
            lines.append(
                f"{kind}: {len(waits)} calls, {sum(bool(wait.errors) for wait in waits)} repeated; median "
                f"{statistics.median(seconds):.3f} s, 99 % {seconds[len(seconds) * 99 // 100]:.2f} s, longest "
                f"{seconds[-1]:.2f} s ({' '.join([longest.rpc, moment, longest.address, *longest.errors])})"
            )
        return "\n".join(lines)


class Soak:
    """One cluster from its first server to the check of all runs."""

    def __init__(self, folder: Path, targets: Targets) -> None:
        self._targets = targets
        self._servers = ChangingCluster(folder, has_disks=targets.full_disks > 0)
        self._caller = Caller(lambda: self._servers.addresses)
        self._reached, self._quiet, self._ended = threading.Event(), threading.Event(), threading.Event()
        self._load = Load(self._caller, targets.rate, self._quiet)
        self._changes = Changes(self._servers, self._caller, self._ended)
        self._disasters = Disasters(folder, self._servers, self._changes, self._load)
        # By kind of change: held while one is under way.
        self._locks = {kind: threading.Lock() for kind in (KILL, SPLIT, MOVE)}
        self._is_past_disasters = False

    def run(self) -> Outcome:
        """Returns when the targets are reached, or at the first failure."""
        loop = EventLoopThread()
        observer = self._start(self._observe)
        try:
            for _ in range(self._targets.servers):
                self._servers.add()
            addresses = ",".join(self._servers.addresses)
            with Named(addresses, loop, "growth", WORKER_SETTINGS) as client:
                self._load.prepare(client, self._targets.task_timeout)
                self._disasters.begin_archive()
                self._work()
                waits = self._waits_by_change()
                if not self._load.violations:
                    self._start(self._verify).join()
        finally:
            for event in (self._reached, self._quiet, self._ended):
                event.set()
            observer.join()
            self._servers.close(keeps_data=bool(self._load.violations))
            self._caller.close()
            loop.close()
        return Outcome(self._counts(), self._load.violations + self._servers.bugs(), waits)

    def _verify(self) -> None:
        self._disasters.check_erased_files()
        self._changes.counts["repeated tasks"] = check_end(self._caller, self._load)

    def _work(self) -> None:
        load, changes = self._load, self._changes
        client_threads = [self._start(client) for client in load.clients]
        kinds = {SPLIT: self._split, KILL: self._kill, MOVE: self._resize}
        change_threads = [self._start(partial(self._repeat, *kind)) for kind in kinds.items()]
        change_threads.append(self._start(self._cause_disasters))
        wanted = Counter({name: getattr(self._targets, name) for name in ("operations", "splits", "moves", "kills")})
        printed = time.monotonic()
        deadline = printed + 60 * self._targets.minutes
        while not (self._reached.wait(POLL_SECONDS) or load.violations):
            counts = self._counts()
            if (wanted <= counts and self._is_past_disasters) or time.monotonic() > deadline:
                break
            if load.operations >= self._targets.operations:
                load.rate = min(load.rate, SPARE_RATE)
            if time.monotonic() - printed > PROGRESS_SECONDS:
                printed = time.monotonic()
                print(time.strftime("%X"), _describe(counts), flush=True)
        self._reached.set()
        for thread in change_threads:
            thread.join()
        if not load.violations:
            self._start(changes.wait_until_settled).join()
        self._quiet.set()
        for thread in client_threads:
            thread.join()

    def _repeat(self, kind: str, change: Callable[[random.Random], None]) -> None:
        choices = random.Random(f"{self._targets.seed}-{kind}")
        for _ in range(self._targets.changes_max):
            if self._reached.wait(choices.uniform(0, self._targets.pause)):
                return
            with self._locks[kind]:
                change(choices)

    def _cause_disasters(self) -> None:
        """Spreads each kind evenly over the operations. The last restores follow all other disasters."""
        targets, disasters = self._targets, self._disasters
        choices = random.Random(f"{targets.seed}-disasters")
        kinds = [
            (targets.erasures, 0.1, disasters.erase),
            (targets.full_disks, 0.3, partial(self._fill_disk, choices)),
            (targets.total_losses, 0.2, partial(self._lose_shard, choices, COPIES)),
            (targets.losses, 0.8, partial(self._lose_shard, choices, COPIES - 1)),
            (targets.restores, 1.0, partial(disasters.restore, choices)),
        ]
        due = [((number + phase) / count, cause) for count, phase, cause in kinds for number in range(count)]
        for share, cause in sorted(due, key=lambda it: it[0]):
            while self._load.operations < share * targets.operations and not self._reached.is_set():
                self._reached.wait(POLL_SECONDS)
            if self._reached.is_set():
                return
            cause()
        self._is_past_disasters = True

    def _fill_disk(self, choices: random.Random) -> None:
        """A kill at the same time would stop a shard."""
        with self._locks[KILL]:
            self._changes.fill_disk(choices, self._disasters.prove_progress)

    def _lose_shard(self, choices: random.Random, servers: int) -> None:
        """No other change is under way: a recovery is refused while runs move."""
        with ExitStack() as held:
            for lock in self._locks.values():
                held.enter_context(lock)
            self._disasters.lose_shard(choices, servers)

    def _split(self, choices: random.Random) -> None:
        if self._changes.counts[SPLIT] < self._targets.splits:
            self._changes.split(choices)

    def _is_due(self, count: int, target: int) -> bool:
        """Other changes keep pace with the splits, which take longer and would hardly advance between them."""
        splits = self._changes.counts[SPLIT]
        return splits >= self._targets.splits or count * self._targets.splits <= (splits + 1) * target

    def _kill(self, choices: random.Random) -> None:
        if self._is_due(self._changes.counts[KILL], self._targets.kills):
            self._changes.kill(choices)

    def _resize(self, choices: random.Random) -> None:
        counts = self._changes.counts
        is_due = self._is_due(MOVES_PER_RESIZE * (counts["added"] + counts["removed"]), self._targets.moves)
        if not is_due and len(self._servers.members) >= self._targets.servers:
            return
        if choices.randrange(2) >= len(self._servers.members) - self._targets.servers:
            self._changes.add()
        else:
            self._changes.remove(choices)

    def _observe(self) -> None:
        pause = POLL_SECONDS
        while not self._ended.wait(pause):
            began = time.monotonic()
            self._changes.observe()
            # The status costs all servers some work, which a busy machine needs for the load.
            pause = max(POLL_SECONDS / 2, 2 * (time.monotonic() - began))

    def _start(self, work: Callable[[], None]) -> threading.Thread:
        """Starts a thread whose failure is a violation, and ends the soak."""

        def run() -> None:
            try:
                work()
            except Exception as error:
                text = str(error) if isinstance(error, AssertionError) else traceback.format_exc()
                self._load.violations.append(f"{time.strftime('%X')}: {text}")
                print(self._load.violations[-1], flush=True)
                self._reached.set()

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def _counts(self) -> Counter[str]:
        changes = self._changes.counts
        return Counter(
            {
                "operations": self._load.operations,
                "splits": changes[SPLIT],
                "moves": self._servers.moves(),
                "kills": changes[KILL],
                "added servers": changes["added"],
                "removed servers": changes["removed"],
                "full disks": changes[FULL_DISK],
                **self._disasters.counts,
                "lost and repeated calls": self._load.lost_calls,
                "repeated tasks": changes["repeated tasks"],
            }
        )

    def _waits_by_change(self) -> dict[str, list[Wait]]:
        """A call during several changes counts for the one that may delay it most."""
        found = defaultdict(list)
        for wait in (wait for wait in self._caller.waits if wait.rpc in WRITES):
            kinds = (
                kind
                for kind in (LOSS, FULL_DISK, KILL, SPLIT, MOVE)
                if any(began < wait.ended and wait.sent < ended for began, ended in self._changes.periods[kind])
            )
            found[next(kinds, NO_CHANGE)].append(wait)
        return dict(sorted(found.items()))


def _describe(counts: Counter[str]) -> str:
    return ", ".join(f"{count:,} {name}" for name, count in counts.items())
