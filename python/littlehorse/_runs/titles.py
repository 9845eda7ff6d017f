"""Reads the title of a run: the values by which lists show it, and by which it can be found (07/E-2610)."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable

from littlehorse._connection.admin.run_title_pb2 import RunTitle, TitleFilter, TitlePart
from littlehorse._runs.fallback.titles import SEPARATOR, derive_title
from littlehorse._runs.story.resumable.step_context import added_field
from littlehorse.model import SearchWfRunRequest, Variable, WfRun, WfSpec, WfSpecId

_FIELD = 1260
"""The field that reads add to a WfRun (rust/lh_proto/build.rs)."""

_LOWER_CASE = str.maketrans("ABCDEFGHIJKLMNOPQRSTUVWXYZ", "abcdefghijklmnopqrstuvwxyz")
_CUT_CONTENT = re.compile(r"[A-Za-z0-9+/]{60,}…")
"""The beginning of the content of a file, which the server takes for one more text in a record."""


def stored_title(run: WfRun) -> RunTitle | None:
    """Returns the title that the server keeps; None if the run began before machine version 18."""
    serialized = added_field(run, _FIELD)
    if not serialized:
        return None
    title = RunTitle.FromString(serialized)
    for part in title.parts:
        start, separator, last = part.text.rpartition(SEPARATOR)
        if separator and _CUT_CONTENT.fullmatch(last):
            part.text = start
    return title


def title_of(run: WfRun, variables: Iterable[Variable], wf_spec_of: Callable[[WfSpecId], WfSpec]) -> list[TitlePart]:
    """Returns the parts of a title. Only a run without a stored one needs its variables and its WfSpec."""
    stored = stored_title(run)
    return derive_title(wf_spec_of(run.wf_spec_id), variables) if stored is None else list(stored.parts)


def title_text(parts: Iterable[TitlePart]) -> str:
    """Returns a title as lists show it."""
    return SEPARATOR.join(part.text for part in parts)


def title_terms(text: str) -> set[str]:
    """Returns the values in a title, or in a part of one, as the index has them (`run/history/title.rs`)."""
    spaced = b" ".join(text.encode(errors="replace").split()).decode()
    return set(filter(None, spaced.translate(_LOWER_CASE).split(SEPARATOR)))


def has_title(parts: Iterable[TitlePart], text: str) -> bool:
    """Returns whether a title has all values of a text."""
    return title_terms(text) <= title_terms(title_text(parts))


def with_title(request: SearchWfRunRequest, title: str) -> SearchWfRunRequest:
    """Returns a request for `ListWfRuns` that also filters by title."""
    return SearchWfRunRequest.FromString(request.SerializeToString() + TitleFilter(title=title).SerializeToString())


def title_in(request: SearchWfRunRequest) -> str:
    """Returns the title that `with_title` has added to a request; empty if there is none."""
    return TitleFilter.FromString(request.SerializeToString()).title
