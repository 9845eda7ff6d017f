"""Says how long to pause between two reads that wait for a change."""

import time

POLL_SECONDS_MIN = 0.0005
"""Minimum delay between two status checks. A short job takes about four times as long."""

POLL_SECONDS_MAX = 2.0
"""Maximum delay between two status checks. A thousand waiting clients cause some 500 reads per second."""


def poll_delay(waiting_since: float) -> float:
    """Returns the seconds until the next check: half of the time since this moment of the monotonic clock.

    Slow calls count as waiting, so a busy program or server gets fewer checks.
    """
    return min(max((time.monotonic() - waiting_since) / 2, POLL_SECONDS_MIN), POLL_SECONDS_MAX)
