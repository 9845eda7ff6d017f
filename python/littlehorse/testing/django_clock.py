"""Makes Django's `timezone.now()` follow the clock of a test server, if the program uses Django (09/E-2504)."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from datetime import datetime, tzinfo
from typing import Any

_clocks: list[Callable[[], datetime]] = []
"""The clocks of all test workers and worlds that are running. The last clock in the list applies."""


class _SameInstances(type(datetime)):  # type: ignore[misc]  # freezegun's datetime has a metaclass
    """Lets `isinstance(value, _ServerDatetime)` accept every datetime, as Django's own checks expect."""

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, datetime)


class _ServerDatetime(datetime, metaclass=_SameInstances):
    @classmethod
    def now(cls, tz: tzinfo | None = None) -> Any:
        clock = next(reversed(_clocks), None)
        if clock is None:
            return datetime.now(tz)
        moment = clock().astimezone(tz)
        return moment if tz is not None else moment.replace(tzinfo=None)


@contextlib.contextmanager
def following(clock: Callable[[], datetime]) -> Iterator[None]:
    """Makes `timezone.now()` return the time of `clock` during a block.

    It replaces the class `datetime` in Django's module instead of the function `now`, so that modules which have
    already imported that function follow the clock too.
    """
    timezone = getattr(sys.modules.get("django.utils.timezone"), "__dict__", {})
    if timezone.get("datetime") is datetime:
        timezone["datetime"] = _ServerDatetime
    _clocks.append(clock)
    try:
        yield
    finally:
        _clocks.remove(clock)
        if not _clocks and timezone.get("datetime") is _ServerDatetime:
            timezone["datetime"] = datetime
