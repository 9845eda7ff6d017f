"""Replaces the wrappers of backoff's `on_exception` and `on_predicate`."""

from __future__ import annotations

import asyncio
import functools
import itertools
import time
from collections.abc import Generator
from typing import Any, Literal

from littlehorse.durable.library.decorators.calls import Function, call
from littlehorse.durable.policies import BackoffPolicy, LibraryFunction


def decorate(policy: BackoffPolicy, function: Function) -> Function:
    @functools.wraps(function)
    async def wrapper(*args: object, **kwargs: object) -> object:
        tries = _Tries(policy, {"target": function, "args": args, "kwargs": kwargs})
        while True:
            tries.begin()
            try:
                result = await function(*args, **kwargs)
            except policy.get("exception", ()) as error:
                result = None
                is_fatal = policy["giveup"] is not None and await call(policy["giveup"], error)
                seconds = await tries.fail("exception", error, is_fatal)
                if seconds is None and (policy["raise_on_giveup"] or tries.has_no_more_waits):
                    raise
            else:
                seconds = await tries.judge(result)
            if seconds is None:
                return result
            await asyncio.sleep(seconds)

    return wrapper


def _current(option: object) -> Any:
    """Returns the value of an option that may be a function without parameters."""
    if not callable(option):
        return option
    try:
        return option()
    except TypeError:  # it has parameters, so it is the value itself
        return option


def _library_waits(function: LibraryFunction, /, **options: object) -> Generator[Any, object, None]:
    """Yields the waits of one of backoff's generators. A run cannot store it, so each wait replays a new generator."""
    outcome = yield None
    for count in itertools.count(1):
        try:
            seconds = _last_wait(function(**options), 1 if function.name == "runtime" else count, outcome)
        except StopIteration:
            return
        outcome = yield seconds


def _last_wait(waits: Generator[float, object, None], count: int, outcome: object) -> float:
    for _ in range(count):
        next(waits)
    return waits.send(outcome)


class _Tries:
    """The progress of one call. `fail` and `judge` return the seconds until the next try, or None after the last."""

    def __init__(self, policy: BackoffPolicy, details: dict[str, object]) -> None:
        self.has_no_more_waits = False
        self._policy = policy
        self._details = details
        self._count = 0
        self._count_max = _current(policy["max_tries"])
        self._elapsed = 0.0
        self._elapsed_max = _current(policy["max_time"])
        self._start = time.monotonic()
        generate = policy["wait_gen"]
        if isinstance(generate, LibraryFunction):
            generate = functools.partial(_library_waits, generate)
        self._waits = generate(**{name: _current(option) for name, option in policy["wait_gen_kwargs"].items()})
        next(self._waits)

    def begin(self) -> None:
        self._count += 1
        self._elapsed = time.monotonic() - self._start

    async def judge(self, result: object) -> float | None:
        if "exception" in self._policy:
            await self._notify("on_success", {})
            return None
        predicate = self._policy["predicate"]
        if predicate(result) if predicate else not result:
            return await self.fail("value", result, False)
        await self._notify("on_success", {"value": result})
        return None

    async def fail(self, key: str, outcome: object, is_fatal: bool) -> float | None:
        remaining: float = float("inf") if self._elapsed_max is None else self._elapsed_max - self._elapsed
        if is_fatal or self._count == self._count_max or remaining <= 0:
            await self._notify("on_giveup", {key: outcome})
            return None
        try:
            seconds: float = self._waits.send(outcome)
        except StopIteration:
            self.has_no_more_waits = True
            await self._notify("on_giveup", {key: outcome})
            return None
        if self._policy["jitter"] is not None:
            seconds = self._policy["jitter"](seconds)
        seconds = min(seconds, remaining)
        await self._notify("on_backoff", {key: outcome, "wait": seconds})
        return seconds

    async def _notify(
        self, event: Literal["on_success", "on_backoff", "on_giveup"], further: dict[str, object]
    ) -> None:
        details = {**self._details, "tries": self._count, "elapsed": self._elapsed, **further}
        for handler in self._policy[event]:
            await call(handler, details)
