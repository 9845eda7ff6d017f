"""Describes and checks the options of tasks and workflows."""

from __future__ import annotations

import inspect
import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from typing import Any, Final, Literal, TypedDict, Unpack, get_args

from littlehorse._connection.admin.retry_extensions_pb2 import AttemptOptions, BackoffExtension
from littlehorse._definitions.calls import PLAIN_CALLS, CallRules
from littlehorse._definitions.retry_policy import extension_of
from littlehorse._text.class_names import class_name
from littlehorse._text.keys import Key, id_of_key
from littlehorse.durable.limit import Limit
from littlehorse.durable.schedule import Schedule
from littlehorse.model.common_wfspec_pb2 import ExponentialBackoffRetryPolicy
from littlehorse.worker.calling.heartbeat_timeout import checked_heartbeat_timeout
from littlehorse.worker.calling.retry_advice import has_final_class

Duration = float | timedelta
"""A number of seconds, or a timedelta."""

NoRetry = type[BaseException] | Iterable[type[BaseException]] | Callable[[Any], bool]
"""Classes of exceptions, or a predicate on an exception."""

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


def optional_seconds(duration: Duration | None, option: str) -> int | None:
    """Returns a duration in whole seconds, rounded up, or None for None. Raises as `seconds_of`."""
    return None if duration is None else whole_seconds(duration, option)


def check_attempts(retries: int, timeout_seconds: int | None) -> None:
    """Raises TypeError or ValueError for retries or a timeout that a TASK node cannot have."""
    if not isinstance(retries, int):
        raise TypeError(f"retries is {retries!r}: give a whole number")
    if not 0 <= retries <= OPTION_MAX:
        raise ValueError(f"retries is {retries}: give 0 or more, up to {OPTION_MAX:,}")
    if timeout_seconds is not None and not 0 < timeout_seconds <= OPTION_MAX:
        raise ValueError(f"The timeout is {timeout_seconds} s: give more than 0, up to {OPTION_MAX:,}")


class _Default(int):
    """A default value, which its identity tells apart from an equal number that a caller has given."""


_MAXIMUM = _Default(600)


@dataclass(frozen=True)
class Backoff:
    """The delay before a retry: `initial` at first, then `multiplier` times as long each time, up to `maximum`.

    Args:
        maximum: By default ten minutes, or `initial` if that is longer.
        jitter: Largest share of each delay, from 0 to 1, by which it is shortened at random. It keeps tasks that have
            failed together from being retried together.
        deadline: Time from the start of the task after which no retry is queued. A running attempt is not interrupted.
    """

    initial: Duration = 1
    multiplier: float = 2
    maximum: Duration = _MAXIMUM
    jitter: float = 0
    deadline: Duration | None = None

    def __post_init__(self) -> None:
        if self.maximum is _MAXIMUM:
            initial = self.initial.total_seconds() if isinstance(self.initial, timedelta) else self.initial
            vars(self)["maximum"] = max(int(_MAXIMUM), initial if isinstance(initial, int | float) else 0)
        # Workflows store the attributes of instances, and workers of earlier releases know only the first three fields.
        # So the later fields are removed if they have their defaults, which the class then supplies.
        if self.jitter == 0 and self.deadline is None:
            del vars(self)["jitter"], vars(self)["deadline"]

    def to_message(self) -> ExponentialBackoffRetryPolicy:
        """Returns the policy of the contract. Raises ValueError for numbers that are out of range."""
        initial_ms = math.ceil(seconds_of(self.initial, "initial delay") * 1000)
        maximum_ms = math.ceil(seconds_of(self.maximum, "maximum delay") * 1000)
        if not 0 < initial_ms <= min(maximum_ms, OPTION_MAX) or not 1 <= self.multiplier < math.inf:
            raise ValueError(f"{self} is invalid: give 0 < initial <= maximum, and a multiplier of at least 1")
        if not isinstance(self.jitter, int | float) or not 0 <= self.jitter <= 1:
            raise ValueError(f"The jitter is {self.jitter!r}: give a share of the delay, from 0 to 1")
        extension = BackoffExtension(jitter=float(self.jitter))
        if self.deadline is not None:
            if not 0.001 <= (seconds := seconds_of(self.deadline, "deadline")) <= OPTION_MAX:
                raise ValueError(f"The deadline is {seconds} s: give more than 0, up to {OPTION_MAX:,}")
            extension.deadline_ms = round(seconds * 1000)
        policy = ExponentialBackoffRetryPolicy(
            base_interval_ms=initial_ms, multiplier=self.multiplier, max_delay_ms=maximum_ms
        )
        policy.MergeFromString(extension.SerializeToString())
        return policy

    @classmethod
    def from_message(cls, policy: ExponentialBackoffRetryPolicy) -> Backoff:
        """Converts a policy of the contract."""
        added = extension_of(policy)
        deadline = added.deadline_ms / 1000 or None
        return cls(
            policy.base_interval_ms / 1000, policy.multiplier, policy.max_delay_ms / 1000, added.jitter, deadline
        )


DEFAULT_BACKOFF = Backoff()


@dataclass(frozen=True, slots=True)
class TaskOptions:
    """The options of `@task`. Raises TypeError or ValueError for an invalid one."""

    retries: int = 0
    backoff: Backoff = DEFAULT_BACKOFF
    timeout_seconds: int | None = None
    masked: frozenset[str] = frozenset()
    limits: tuple[Limit, ...] = ()
    retention_seconds: int | None = None
    schedules: tuple[Schedule, ...] = ()
    call_rules: CallRules = PLAIN_CALLS
    """Set only in the options of jobs. The decorator cannot know the rules, since annotations are resolved later."""
    failed_retention_seconds: int | None = None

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
    packages: frozenset[str] = frozenset()
    inherits_retention: bool = False
    schedules: tuple[Schedule, ...] = ()
    failed_retention_seconds: int | None = None


