"""Gives frozen code the server's time, which tests can move, and random numbers that belong to its run."""

from __future__ import annotations

import random
import threading
import time as system
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, date, datetime, tzinfo

from littlehorse.durable.machine.recorded_values import TIME, drawn
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.tracking import touch


class _Pace(threading.local):
    rate = 1
    """The seconds that pass for a workflow in each second of an activation."""


_pace = _Pace()


@contextmanager
def stopped() -> Iterator[None]:
    """Lets no time pass during the activations of this thread, so that tests get exact times."""
    before = _pace.rate
    _pace.rate = 0
    try:
        yield
    finally:
        _pace.rate = before


def unrecorded_time() -> float:
    """Returns the seconds since the epoch. Outside an activation, such as in a class statement, the system's."""
    return scope.now + _pace.rate * (system.monotonic() - scope.began) if scope.now else system.time()


def time() -> float:
    """Returns the seconds since the epoch to the workflow's own code, and records the value for a replay."""
    return drawn(TIME, unrecorded_time())


def time_ns() -> int:
    """Returns the nanoseconds since the epoch."""
    return int(time() * 1e9)


def now(tz: tzinfo | None = None) -> datetime:
    """Replaces `datetime.now` and `datetime.today`."""
    return datetime.fromtimestamp(time(), tz)


def utcnow() -> datetime:
    """Replaces `datetime.utcnow`."""
    return now(UTC).replace(tzinfo=None)


def today() -> date:
    """Replaces `date.today`."""
    return now().date()


def generator() -> random.Random:
    """Returns the generator behind the functions of `random`, for code that seeds it."""
    loop = scope.loop
    if loop.random is None:
        touch(loop).random = random.Random(drawn("seed", random.getrandbits(64)))
    assert loop.random is not None
    return touch(loop.random)
