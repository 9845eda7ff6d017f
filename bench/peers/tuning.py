"""Finds the setting with which another system is fastest on this machine, because its users would choose that one."""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from typing import TypeVar

from bench.cases.throughput import progress
from bench.setting import Effort

RESTATE_PARTITIONS = (1, 2, 4, 24)
"""The default of 24 is too many for a few cores."""

DBOS_CONNECTIONS = (2, 4, 20, 64)
"""Sizes of the pool of its system database. The default is 20."""

TRIALS = 2
"""Each value counts with its best trial, because noise only slows a system down."""

System = TypeVar("System")


def best_value(
    name: str,
    values: Iterable[int],
    start: Callable[[int], AbstractContextManager[System]],
    rate_of: Callable[[System], float],
    effort: Effort,
) -> int:
    """Starts a system alone with each value of the setting `name`, and returns the value with the highest rate."""
    rates = dict.fromkeys(values, 0.0)
    for _ in range(min(TRIALS, effort.rounds)):
        for value in rates:
            with start(value) as system:
                rate = rate_of(system)
            progress(f"trial  {value:>2} {name} {rate:>10,.1f} per second")
            rates[value] = max(rates[value], rate)
    return max(rates, key=rates.__getitem__)
