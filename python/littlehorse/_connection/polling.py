"""Says how long to pause between two reads that wait for a change."""

POLL_SECONDS_MIN = 0.0005
"""Minimum delay between two status checks. A short job takes about four times as long."""

POLL_SECONDS_MAX = 2.0
"""Maximum delay between two status checks. A thousand waiting clients cause about 500 reads per second."""


def delay_after(waited_seconds: float) -> float:
    """Returns the seconds until the next check: half of the time that the caller has waited so far."""
    return min(max(waited_seconds / 2, POLL_SECONDS_MIN), POLL_SECONDS_MAX)
