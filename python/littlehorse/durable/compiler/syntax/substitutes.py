"""Says which objects frozen code gets in place of those that its source names."""

from __future__ import annotations

import asyncio
import contextlib
import datetime as dt
import decimal
import inspect
import itertools
import time
from collections.abc import Collection
from typing import Any

from littlehorse.durable import primitives as direct
from littlehorse.durable.analysis.sources import LIBRARY
from littlehorse.durable.library import (
    _broadcasts,
    _timed_waits,
    contexts,
    iterators,
    locks,
    predicates,
    primitives,
    shielding,
    signed_forms,
    tasks,
    timeouts,
)
from littlehorse.durable.machine import runtime


def _by_name(original: Any, *modules: Any) -> list[tuple[Any, Any]]:
    """Pairs each public function and class of `modules` with the object of the same name in the module `original`."""
    members = ((name, value) for module in modules for name, value in vars(module).items())
    own = ((name, value) for name, value in members if getattr(value, "__module__", "").startswith(LIBRARY))
    return [(getattr(original, name), value) for name, value in own if name[0] != "_" and hasattr(original, name)]


_PAIRS = [
    *_by_name(asyncio, tasks, timeouts, locks, predicates),
    *_by_name(inspect, predicates),
    *_by_name(contextlib, contexts),
    *_by_name(itertools, iterators),
    *_by_name(direct, primitives, shielding, signed_forms),
    (asyncio.Future, runtime.Future),
    (asyncio.Task, runtime.Task),
    (asyncio.get_running_loop, tasks.get_loop),
    (asyncio.get_event_loop, tasks.get_loop),
    (itertools.chain.from_iterable, iterators.chain_from_iterable),
    (anext, iterators.anext),
    (decimal.localcontext, contexts.localcontext),
    (dt.datetime.now, runtime.now),
    (dt.datetime.today, runtime.now),
    (dt.datetime.utcnow, runtime.utcnow),
    (dt.date.today, runtime.today),
    *((clock, runtime.time) for clock in (time.time, time.monotonic, time.perf_counter)),
    *((clock, runtime.time_ns) for clock in (time.time_ns, time.monotonic_ns, time.perf_counter_ns)),
]
_SUBSTITUTES = dict(_PAIRS)


def substitute(value: Any) -> Any:
    """Returns the replacement that frozen code gets for a class or a function; the value itself if there is none."""
    is_code = inspect.isclass(value) or inspect.isfunction(value) or inspect.isbuiltin(value)
    is_hashable = is_code and isinstance(getattr(value, "__self__", None), (type, type(time), type(None)))
    return _SUBSTITUTES.get(value, value) if is_hashable else value


_TIMED = [(getattr(direct, name), getattr(_timed_waits, name)) for name in ("receive", "ask", "ask_signed")]


def substitute_with_keywords(value: Any, keywords: Collection[str | None]) -> Any:
    """Returns the replacement for a call of a function with these keywords; None if it needs no other one."""
    if value is direct.receive and "broadcast" in keywords:
        return _broadcasts.receive
    return next((timed for original, timed in _TIMED if original is value and "timeout" in keywords), None)