class CallArguments(TypedDict, total=False):
    """The options of `task` that a single call can set, too."""

    retries: int
    backoff: Backoff
    no_retry: NoRetry
    timeout: Duration | None
    heartbeat_timeout: Duration | None


OPTIONS_OF_WORKER: Final = ("heartbeat_timeout", "no_retry")
"""The options that only our workers apply. A TASK node has them in its AttemptOptions."""


def require_known(options: Iterable[str], known: Collection[str], owner: str) -> None:
    """Raises TypeError for an option that a decorator or a function does not have."""
    if unknown := sorted(set(options).difference(known)):
        raise TypeError(f"{owner} has no option {', '.join(unknown)}; it has {', '.join(known)}")


def task_overrides(**options: Unpack[CallArguments]) -> dict[str, Any]:
    """Returns the options of a task's `with_options`. Raises TypeError or ValueError.

    Apart from OPTIONS_OF_WORKER, they are fields of a TASK node.
    """
    require_known(options, CallArguments.__annotations__, "a call of a task")
    retries, backoff, no_retry = options.get("retries"), options.get("backoff"), options.get("no_retry")
    seconds = optional_seconds(options.get("timeout"), "timeout")
    # The object is created only to validate the options.
    TaskOptions(0 if retries is None else retries, DEFAULT_BACKOFF if backoff is None else backoff, seconds)
    policy: Any = backoff and backoff.to_message()
    # Without a jitter or a deadline, the policy stays the plain dict that existing bundles and rows have.
    if backoff and not extension_of(policy).ByteSize():
        policy = {field.name: value for field, value in policy.ListFields()}
    fields = {
        "retries": retries,
        "timeout_seconds": seconds,
        "exponential_backoff": policy,
        "heartbeat_timeout": heartbeat_seconds(options.get("heartbeat_timeout")),
        "no_retry": None if no_retry is None else _final_class_names(no_retry),
    }
    return {name: value for name, value in fields.items() if value is not None}


def attempt_options(overrides: Mapping[str, Any]) -> bytes:
    """Returns the serialized AttemptOptions for some `task_overrides`; nothing if these have no OPTIONS_OF_WORKER."""
    if overrides.keys().isdisjoint(OPTIONS_OF_WORKER):
        return b""
    seconds, names = overrides.get("heartbeat_timeout"), overrides.get("no_retry")
    return AttemptOptions(
        heartbeat_timeout_ms=None if seconds is None else round(seconds * 1000),
        no_retry=None if names is None else AttemptOptions.Classes(names=names),
    ).SerializeToString()


def require_own_worker(task: str, options: Iterable[str]) -> None:
    """Raises ValueError if the options for an external task have one that only its worker could apply."""
    if given := [name for name in options if name in OPTIONS_OF_WORKER]:
        raise ValueError(f"{task} is an external task: only its own worker can have {' and '.join(given)}")


def heartbeat_seconds(duration: Duration | None) -> float | None:
    """Returns a heartbeat timeout in seconds, or None for None. Raises TypeError or ValueError."""
    return None if duration is None else checked_heartbeat_timeout(seconds_of(duration, "heartbeat timeout"))


def _final_classes(no_retry: Any) -> tuple[type[BaseException], ...] | None:
    """Returns the classes of the option `no_retry`; None if it is a predicate. Raises TypeError."""
    if callable(no_retry) and not isinstance(no_retry, type) and not inspect.iscoroutinefunction(no_retry):
        return None
    classes = tuple(no_retry) if isinstance(no_retry, Iterable) else get_args(no_retry) or (no_retry,)
    if not all(isinstance(each, type) and issubclass(each, BaseException) for each in classes):
        raise TypeError(f"no_retry is {no_retry!r}: give classes of exceptions, or a function without `async` of one")
    return classes


def _final_class_names(no_retry: NoRetry) -> tuple[str, ...]:
    if (classes := _final_classes(no_retry)) is None:
        raise TypeError("a call's no_retry takes classes of exceptions: give a function to @task(no_retry=...)")
    return tuple(map(class_name, classes))


def final_error_test(no_retry: NoRetry) -> Callable[[BaseException], bool]:
    """Returns a predicate that tells whether the option `no_retry` forbids the retry of an exception.

    An exception group is not retried if that holds for all its members. Raises TypeError unless the option has
    exception classes or a function without `async`.
    """
    predicate: Any = no_retry
    if (classes := _final_classes(no_retry)) is None:
        return lambda error: all(map(predicate, _members_of(error)))
    return partial(has_final_class, lambda error: isinstance(error, classes))


def _members_of(error: BaseException) -> Iterator[BaseException]:
    """Yields the exceptions in a group at any depth, and any other exception itself."""
    if isinstance(error, BaseExceptionGroup):
        for member in error.exceptions:
            yield from _members_of(member)
    else:
        yield error


def workflow_overrides(*, key: Key | None = None, join: bool = False, **others: object) -> dict[str, Any]:
    """Returns the options of a workflow's `with_options`. Raises TypeError or ValueError."""
    require_known(others, ("key", "join"), "a call of a workflow")
    if join and key is None:
        raise ValueError("join needs a key: without one, each call is a new run")
    return {} if key is None else {"key": id_of_key(key)} | ({"join": True} if join else {})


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
        found[-1].to_message()  # validates the limit
    return tuple(found)
