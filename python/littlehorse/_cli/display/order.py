"""Orders the items of lists."""

from collections.abc import Callable, Iterable


def newest_first[T](items: Iterable[T], time: Callable[[T], int]) -> list[T]:
    """Sorts by time, descending. Of items with the same time, the last one is the newest."""
    return sorted(items, key=time)[::-1]
