"""Replaces the loop of tenacity and stamina. The library's own strategies decide, by the server's clock."""

from __future__ import annotations

import asyncio
import functools
import time
from types import TracebackType
from typing import Any

import tenacity

from littlehorse.durable.library.decorators.calls import Function, call
from littlehorse.durable.policies import Policy, policy_of_loop, tenacity_options


def decorate(policy: Policy, function: Function) -> Function:
    @functools.wraps(function)
    async def wrapper(*args: object, **kwargs: object) -> object:
        return await AsyncRetrying(policy)(function, *args, **kwargs)

    def retry_with(**options: object) -> Function:
        return decorate(dict(policy) | tenacity_options(options), function)

    vars(wrapper)["retry_with"] = retry_with
    return wrapper


def resumable_loop(loop: object) -> AsyncRetrying:
    return AsyncRetrying(policy_of_loop(loop))


class Attempt:
    """The context manager that records the outcome of a block."""

    def __init__(self, retry_state: Any) -> None:
        self.retry_state = retry_state

    @property
    def num(self) -> int:
        """The number of the attempt, under stamina's name."""
        return int(self.retry_state.attempt_number)

    def __enter__(self) -> None:
        return None

    def __exit__(self, cls: type | None, error: BaseException | None, traceback: TracebackType | None) -> bool:
        self.retry_state.outcome = tenacity.Future.construct(self.num, error, error is not None)
        return True

    async def __aenter__(self) -> None:
        return None

    async def __aexit__(self, cls: type | None, error: BaseException | None, traceback: TracebackType | None) -> bool:
        return self.__exit__(cls, error, traceback)


class AsyncRetrying:
    """Replaces tenacity's loop. Options are attributes, because callbacks use them through `retry_object`."""

    stop: Function
    wait: Function | None
    retry: Function
    retry_error_cls: Function
    sleep: Function | None = None
    before: Function | None = None
    after: Function | None = None
    before_sleep: Function | None = None
    retry_error_callback: Function | None = None
    reraise = False
    enabled = True
    name: str | None = None

    _HELD_METHODS = ("_check",)
    """Tenacity's conditions hold these bound methods, and a run stores a method only if frozen code names it."""

    def __init__(self, policy: Policy) -> None:
        vars(self).update(policy)
        self.statistics: dict[str, float] = {}
        self._state: Any = None
        """The `RetryCallState` of the current `async for`."""

    def __str__(self) -> str:
        return self.name or "<unknown>"

    def copy(self, **options: object) -> AsyncRetrying:
        return AsyncRetrying(vars(self) | tenacity_options(options))

    def wraps(self, function: Function) -> Function:
        return decorate(dict(vars(self)), function)

    async def __call__(self, function: Function, /, *args: object, **kwargs: object) -> object:
        state = self._begin(function, args, kwargs)
        while True:
            await self._notify(self.before, state)
            try:
                state.set_result(await call(function, *args, **kwargs))
            except BaseException as error:
                state.set_exception((type(error), error, error.__traceback__))
            has_ended, result = await self._end_attempt(state)
            if has_ended:
                return result

    def __aiter__(self) -> AsyncRetrying:
        self._state = self._begin(None, (), {})
        return self

    async def __anext__(self) -> Attempt:
        if self._state.outcome is not None:
            has_ended, _ = await self._end_attempt(self._state)
            if has_ended:
                raise StopAsyncIteration
        await self._notify(self.before, self._state)
        return Attempt(self._state)

    def _begin(self: Any, function: Function | None, args: object, kwargs: object) -> tenacity.RetryCallState:
        state = tenacity.RetryCallState(self, function, args, kwargs)
        state.start_time = time.monotonic()
        self.statistics.update(start_time=state.start_time, attempt_number=1, idle_for=0, delay_since_first_attempt=0)
        return state

    async def _notify(self, callback: Function | None, state: tenacity.RetryCallState) -> None:
        if callback is not None and self.enabled:
            await call(callback, state)

    async def _end_attempt(self, state: Any) -> tuple[bool, object]:
        """Returns whether this attempt was the last, and the result. If not, it first waits until the next is due."""
        state.outcome_timestamp = time.monotonic()
        is_requested = isinstance(state.outcome.exception(), tenacity.TryAgain)
        if not (self.enabled and (is_requested or await call(self.retry, state))):
            return True, state.outcome.result()
        await self._notify(self.after, state)
        state.upcoming_sleep = await call(self.wait, state) if self.wait else 0.0
        self.statistics["delay_since_first_attempt"] = state.seconds_since_start
        if await call(self.stop, state):
            return True, await self._give_up(state)
        state.next_action = tenacity.RetryAction(state.upcoming_sleep)
        state.idle_for += state.upcoming_sleep
        self.statistics.update(attempt_number=state.attempt_number + 1, idle_for=state.idle_for)
        await self._notify(self.before_sleep, state)
        state.prepare_for_next_attempt()
        await call(self.sleep or asyncio.sleep, float(state.upcoming_sleep))
        return False, None

    async def _give_up(self, state: Any) -> object:
        if self.retry_error_callback is not None:
            return await call(self.retry_error_callback, state)
        error = self.retry_error_cls(state.outcome)
        if self.reraise:
            error.reraise()
        raise error from state.outcome.exception()
