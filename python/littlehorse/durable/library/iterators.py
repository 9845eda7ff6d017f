"""Replaces the iterators of `itertools`, whose state Python does not reveal."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Any

from littlehorse.durable.machine.runtime import Awaiting


def count(start: Any = 0, step: Any = 1) -> Iterator[Any]:
    while True:
        yield start
        start += step


def cycle(iterable: Any, /) -> Iterator[Any]:
    seen = []
    for item in iterable:
        yield item
        seen.append(item)
    while seen:
        yield from seen


def chain(*iterables: Any) -> Iterator[Any]:
    return chain_from_iterable(iterables)


def chain_from_iterable(iterables: Any, /) -> Iterator[Any]:
    for iterable in iterables:
        for item in iterable:  # noqa: UP028  # `yield from` would close the iterable
            yield item


def anext(iterator: Any, /, *default: Any) -> Any:
    return Awaiting(iterator.__anext__(), StopAsyncIteration, *default) if default else iterator.__anext__()


def product(*iterables: Any, repeat: int = 1) -> Iterator[Any]:
    return iter(list(itertools.product(*iterables, repeat=repeat)))
