"""Defines how often a client checks a run: often at first, since most runs are short, and less often later."""

from __future__ import annotations

import time
from typing import Literal

from littlehorse.model import COMPLETED, ERROR, EXCEPTION

Status = Literal["STARTING", "RUNNING", "HALTING", "HALTED", "COMPLETED", "ERROR", "EXCEPTION"]
"""HALTED: stopped by a user. ERROR: failed for a technical reason. EXCEPTION: failed with a business exception."""

ENDS = (COMPLETED, ERROR, EXCEPTION)
"""Final statuses. Only a rescue lets such a run continue."""

POLL_SECONDS_MIN = 0.0005
"""Minimum delay between two status checks. A short job takes about four times as long."""

POLL_SECONDS_MAX = 2.0
"""Maximum delay between two status checks. A thousand waiting clients cause some 500 reads per second."""

LIST_SECONDS_MIN = 0.01
"""Minimum delay before a list of events is read again, which costs the server more than a status."""

OUTAGE_SECONDS_MAX = 30.0
"""How long a server may be unreachable, e.g. during a restart, before waiting for a run fails."""

AWAIT_SECONDS_MIN = 0.1
"""Timeout of the first call that awaits an event; it doubles. Between two calls, the client checks the status."""

AWAIT_SECONDS_MAX = 5.0
"""Maximum timeout of one such call, and so the maximum delay until the end of the run is noticed."""


def poll_delay(waiting_since: float) -> float:
    """Returns the seconds until the next check: half of the time since this moment of the monotonic clock.

    Slow calls count as waiting, so a busy program or server gets fewer checks.
    """
    return min(max((time.monotonic() - waiting_since) / 2, POLL_SECONDS_MIN), POLL_SECONDS_MAX)


def deadline(timeout: float | None) -> float:
    """Returns the time of the monotonic clock after `timeout` seconds; infinity for None."""
    return float("inf") if timeout is None else time.monotonic() + timeout
