"""Checks the ledger of the soak, to which each call of a task adds its order, its step and its idempotency key."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

LEDGER = "SOAK_LEDGER"
"""The environment variable with the path of the ledger."""

WITH_RETRIES = "SOAK_WITH_RETRIES"
"""The environment variable that gives all tasks retries."""

RECORDS_ENDS = "SOAK_RECORDS_ENDS"
"""The one that does the same, but keeps the default timeout, and has only the calls recorded that finish."""

CALL_SECONDS = "SOAK_CALL_SECONDS"
"""The one with the longest time that a usual call takes."""

SLOW_CALL = "slow-call"
"""A file beside the ledger. The next call removes it, and takes most of a server's default drain time."""

PARCELS = 3
STEPS = ["reserve", "charge", *(f"parcel-{number}" for number in range(PARCELS)), "tip", "book"]


def violations(lines: Iterable[str], orders: Iterable[str], *, ignores_repeated_keys: bool) -> Iterator[str]:
    """Yields a sentence for each step that has not had its effect exactly once."""
    entries = set(lines) if ignores_repeated_keys else lines
    effects = Counter(entry.rpartition(" ")[0] for entry in entries)
    for order in orders:
        for step in STEPS:
            if (count := effects.pop(f"{order} {step}", 0)) != 1:
                yield f"{order} {step} has had its effect {count} times"
    for effect in effects:
        yield f"{effect} belongs to no order"
