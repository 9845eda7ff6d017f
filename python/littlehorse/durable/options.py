"""Describes and checks the options of tasks and workflows."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any, Literal

from littlehorse.durable.limit import Limit
from littlehorse.model.common_wfspec_pb2 import ExponentialBackoffRetryPolicy
from littlehorse.text.keys import Key, id_of_key

Duration = float | timedelta
"""A number of seconds, or a timedelta."""

RESULT = "return"
"""Stands for the result among the names of the option `masked`, as it does in `__annotations__`."""
OPTION_MAX = 2**30
"""Largest number of retries, and of seconds of a timeout: the largest power of two that a TASK node can hold."""


def seconds_of(duration: Duration, option: str) -> float:
    """Returns a duration in seconds. Raises TypeError, and ValueError if it is negative or infinite."""
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    try:
        is_valid = 0 <= seconds < math.inf
    except TypeError:
        raise TypeError(f"The {option} is {duration!r}: give a number of seconds or a timedelta") from None
    if not is_valid:
        raise ValueError(f"The {option} is {duration}: give a finite number of seconds that is not negative")
    return seconds


def whole_seconds(duration: Duration, option: str) -> int:
    """Returns a duration in whole seconds, rounded up. Raises as `seconds_of`."""
    return math.ceil(seconds_of(duration, option))


def check_attempts(retries: int, timeout_seconds: int | None) -> None:
    """Raises TypeError or ValueError for retries or a timeout that a TASK node cannot have."""
    if not isinstance(retries, int):
        raise TypeError(f"retries is {retries!r}: give a whole number")
    if not 0 <= retries <= OPTION_MAX:
        raise ValueError(f"retries is {retries}: give 0 or more, up to {OPTION_MAX:,}")
    if timeout_seconds is not None and not 0 < timeout_seconds <= OPTION_MAX:
        raise ValueError(f"The timeout is {timeout_seconds} s: give more than 0, up to {OPTION_MAX:,}")


@dataclass(frozen=True, slots=True)
class Backoff:
    """The delay before a retry: `initial` at first, then `multiplier` times as long each time, up to `maximum`."""

    initial: Duration = 1
    multiplier: float = 2
    maximum: Duration = 600

    def to_message(self) -> ExponentialBackoffRetryPolicy:
        """Returns the policy of the contract. Raises ValueError for numbers that are out of range."""
        initial_ms = math.ceil(seconds_of(self.initial, "initial delay") * 1000)
        maximum_ms = math.ceil(seconds_of(self.maximum, "maximum delay") * 1000)
        if not 0 < initial_ms <= min(maximum_ms, OPTION_MAX) or not 1 <= self.multiplier < math.inf:
            raise ValueError(f"{self} is invalid: give 0 < initial <= maximum, and a multiplier of at least 1")
        return ExponentialBackoffRetryPolicy(
            base_interval_ms=initial_ms, multiplier=self.multiplier, max_delay_ms=maximum_ms
        )

    @classmethod
    def from_message(cls, policy: ExponentialBackoffRetryPolicy) -> Backoff:
        """Converts a policy of the contract."""
        return cls(policy.base_interval_ms / 1000, policy.multiplier, policy.max_delay_ms / 1000)


DEFAULT_BACKOFF = Backoff()


@dataclass(frozen=True, slots=True)
class TaskOptions:
    """The options of `@task`. Raises TypeError or ValueError for an invalid one."""

    retries: int = 0
    backoff: Backoff = DEFAULT_BACKOFF
    timeout_seconds: int | None = None
    masked: frozenset[str] = frozenset()
    limits: tuple[Limit, ...] = ()

    def __post_init__(self) -> None:
        check_attempts(self.retries, self.timeout_seconds)
        if not isinstance(self.backoff, Backoff):
            raise TypeError(f"backoff is {self.backoff!r}: write, for example, Backoff(initial=5)")
        self.backoff.to_message()


@dataclass(frozen=True, slots=True)
class WorkflowOptions:
    """The options of `@workflow`."""

    masked: frozenset[str] = frozenset()
    searchable: frozenset[str] = frozenset()
    retention_seconds: int | None = None
    limits: tuple[Limit, ...] = ()
    release: int | None = None


def task_overrides(
    *, retries: int | None = None, backoff: Backoff | None = None, timeout: Duration | None = None
) -> dict[str, Any]:
    """Returns the options of a task's `with_options` as fields of a TASK node. Raises TypeError or ValueError."""
    seconds = None if timeout is None else whole_seconds(timeout, "timeout")
    TaskOptions(0 if retries is None else retries, DEFAULT_BACKOFF if backoff is None else backoff, seconds)
    policy = backoff and {field.name: value for field, value in backoff.to_message().ListFields()}
    fields = {"retries": retries, "timeout_seconds": seconds, "exponential_backoff": policy}
    return {name: value for name, value in fields.items() if value is not None}


def workflow_overrides(*, key: Key | None = None) -> dict[str, Any]:
    """Returns the options of a workflow's `with_options`. Raises TypeError or ValueError."""
    return {} if key is None else {"key": id_of_key(key)}


def name_set(names: str | Iterable[str]) -> frozenset[str]:
    """Returns the names of an option that takes one or several."""
    return frozenset([names] if isinstance(names, str) else names)


def own_limits(limits: Limit | Iterable[Limit], kind: Literal["task", "workflow"], name: str) -> tuple[Limit, ...]:
    """Returns the limits of a decorator with its task or workflow. Raises ValueError for an invalid one."""
    found = []
    for limit in [limits] if isinstance(limits, Limit) else limits:
        if limit.task is not None or limit.workflow is not None:
            raise ValueError(f"The limit {limit.name} applies to {name}: remove its task= or workflow=")
        found.append(replace(limit, task=name) if kind == "task" else replace(limit, workflow=name))
        found[-1].to_message()
    return tuple(found)
