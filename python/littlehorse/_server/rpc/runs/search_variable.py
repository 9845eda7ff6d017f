"""Implements SearchVariable (07 section 3)."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from decimal import Decimal

from littlehorse._runs.search.declared import declared_values, primitive_type_of
from littlehorse._runs.search.kinds import Kind, comparable
from littlehorse._server.data_services import Call
from littlehorse._server.errors import RpcError, invalid
from littlehorse._server.internal.record_pb2 import IndexEntry
from littlehorse._server.search import masked_index
from littlehorse._server.search.definition_lookup import requested_wf_spec
from littlehorse._server.search.equal_scalars import equal_scalars
from littlehorse._server.search.equivalent_texts import EquivalentTexts
from littlehorse._server.search.masked_variables import require_unmasked_access
from littlehorse._server.search.paging import limit_of, start_of
from littlehorse._server.search.run_index import Index, RunIndex, open_index, page_of
from littlehorse._server.search.values.contents import scalar_in
from littlehorse._server.search.values.workflow_versions import RESERVED_NAME
from littlehorse._server.services import Services
from littlehorse.model import (
    SearchVariableRequest,
    ThreadVarDef,
    VariableId,
    VariableIdList,
    VariableType,
    VariableValue,
    WfSpec,
)
from littlehorse.shard.scan import FoundEntry, TimeRange

# Separates a variable's name from a path into its JSON (07/V-4).
PATH_MARK = "_$"
SEARCHABLE_CASES = {
    "str": VariableType.STR,
    "bool": VariableType.BOOL,
    "int": VariableType.INT,
    "double": VariableType.DOUBLE,
}
JSON_TYPES = (VariableType.JSON_OBJ, VariableType.JSON_ARR)


def search(services: Services, call: Call, request: SearchVariableRequest) -> VariableIdList:
    """Returns the ids of Variables of any ThreadRun whose indexed value equals `value`, by creation time, then id
    (07/V-1)."""
    limit, start = limit_of(request), start_of(request)
    wf_spec, value = _require_legal(services, call, request)
    texts = set(filter(None, (services.keys.index_value(equal.SerializeToString()) for equal in equal_scalars(value))))
    if not texts:
        raise _unsupported(value)

    def has_version(entry: IndexEntry) -> bool:
        """Checks the version (07/V-3); a revision without a major version is ignored (07/V-2.1)."""
        return not request.HasField("wf_spec_major_version") or (
            (entry.major_version, entry.revision) == (request.wf_spec_major_version, request.wf_spec_revision)
        )

    with open_index(services, call.tenant) as index:
        compared = {request.var_name, request.var_name.partition(PATH_MARK)[0]}
        hidden = require_unmasked_access(services, call, index, request.wf_spec_name, compared)

        def accept(found: FoundEntry, entry: IndexEntry) -> bool:
            return has_version(entry) and not (hidden and _is_masked(services, index, found.shard, entry))

        equivalents = EquivalentTexts(_decimal_in(wf_spec, request.var_name, value))
        components = request.wf_spec_name, request.var_name
        kinds = Index.VARIABLE, Index.RUN_VALUE
        candidates = [*texts, *equivalents.decimal_texts()]
        for shard in index.shards:
            view = index.view(shard)
            index_key = masked_index.index_key(services.keys, view)
            for prefix in (index.prefix(kind, *components) for kind in kinds):
                texts.update(equivalents.index_texts(view, prefix))
                if index_key is not None:
                    texts.update(masked_index.digests_in(view, prefix, index_key, candidates))
        prefixes = [index.prefix(kind, *components, text) for kind in kinds for text in sorted(texts)]
        page = page_of(_distinct(index.entries(prefixes, TimeRange(), start)), limit, accept)
    return VariableIdList(results=[VariableId.FromString(entry.id) for entry in page.entries], bookmark=page.bookmark)


def _decimal_in(wf_spec: WfSpec, index_name: str, value: VariableValue) -> Decimal | None:
    """Returns the searched number if the variable or field is a Decimal. Only then does "1.10" equal "1.1"."""
    kinds = {declared.index_name: declared.kind for declared in declared_values(wf_spec).values()}
    number = comparable(scalar_in(value), Kind.DECIMAL)
    return number if isinstance(number, Decimal) and kinds.get(index_name) is Kind.DECIMAL else None


def _is_masked(services: Services, index: RunIndex, shard: int, entry: IndexEntry) -> bool:
    id = VariableId.FromString(entry.id)
    record = index.run_record(shard, id.wf_run_id)
    return record is not None and services.keys.is_masked_in(record, id.thread_run_number, id.name)


def _distinct(entries: Iterator[FoundEntry]) -> Iterator[FoundEntry]:
    """Yields one entry for each Variable: a list may contain several of the values, e.g. 5 and "5"."""
    return (next(same) for _, same in itertools.groupby(entries, key=lambda entry: entry.position))


def _require_legal(services: Services, call: Call, request: SearchVariableRequest) -> tuple[WfSpec, VariableValue]:
    """Performs the checks of 07/V-2 in order; returns the WfSpec, and the value cast to the variable's type."""
    has_major, has_revision = request.HasField("wf_spec_major_version"), request.HasField("wf_spec_revision")
    if has_major and not has_revision:
        raise invalid("If providing version, must also provide revision: set wf_spec_revision.")
    if request.value.WhichOneof("value") not in SEARCHABLE_CASES:
        raise _unsupported(request.value)
    wf_spec = requested_wf_spec(services, call, request)
    name, mark, rest = request.var_name.partition(PATH_MARK)
    declared = _variables(wf_spec)
    if mark and request.var_name not in declared:
        _require_json_index(declared.get(name), name, "$" + rest)
        return wf_spec, request.value
    variable = declared.get(request.var_name)
    if variable is None:
        raise invalid(f"WfSpec '{request.wf_spec_name}' has no variable named '{request.var_name}'.")
    if not variable.searchable:
        raise invalid(f"Variable '{request.var_name}' has no index: declare it searchable.")
    return wf_spec, _cast(services, request.value, variable)


