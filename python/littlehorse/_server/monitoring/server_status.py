"""Defines the state of a server that probes, metrics and the log report."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import StrEnum

from littlehorse._connection.admin.admin_pb2 import ArchiveStatus
from littlehorse._server.monitoring.metric_samples import MetricSamples, Sample

# Writes that take longer are reported: a server cannot work well with such a disk.
SLOW_WRITE_SECONDS = 1.0
# A disk hangs if one write takes longer. No load explains that.
HANGING_WRITE_SECONDS = 15.0
# Writes that wait longer for their commit are reported: an election takes less time.
STALLED_SECONDS = 5.0
# A larger difference between the clocks of a cluster is reported.
CLOCK_SECONDS = 1.0
# By the value of `lh_disk_space`, which is that of the engine's `DiskSpace`.
_SHORT_OF_SPACE = {
    2: "the disk is nearly full: the server refuses new runs and definitions until you free space",
    3: "the disk is full: the server accepts only reads and deletions until you free space",
    4: "the disk is full: the server accepts only reads until you free space",
}


class State(StrEnum):
    """Phase of a server's life; see `is_alive` and `is_ready`."""

    STARTING = "STARTING"
    RUNNING = "RUNNING"
    STOPPING = "STOPPING"
    FAILED = "FAILED"

    @property
    def is_alive(self) -> bool:
        """False if only a restart helps."""
        return self is not State.FAILED


@dataclass(frozen=True, slots=True)
class Status:
    """State of a server at one moment."""

    state: State
    address: str
    """Address for clients; empty until the server listens."""
    samples: MetricSamples
    problems: list[str] = field(default_factory=list)
    """Problems that need attention although the server works, each as a sentence without its full stop."""
    open_to_all: list[str] = field(default_factory=list)
    """Addresses at which callers from other machines need no authentication."""
    obstacle: str | None = None
    """Why a running server cannot serve all callers as a member of its cluster; None if it can."""

    @property
    def is_ready(self) -> bool:
        """Whether the server serves its callers, and another server of its cluster may stop (08/H-2)."""
        return self.state is State.RUNNING and self.obstacle is None

    @property
    def unready_reason(self) -> str | None:
        """Why the server is not ready; None if it is."""
        if self.state is State.RUNNING:
            return self.obstacle
        return "it is starting" if self.state is State.STARTING else "it is stopping"


def disk_space_problem(samples: MetricSamples) -> str | None:
    """Returns which requests are rejected for lack of disk space; None while there is enough."""
    return _SHORT_OF_SPACE.get(int(samples.total("lh_disk_space")))


def clock_problem(samples: MetricSamples) -> str | None:
    """Returns the difference between this server's clock and those of the other servers; None if it is small."""
    ahead = samples.total("lh_clock_ahead_seconds")
    if abs(ahead) <= CLOCK_SECONDS:
        return None
    side = "ahead of" if ahead > 0 else "behind"
    return f"the clock of this server is {abs(ahead):,.0f} s {side} those of the other servers: correct it"


def pending_write_problem(samples: MetricSamples) -> str | None:
    """Returns for how long the present write of the log has been waiting for the disk; None if that is usual."""
    return _write_problem(samples.total("lh_log_write_pending_seconds"))


def disk_problems_of_others(samples: MetricSamples) -> dict[int, str]:
    """Returns the `pending_write_problem` of each other server that has one.

    The other server's engine reports its writes itself, so this works even while a sync of its store holds its GIL.
    """
    writes = samples.by_name("lh_other_write_pending_seconds")
    return {int(labels["server"]): problem for labels, seconds in writes if (problem := _write_problem(seconds))}


def _write_problem(seconds: float) -> str | None:
    is_slow = seconds >= SLOW_WRITE_SECONDS
    return f"the disk has been busy with one write of the log for {seconds:.0f} s" if is_slow else None


def hanging_disk(samples: MetricSamples) -> str | None:
    """Returns a reason while the disk hangs (03/E-1856). A write that waits for space does not count."""
    is_waiting = samples.total("lh_log_write_pending_seconds") >= HANGING_WRITE_SECONDS
    return "its disk hangs" if is_waiting and disk_space_problem(samples) is None else None


def commit_problem(samples: MetricSamples) -> str | None:
    """Returns the shard whose writes have been waiting longest for their commit; None if all make progress."""
    waits = [(seconds, labels["shard"]) for labels, seconds in samples.by_name("lh_shard_stalled_seconds")]
    stalled = [wait for wait in waits if wait[0] >= STALLED_SECONDS]
    if not stalled:
        return None
    seconds, shard = max(stalled)
    others = f" and {len(stalled) - 1} more" if stalled[1:] else ""
    return f"writes to shard {shard}{others} have not been committed on this server for {seconds:.0f} s"


class ServerLifecycle:
    """Holds the state of a server for the threads that read and change it."""

    def __init__(self, samples: Callable[[], MetricSamples]) -> None:
        self.samples = samples
        """Returns the metrics of the engine; none before it exists."""
        self.work_samples: Callable[[], Iterable[Sample]] = list
        """Returns the metrics of workflows and tasks."""
        self.obstacle: Callable[[], str | None] = lambda: None
        """Returns why the server is not ready although it runs."""
        self.archive: Callable[[], ArchiveStatus] = ArchiveStatus
        """Returns how far the archive of this server's log is."""
        self._lock = threading.Lock()
        self._state = State.STARTING
        self._address = ""
        self._open_to_all: list[str] = []
        self.sources: list[Callable[[], list[str]]] = []
        """Functions that return the present problems. Other parts of the server append theirs."""
        self.gauges: list[Callable[[], Iterable[Sample]]] = []
        """Functions that return further metrics. They are called only when Prometheus asks."""

    def set_state(self, state: State, address: str = "") -> None:
        """Changes the state. `FAILED` is final."""
        with self._lock:
            if self._state is not State.FAILED:
                self._state = state
            self._address = address or self._address

    def set_listening(self, open_to_all: list[str]) -> None:
        """Sets the addresses that need no authentication, once the server listens."""
        with self._lock:
            self._open_to_all = open_to_all

    def status(self) -> Status:
        """Returns the present state."""
        samples = self.samples()
        problems = [problem for source in self.sources for problem in source()]
        checks = disk_space_problem, clock_problem, pending_write_problem, commit_problem
        problems += filter(None, (check(samples) for check in checks))
        with self._lock:
            obstacle = hanging_disk(samples) or self.obstacle()
            return Status(self._state, self._address, samples, problems, self._open_to_all, obstacle)
