"""Finds runs by a part of their id or title, such as `4711` for `order-4711`.

No index covers parts of ids. But the latest runs show how ids and titles are built, so that older ones can be found as
well: `4711` and a recent run `order-4899` lead to `order-4711`.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse.connection.admin.admin_pb2 import ListWfRunsResponse, WfRunRow
from littlehorse.model import SearchWfRunRequest, ThreadVarDef, Variable, VariableId, WfRun, WfSpecId
from littlehorse.text.run_ids import run_id_of, run_name
from littlehorse.web.dashboard.gaps import note_gap
from littlehorse.web.dashboard.json_view import value_text
from littlehorse.web.dashboard.rows import title_variables
from littlehorse.web.dashboard.run_pages import run_counts
from littlehorse.web.dashboard.search.value_search import Hit, runs_with
from littlehorse.web.dashboard.server_client import ServerClient

# The latest runs whose ids and titles are compared.
RECENT = 100
# Maximum number of ids and titles that are tried. Each costs a call.
_TRIED_MAX = 30
_DIGITS = re.compile(r"\d+")
_SEPARATORS = re.compile(r"[\W_]+")


@dataclass(frozen=True, slots=True)
class TitleValue:
    """A value in the title of a run, with its variable."""

    workflow: WfSpecId
    variable: ThreadVarDef
    text: str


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
    # The text is the larger part of a short title.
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
        (title.workflow.name, title.variable.var_def.name, title.text): title
        for run in runs
        for title in run.titles
        if wanted in words_of(title.text)
    }
    for title in list(titles.values())[: min(most, _TRIED_MAX)]:
        hits = runs_with(client, title.workflow, [(title.variable, title.text)], is_latest=True)
        yield from (hit for hit in hits if hit.kind == "runs")


def _latest_runs(client: ServerClient, search: SearchWfRunRequest) -> list[RecentRun]:
    found: ListWfRunsResponse = client.call_admin("ListWfRuns", search)
    return [RecentRun(run_name(row.wf_run.id), tuple(_titles(client, row))) for row in found.rows]


def _titles(client: ServerClient, row: WfRunRow) -> Iterator[TitleValue]:
    values = {variable.id.name: variable.value for variable in row.variables}
    for variable in title_variables(client.wf_spec(row.wf_run.wf_spec_id)):
        value = values.get(variable.var_def.name)
        if value is not None and value.WhichOneof("value") is not None:
            yield TitleValue(row.wf_run.wf_spec_id, variable, value_text(value))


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
    tried: set[tuple[str, str, str]] = set()
    for title in (title for run in examples for title in run.titles):
        value, name = _with_number_of(text, title.text), title.variable.var_def.name
        if value is None or (title.workflow.name, name, value) in tried or len(tried) == _TRIED_MAX:
            continue
        tried.add((title.workflow.name, name, value))
        yield from runs_with(client, title.workflow, [(title.variable, value)], is_latest=True)


def _run_with_id(client: ServerClient, id: str) -> RecentRun | None:
    run: WfRun | None = client.find("GetWfRun", run_id_of(id))
    if run is None:
        return None
    titles = []
    for variable in title_variables(client.wf_spec(run.wf_spec_id)):
        name = variable.var_def.name
        found: Variable | None = client.find("GetVariable", VariableId(wf_run_id=run.id, name=name))
        if found is not None and found.value.WhichOneof("value") is not None:
            titles.append(TitleValue(run.wf_spec_id, variable, value_text(found.value)))
    return RecentRun(id, tuple(titles))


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