def _require_json_index(variable: ThreadVarDef | None, name: str, path: str) -> None:
    """Raises INVALID_ARGUMENT unless the variable declares the path as indexed (07/V-2.7)."""
    if variable is None:
        raise invalid(f"There is no variable named '{name}' for the path '{path}'.")
    if primitive_type_of(variable) not in JSON_TYPES:
        raise invalid(f"Variable '{name}' is not of type JSON_OBJ or JSON_ARR, so it has no path '{path}'.")
    if path not in {index.field_path for index in variable.json_indexes}:
        raise invalid(f"Variable '{name}' has no indexed field '{path}'.")


def _cast(services: Services, value: VariableValue, variable: ThreadVarDef) -> VariableValue:
    """Casts a value to the indexed type of the variable; INVALID_ARGUMENT if it is not assignable (07/V-2.6,
    02/T-3)."""
    target = primitive_type_of(variable)
    source = SEARCHABLE_CASES[str(value.WhichOneof("value"))]
    if target is None or target == source or target not in SEARCHABLE_CASES.values():
        return value
    if target == VariableType.DOUBLE and source == VariableType.INT:
        return VariableValue(double=float(value.int))
    if target == VariableType.STR:
        text = services.keys.index_value(value.SerializeToString())
        return VariableValue(str=(text or "").partition(":")[2])  # an index text is TYPE:VALUE
    raise invalid(
        f"Invalid value for variable '{variable.var_def.name}': "
        f"{VariableType.Name(source)} is not assignable to {VariableType.Name(target)}."
    )


def _variables(wf_spec: WfSpec) -> dict[str, ThreadVarDef]:
    """Returns all variables of all threads by name."""
    return {
        variable.var_def.name: variable
        for thread in wf_spec.thread_specs.values()
        for variable in thread.variable_defs
        if variable.var_def.name != RESERVED_NAME
    }


def _unsupported(value: VariableValue) -> RpcError:
    kind = (value.WhichOneof("value") or "null").upper()
    return invalid(f"Search for {kind} not supported: only STR, BOOL, INT and DOUBLE values are indexed.")
