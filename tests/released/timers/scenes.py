"""Describes the saved timers, queues, limits and correlation keys. Later builds read them, so only add to this file."""

from datetime import timedelta
from pathlib import Path

ENDS = ("stopped", "crashed")
"""After a clean stop, the stores have all data. After `kill -9`, the log has them."""

TIMERS = (
    "sleep",
    "task-retry",
    "task-expiry",
    "delayed-start",
    "event-timeout",
    "event-retention",
    "correlated-event-ttl",
    "user-task-trigger",
    "abandon",
    "archive",
    "retention",
    "scheduled-start",
    "task-timeout",
)
"""Kinds of deadlines, in the order in which they are due. Each is also the id of its run, key or schedule."""

RATE_PERIOD = timedelta(days=1)
HEARTBEAT_TIMEOUT = timedelta(seconds=2)

SLEEPERS = [f"sleeper-{number}" for number in range(40)]
"""These runs sleep as long as the run `sleep`, so that each shard has many timers."""

QUEUED = [f"queued-{number}" for number in range(20)]
URGENCIES = {"limited-0": 0, "limited-1": 1, "limited-2": 3, "limited-3": 2}
"""Jobs of one customer, who may have one running task."""


def seconds_until(timer: str) -> int:
    """Returns the delay of a timer. They are a day apart."""
    return int(timedelta(days=365 + TIMERS.index(timer)).total_seconds())


def archive_of(commit: str, end: str) -> Path:
    """Returns the file with the folder `server`, and with the time at which its timers began in `moment`."""
    return Path(__file__).with_name(f"{end}-{commit}.tar.xz")
