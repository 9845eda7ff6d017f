"""Searches the values of all workflows for the search box."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass

import grpc

from littlehorse._connection.reads import ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.titles import title_variables
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.variables import read_searched
from littlehorse._web.dashboard.gaps import first_results, omitting
from littlehorse._web.dashboard.graph import inputs_of
from littlehorse._web.dashboard.json_view import version
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.run_pages import fetch_page, run_counts
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.typed_value import typed_value
from littlehorse.model import (
    SearchVariableRequest,
    SearchWfRunRequest,
    SearchWfSpecRequest,
    ThreadVarDef,
    TypeDefinition,
    VariableType,
    VariableValue,
    WfSpec,
    WfSpecId,
)

_DEFINITIONS_MAX = 5000
# Two rows show whether there are several runs.
_ROWS = 2
_RUNS_MAX = 10
_SKIPPED = (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND)


@dataclass(frozen=True, slots=True)
class Hit:
    """A result of the search box: a link to a page with these parameters."""

    kind: str
    title: str
    page: str
    fields: dict[str, str]


class ValueSearch:
    """Finds runs with a value: in variables called `name`, or in all searchable ones.

    `left` has the workflows that were not searched before the deadline.
    """

    def __init__(self, client: ServerClient, name: str, text: str, deadline: float) -> None:
        self._client = client
        self._name = name
        self._text = text
        self._deadline = deadline
        self.left: list[str] = []

    def hits(self) -> Iterator[Hit]:
        """Yields a link for each variable that has the value in some run: to its run, or to the list of its runs."""
        with omitting("the runs of all workflows"):
            yield from self._all_hits()

    def _all_hits(self) -> Iterator[Hit]:
        latest = {id.name: id for id in self._client.results(RPC.SearchWfSpec, SearchWfSpecRequest(), _DEFINITIONS_MAX)}
        versions: dict[str, list[WfSpecId]] = {name: [id] for name, id in latest.items()}
        for part in run_counts(self._client, 0):
            id = WfSpecId(name=part.workflow, major_version=part.version[0], revision=part.version[1])
            if part.workflow in latest and id != latest[part.workflow]:
                versions[part.workflow].append(id)
        for name, ids in sorted(versions.items()):
            if time.monotonic() > self._deadline:
                self.left.append(name)
            else:
                yield from self._hits_in(ids)

    def _hits_in(self, ids: list[WfSpecId]) -> Iterator[Hit]:
        """Searches a workflow. Variables that the latest version does not have are searched in the older ones."""
        known: set[str] = set()
        for id in ids:
            spec = self._client.wf_spec(id)
            titles = title_variables(spec)
            for variable in inputs_of(spec):
                name = variable.var_def.name
                is_wanted = name == self._name if self._name else variable.searchable or variable in titles
                if name not in known and is_wanted:
                    yield from runs_with(self._client, id, [(variable, self._text)], is_latest=id is ids[0])
                known.add(name)
            if id is ids[0]:
                yield from self._indexed_parts(spec)

    def _indexed_parts(self, spec: WfSpec) -> Iterator[Hit]:
        """Searches indexed fields of JSON variables, and searchable variables of other threads."""
        for thread_name, thread in spec.thread_specs.items():
            for variable in thread.variable_defs:
                name = variable.var_def.name
                if self._name and self._name != name and not self._name.startswith((f"{name}.", f"{name}_$")):
                    continue
                names = [f"{name}_{index.field_path}" for index in variable.json_indexes]
                if variable.searchable and not names and thread_name != spec.entrypoint_thread_name:
                    names.append(name)
                for indexed in names:
                    if self._name in ("", name, indexed, indexed.replace("_$", "", 1)):
                        yield from self._threads_with(spec.id, indexed, variable)

    def _threads_with(self, id: WfSpecId, name: str, variable: ThreadVarDef) -> Iterator[Hit]:
        """Searches an index by all types that the text can have."""
        try:
            values = _values(self._text) if variable.json_indexes else [typed_value(self._text, variable.var_def, name)]
        except RequestError:  # the text is no value of this type
            return
        for value in values:
            found = []
            with ignoring(*_SKIPPED):
                request = SearchVariableRequest(wf_spec_name=id.name, var_name=name, value=value)
                found = first_results(
                    self._client, RPC.SearchVariable, request, _RUNS_MAX, f"runs of {id.name} with this value"
                )
            for run in dict.fromkeys(run_name(one.wf_run_id) for one in found):
                title = f"{id.name}: {name.replace('_$', '')} = {self._text}, {run}"
                yield Hit("run", title, "run", {"id": run})


def runs_with(
    client: ServerClient, id: WfSpecId, wanted: list[tuple[ThreadVarDef, str]], *, is_latest: bool
) -> Iterator[Hit]:
    """Yields a link to the run in which all these variables have these values, or to the list of such runs.

    Only runs of this version are searched, unless it is the latest one."""
    search = SearchWfRunRequest(wf_spec_name=id.name)
    if not is_latest:
        search.wf_spec_major_version, search.wf_spec_revision = id.major_version, id.revision
    try:
        for variable, text in wanted:
            name = variable.var_def.name
            search.variable_filters.add(var_name=name, value=typed_value(text, variable.var_def, name))
        rows = fetch_page(client, search, _ROWS).rows
    except RequestError:  # the text is no value of this type
        return
    except grpc.RpcError as error:
        if error.code() not in _SKIPPED:
            raise
        return
    title = f"{id.name}: {', '.join(f'{variable.var_def.name} = {text}' for variable, text in wanted)}"
    if len(rows) == 1:
        yield Hit("run", title, "run", {"id": rows[0]["id"]})
    elif rows:
        fields = {"workflow": id.name} | {f"var.{variable.var_def.name}": text for variable, text in wanted}
        yield Hit("runs", title, "runs", fields if is_latest else fields | {"version": version(id)})


def _values(text: str) -> list[VariableValue]:
    """Returns the values that a text in JSON may have."""
    values = []
    for kind in (VariableType.STR, VariableType.INT, VariableType.DOUBLE, VariableType.BOOL):
        try:
            values.append(read_searched(text, TypeDefinition(primitive_type=kind)))
        except ValueError:
            continue
    return values
