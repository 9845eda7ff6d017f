"""Replaces the iterators of `itertools`, whose state Python does not reveal."""

from __future__ import annotations

import operator
from collections import deque
from collections.abc import Iterator
from typing import Any

from littlehorse.durable.machine.runtime import END, Awaiting, Selections


def anext(iterator: Any, /, *default: Any) -> Any:
    return Awaiting(iterator.__anext__(), StopAsyncIteration, *default) if default else iterator.__anext__()


def count(start: Any = 0, step: Any = 1) -> Iterator[Any]:
    while True:
        yield start
        start = start + step


def cycle(iterable: Any, /) -> Iterator[Any]:
    seen = []
    for item in iterable:
        yield item
        seen.append(item)
    while seen:
        yield from seen


def repeat(object: Any, times: int | None = None) -> Iterator[Any]:
    return (object for _ in (count() if times is None else range(times)))


def chain(*iterables: Any) -> Iterator[Any]:
    return chain_from_iterable(iterables)


def chain_from_iterable(iterables: Any, /) -> Iterator[Any]:
    return (item for iterable in iterables for item in iterable)


def accumulate(iterable: Any, func: Any = None, *, initial: Any = None) -> Iterator[Any]:
    total = END
    for item in iterable if initial is None else chain([initial], iterable):
        total = item if total is END else (func or operator.add)(total, item)
        yield total


def compress(data: Any, selectors: Any) -> Iterator[Any]:
    return (item for item, is_selected in zip(data, selectors, strict=False) if is_selected)


def filterfalse(function: Any, iterable: Any, /) -> Iterator[Any]:
    return (item for item in iterable if not (function or bool)(item))


def starmap(function: Any, iterable: Any, /) -> Iterator[Any]:
    return (function(*arguments) for arguments in iterable)


def takewhile(predicate: Any, iterable: Any, /) -> Iterator[Any]:
    for item in iterable:
        if not predicate(item):
            return
        yield item


def dropwhile(predicate: Any, iterable: Any, /) -> Iterator[Any]:
    has_begun = False
    for item in iterable:
        if has_begun := has_begun or not predicate(item):
            yield item


def pairwise(iterable: Any, /) -> Iterator[Any]:
    before = END
    for item in iterable:
        if before is not END:
            yield before, item
        before = item


class islice:
    def __init__(self, iterable: Any, /, *bounds: Any) -> None:
        given = slice(*bounds)
        if given.step == 0 or any(it is not None and operator.index(it) < 0 for it in bounds):
            raise ValueError("Arguments for islice() must be None or integers that are not negative")
        self._inner, self._taken = iter(iterable), 0
        self._next, self._stop, self._step = given.start or 0, given.stop, given.step or 1

    def __iter__(self) -> Any:
        return self

    def __next__(self) -> Any:
        while self._taken < self._next:
            next(self._inner)
            self._taken += 1
        if self._stop is not None and self._taken >= self._stop:
            raise StopIteration
        item = next(self._inner)
        self._taken, self._next = self._taken + 1, self._next + self._step
        self._next = self._next if self._stop is None else min(self._next, self._stop)
        return item


def batched(iterable: Any, n: int, *, strict: bool = False) -> Iterator[Any]:
    if n < 1:
        raise ValueError("n must be at least one")
    batch = []
    for item in iterable:
        batch.append(item)
        if len(batch) == n:
            yield tuple(batch)
            batch = []
    if batch and strict:
        raise ValueError("batched(): incomplete batch")
    if batch:
        yield tuple(batch)


def zip_longest(*iterables: Any, fillvalue: Any = None) -> Iterator[Any]:
    sources = [iter(each) for each in iterables]
    while True:
        row = [next(each, END) for each in sources]
        if all(item is END for item in row):
            return
        yield tuple(fillvalue if item is END else item for item in row)


class groupby:
    """Replaces `itertools.groupby`. `_item` is the item that was read ahead, and `_groups` counts the groups."""

    def __init__(self, iterable: Any, key: Any = None) -> None:
        self._inner, self._function, self._groups = iter(iterable), key, 0
        self._item = self._key = self._current = END

    def __iter__(self) -> Any:
        return self

    def _fetch(self) -> bool:
        if self._item is END and (item := next(self._inner, END)) is not END:
            self._item, self._key = item, item if self._function is None else self._function(item)
        return self._item is not END

    def _is_member(self) -> bool:
        return self._fetch() and (self._current is self._key or self._current == self._key)

    def __next__(self) -> Any:
        self._groups += 1
        while self._is_member():
            self._item = END
        if self._item is END:
            raise StopIteration
        self._current = self._key
        return self._key, self._members(self._groups)

    def _members(self, group: int) -> Iterator[Any]:
        while group == self._groups and self._is_member():
            item, self._item = self._item, END
            yield item


def tee(iterable: Any, n: int = 2, /) -> tuple[Iterator[Any], ...]:
    source = iter(iterable)
    queues: list[deque[Any]] = [deque() for _ in range(n)]

    def items(own: deque[Any]) -> Iterator[Any]:
        while own or (item := next(source, END)) is not END:
            for queue in () if own else queues:
                queue.append(item)
            yield own.popleft()

    return tuple(map(items, queues))


def product(*iterables: Any, repeat: int = 1) -> Any:
    return Selections("product", tuple(map(tuple, iterables)) * repeat)


def permutations(iterable: Any, r: int | None = None) -> Any:
    return Selections("permutations", (tuple(iterable), r))


def combinations(iterable: Any, r: int) -> Any:
    return Selections("combinations", (tuple(iterable), r))


def combinations_with_replacement(iterable: Any, r: int) -> Any:
    return Selections("combinations_with_replacement", (tuple(iterable), r))
