"""Decides which runs a rerun of many runs leaves out, so that no work is repeated by accident (07/E-1459).

The *relatives* of a run are its original, and all reruns that go back to that original.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Literal, NamedTuple

from littlehorse.model import ERROR, EXCEPTION, LHStatus

_FAILED = (ERROR, EXCEPTION)


class Relative(NamedTuple):
    """A relative of a run that a repair selects."""

    status: LHStatus
    is_earlier: bool
    is_selected: bool


def relatives_of(run: str, links: Callable[[str], tuple[str | None, list[str]]]) -> Iterator[str]:
    """Yields the other runs that go back to the same original, the original first.

    `links` returns the origin and the reruns of a run.
    """
    root, seen = run, {run}
    # Ids can be used again, so the links may form a cycle.
    while (origin := links(root)[0]) is not None and origin not in seen:
        root = origin
        seen.add(root)
    pending, seen = deque([root]), {root}
    while pending:
        if (relative := pending.popleft()) != run:
            yield relative
        reruns = [it for it in links(relative)[1] if it not in seen]
        seen.update(reruns)
        pending += reruns


def omission(status: LHStatus, relatives: Iterable[Relative], *, force: bool) -> Literal["", "copy", "done"]:
    """Returns why a run is not rerun; nothing if it is.

    It is a `copy` if an earlier relative is selected too. It is `done` if a later one has completed or is open, unless
    the run has not failed and the repair is forced.
    """
    relatives = list(relatives)
    if any(it.is_earlier and it.is_selected for it in relatives):
        return "copy"
    was_rerun = any(not it.is_earlier and it.status not in _FAILED for it in relatives)
    return "done" if was_rerun and (status in _FAILED or not force) else ""
