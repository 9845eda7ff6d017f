"""Finds runs by a part of their id or title, such as `4711` for `order-4711`.

No index covers parts of ids. But the latest runs show how ids and titles are built, so that older ones can be found as
well: `4711` and a recent run `order-4899` lead to `order-4711`.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from littlehorse._connection.admin.admin_pb2 import ListWfRunsResponse
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.titles import SEPARATOR, title_variables
from littlehorse._runs.titles import title_of
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._web.dashboard.gaps import note_gap
from littlehorse._web.dashboard.json_view import value_text
from littlehorse._web.dashboard.run_pages import run_counts
from littlehorse._web.dashboard.search.titles import runs_with_title
from littlehorse._web.dashboard.search.value_search import Hit, runs_with
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import SearchWfRunRequest, ThreadVarDef, Variable, WfRun, WfSpecId

# The latest runs whose ids and titles are compared.
RECENT = 100
# Maximum number of ids and titles that are tried. Each costs a call.
_TRIED_MAX = 30
# If more runs have a value in their titles, a link leads to their list.
_OF_ONE_VALUE_MAX = 5
_DIGITS = re.compile(r"\d+")
_SEPARATORS = re.compile(r"[\W_]+")


@dataclass(frozen=True, slots=True)
class TitleValue:
    """A value in the title of a run. It has no variable if it is only a field or an item of one."""

    workflow: WfSpecId
    variable: ThreadVarDef | None
    text: str

    def runs(self, client: ServerClient, text: str) -> Iterator[Hit]:
        """Yields links to the runs that have a text in place of this value."""
        if self.variable is None:
            return runs_with_title(client, text, deadline=0, most=_OF_ONE_VALUE_MAX)
        return runs_with(client, self.workflow, [(self.variable, text)], is_latest=True)

    @property
    def source(self) -> tuple[str, ...]:
        """What `runs` searches."""
        return () if self.variable is None else (self.workflow.name, self.variable.var_def.name)


@dataclass(frozen=True, slots=True)
class RecentRun:
    """The id of a run and the values of its title."""

    id: str
    titles: tuple[TitleValue, ...]

    @property
    def label(self) -> str:
        """The title with the id, which may be a part of it."""
        values = [title.text for title in self.titles]
        return " · ".join(values if self.id in values else [*values, self.id])


def runs_like(client: ServerClient, text: str, deadline: float, most: int) -> Iterator[Hit]:
    """Yields the runs whose id or title has the words of the text, also older ones; then recent ones that contain it.

    At most `most` recent runs are yielded. Examples of each workflow are read until the deadline.
    """
    wanted = words_of(text)
    if not wanted:
        return
    recent = _latest_runs(client, SearchWfRunRequest(limit=RECENT + 1))
    has_older = len(recent) > RECENT
    if has_older:
        del recent[RECENT:]
        note_gap(
            f"Only the newest {RECENT} runs were searched for parts of ids and titles. "
            "Complete ids, titles and searchable values are found in all runs."
        )
    # Short labels come first, because the text makes up a larger part of them.
    recent.sort(key=lambda run: len(run.label))
    whole = [run for run in recent if f" {wanted} " in f" {words_of(run.label)} "]
    yield from (Hit("run", run.label, "run", {"id": run.id}) for run in whole[:most])
    if len(whole) < most and _DIGITS.search(text):
        older = _older_runs(client, text, [*recent, *_examples(client, text, recent, deadline)])
        yield from (hit for hit in older if hit.fields.get("id") not in {run.id for run in whole})
    parts = [run for run in recent if run not in whole and wanted in words_of(run.label)]
    yield from (Hit("run", run.label, "run", {"id": run.id}) for run in parts[: max(0, most - len(whole))])
    if has_older:
        yield from _lists_like(client, wanted, [*whole, *parts], most)


def _lists_like(client: ServerClient, wanted: str, runs: list[RecentRun], most: int) -> Iterator[Hit]:
    """Yields links to all runs, also older ones, with a value of these titles that contains the words."""
    titles = {
        (title.source, title.text): title for run in runs for title in run.titles if wanted in words_of(title.text)
    }
    for title in list(titles.values())[: min(most, _TRIED_MAX)]:
        hits = title.runs(client, title.text)
        yield from (hit for hit in hits if hit.kind == "runs" or title.variable is None)


def _latest_runs(client: ServerClient, search: SearchWfRunRequest) -> list[RecentRun]:
    found: ListWfRunsResponse = client.call_admin(RPC.ListWfRuns, search)
    return [RecentRun(run_name(row.wf_run.id), tuple(_titles(client, row.wf_run, row.variables))) for row in found.rows]


def _titles(client: ServerClient, run: WfRun, variables: Iterable[Variable]) -> Iterator[TitleValue]:
    """Yields the values that lists show for a run."""
    own = {variable.id.name: variable for variable in variables if variable.id.thread_run_number == 0}
    declared = {variable.var_def.name: variable for variable in title_variables(client.wf_spec(run.wf_spec_id))}
    for part in title_of(run, own.values(), client.wf_spec):
        if part.variable in own and value_text(own[part.variable].value) == part.text:
            yield TitleValue(run.wf_spec_id, declared.get(part.variable), part.text)
        else:
            yield from (TitleValue(run.wf_spec_id, None, text) for text in part.text.split(SEPARATOR))


def _examples(client: ServerClient, text: str, known: list[RecentRun], deadline: float) -> Iterator[RecentRun]:
    """Yields the latest run of each other workflow, first of those that the text names, such as `order 4711`.

    They are cached, so that later searches find more in time.
    """
    seen = {title.workflow.name for run in known for title in run.titles}
    wanted = set(words_of(text).split())
    names = dict.fromkeys(part.workflow for part in run_counts(client, 0))
    for name in sorted(names, key=lambda name: wanted.isdisjoint(words_of(name).split())):
        if name in seen:
            continue
        if time.monotonic() > deadline:
            return
        search = SearchWfRunRequest(wf_spec_name=name, limit=1)
        yield from client.run_examples.get(name, lambda search=search: _latest_runs(client, search))  # type: ignore[misc]


def _older_runs(client: ServerClient, text: str, examples: list[RecentRun]) -> Iterator[Hit]:
    """Tries the ids and titles of the examples with the number in the text."""
    # `order 4711` may mean `order-4711` even if the latest orders have generated ids.
    joined = words_of(text).replace(" ", "-") if " " in text else None
    ids = dict.fromkeys([joined, *(_with_number_of(text, run.id) for run in examples)])
    for id in list(filter(None, ids))[:_TRIED_MAX]:
        run = _run_with_id(client, id)
        if run is not None:
            yield Hit("run", run.label, "run", {"id": id})
    tried: set[tuple[tuple[str, ...], str]] = set()
    for title in (title for run in examples for title in run.titles):
        value = _with_number_of(text, title.text)
        if value is None or (title.source, value) in tried or len(tried) == _TRIED_MAX:
            continue
        tried.add((title.source, value))
        yield from title.runs(client, value)


def _run_with_id(client: ServerClient, id: str) -> RecentRun | None:
    run: WfRun | None = client.find(RPC.GetWfRun, run_id_of(id))
    if run is None:
        return None
    return RecentRun(id, tuple(_titles(client, run, client.variables(run.id))))


def _with_number_of(text: str, example: str) -> str | None:
    """Returns the example with the number of the text; None if the text is not a part of the result.

    Examples with several numbers, such as random ids, are no pattern.
    """
    if len(_DIGITS.findall(example)) != 1:
        return None
    result = _DIGITS.sub(_DIGITS.findall(text)[-1], example)
    return result if words_of(text) in words_of(result) else None


def words_of(text: str) -> str:
    """Returns a name as pages show it in titles: `inspect-parcel` is displayed as `Inspect parcel`."""
    return _SEPARATORS.sub(" ", text).strip().casefold()
