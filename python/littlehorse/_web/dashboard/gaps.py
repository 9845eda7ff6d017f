"""Records what a view has left out because of a limit or of rights, so that no page presents it as complete.

The data of such a view has these sentences in `gaps`, and the frame of the page shows them.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from littlehorse._connection.reads import PERMISSION_DENIED, ignoring
from littlehorse._connection.rpc import Limited, Page, Rpc
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient

View = Callable[[ServerClient, Query], dict[str, Any]]

# The sentences of the view that this thread computes. Several views share the code that reaches a limit.
_gaps: ContextVar[list[str] | None] = ContextVar("gaps", default=None)


def with_gaps(view: View) -> View:
    """Returns a view whose data has `gaps` if it is partial."""

    @functools.wraps(view)
    def compute(client: ServerClient, query: Query) -> dict[str, Any]:
        gaps: list[str] = []
        token = _gaps.set(gaps)
        try:
            data = view(client, query)
        finally:
            _gaps.reset(token)
        return data | {"gaps": list(dict.fromkeys(gaps))} if gaps else data

    return compute


@contextmanager
def ignoring_gaps() -> Iterator[None]:
    """Discards the sentences of the enclosed code."""
    token = _gaps.set(None)
    try:
        yield
    finally:
        _gaps.reset(token)


def note_gap(sentence: str) -> None:
    """Adds a sentence to the view that is being computed, if there is one."""
    gaps = _gaps.get()
    if gaps is not None:
        gaps.append(sentence)


@contextmanager
def omitting(noun: str) -> Iterator[None]:
    """Leaves the enclosed code if the user may not read something, and notes that. `noun` is its name in the plural."""
    with ignoring(PERMISSION_DENIED):
        yield
        return
    note_gap(f"You may not read {noun}, so they are left out.")


def first_of[T](items: Sequence[T], most: int, noun: str) -> list[T]:
    """Returns the first items, and notes if there are more. `noun` is their name in the plural."""
    if len(items) > most:
        note_gap(f"Only {most:,} of {len(items):,} {noun} are included.")
    return list(items[:most])


def first_results[Request: Limited, Item](
    client: ServerClient, rpc: Rpc[Request, Page[Item]], request: Request, most: int, noun: str
) -> list[Item]:
    """Returns the first results of a search or list, and notes if there are more."""
    found = list(client.results(rpc, request, most + 1))
    if len(found) > most:
        note_gap(f"Only the first {most:,} {noun} are included.")
    return found[:most]


def note_unexamined(failures: int) -> None:
    """Notes that the server has not found the causes of this number of failed runs yet."""
    if failures:
        runs = "1 failed run" if failures == 1 else f"{failures:,} failed runs"
        note_gap(f"The server has yet to examine {runs}, so counts of failures are too low and causes may be missing.")
