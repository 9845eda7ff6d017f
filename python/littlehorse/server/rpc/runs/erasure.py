"""Implements FindWfRunsByValue and EraseWfRuns, with which `lh erase` deletes all data about a person.

Both work in steps: the first one returns after some seconds with a bookmark, the second one gets a list of runs. If the
client stops in between, it starts again and finds the rest.
"""

from __future__ import annotations

import json
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import count, takewhile

from google.protobuf.message import Message

from littlehorse.admin.admin_pb2 import (
    EraseWfRunsRequest,
    EraseWfRunsResponse,
    FindWfRunsByValueRequest,
    FindWfRunsByValueResponse,
)
from littlehorse.model import (
    CorrelatedEvent,
    DeleteWfRunRequest,
    OutputTopicRecord,
    ScheduledWfRunId,
    VariableValue,
    WfRun,
    WfRunId,
)
from littlehorse.server.errors import Code, RpcError, invalid
from littlehorse.server.internal.command_pb2 import Command, EraseChanges
from littlehorse.server.internal.record_pb2 import Changes, ChangesKept, RunRecord
from littlehorse.server.rpc.runs.equal_scalars import equal_scalars
from littlehorse.server.search.run_index import Index, decode, open_index, whole_record
from littlehorse.server.search.store_views import SEARCH_SECONDS, open_stores
from littlehorse.server.services import Call, Services
from littlehorse.server.slots.tree_lookup import count_shards_with_runs, shards_of_tree
from littlehorse.shard.scan import FORMAT, View

# A page of the search ends after this time or this number of runs, at the end of a tree of runs.
PAGE_SECONDS = 10.0
PAGE_RUNS = 500
# Runs that one call may erase. All changes that the server retains are read for each call.
ERASED_MAX = 1_000
# Large runs are deleted in several steps, which take longer than the command.
DELETION_SECONDS = 40.0
DELETION_POLL_SECONDS = 0.05
COMMAND_TIMEOUT_MS = 30_000
# Bytes of replaced changes in one command.
COMMAND_BYTES = 1 << 20


def find(services: Services, call: Call, request: FindWfRunsByValueRequest) -> FindWfRunsByValueResponse:
    """Returns the runs in which the variable has the value, searchable or not, and all runs below them.

    A name with dots leads into a JSON object or Struct: `customer.id`.
    """
    name, *fields = request.variable.split(".")
    if not name or not all(fields):
        raise invalid("variable must be the name of a Variable.")
    expected = equal_scalars(VariableValue(str=request.value))
    shard, start = _parse_bookmark(request.bookmark)
    prefix = services.keys.trees_prefix(call.tenant)
    until = time.monotonic() + PAGE_SECONDS
    response = FindWfRunsByValueResponse()

    def matches(value: VariableValue) -> bool:
        return _at(value, fields) in expected

    if not request.bookmark:
        found_schedules = _schedules(services, call.tenant)
        response.schedules.extend(id for id, inputs in found_schedules if name in inputs and matches(inputs[name]))
    # A shard may be added meanwhile, and get runs before their present shard is read.
    for number in takewhile(lambda number: number < count_shards_with_runs(services), count(shard)):
        services.engine.flush(number)
        found: set[str] = set()
        with services.stores[number].view(time.monotonic() + SEARCH_SECONDS) as view:
            # Ids are text without the byte 0xFF.
            for key, record in view.scan(start or prefix, prefix + b"\xff"):
                values = services.keys.values_in(key, whole_record(services.keys, view, key, record), name)
                if values is None:
                    continue
                id = WfRunId.FromString(values[0])
                is_root = not id.HasField("parent_wf_run_id")
                if is_root and (time.monotonic() > until or len(response.wf_runs) >= PAGE_RUNS):
                    response.bookmark = f"{number}.{key.hex()}"
                    return response
                is_below = not is_root and _path(id.parent_wf_run_id) in found
                if is_below or any(matches(VariableValue.FromString(value)) for value in values[1]):
                    found.add(_path(id))
                    response.wf_runs.append(id)
        start = b""
    return response


def erase(services: Services, call: Call, request: EraseWfRunsRequest) -> EraseWfRunsResponse:
    """Deletes the runs, then their changes in the change feed, where a notice with their ids replaces them."""
    if len(request.wf_runs) > ERASED_MAX:
        raise invalid(f"wf_runs must contain at most {ERASED_MAX} ids.")
    by_shard: defaultdict[int, list[WfRunId]] = defaultdict(list)
    for id in request.wf_runs:
        if not id.id:
            raise invalid("wf_runs contains an empty id.")
        by_shard[next(shards_of_tree(services, call.tenant, _path(id).partition("_")[0]))].append(id)
    for shard, ids in by_shard.items():
        _propose(services, shard, [Command(tenant=call.tenant, delete_wf_run=DeleteWfRunRequest(id=id)) for id in ids])
    _wait_for_deletion(services, call.tenant, list(request.wf_runs))
    # A run that has moved has changes in the feeds of several shards.
    shards = range(count_shards_with_runs(services))
    removed = sum(_erase_changes(services, call.tenant, shard, request.wf_runs) for shard in shards)
    # The notices come last: a reader that gets one finds no older change of the run.
    for shard, ids in by_shard.items():
        _propose(services, shard, [Command(tenant=call.tenant, erase_changes=EraseChanges(erased_runs=ids))])
    return EraseWfRunsResponse(changes=removed)


def _schedules(services: Services, tenant: str) -> Iterator[tuple[ScheduledWfRunId, Mapping[str, VariableValue]]]:
    """Yields all schedules with the unmasked variables of the runs that they start."""
    prefix = services.keys.index_prefix(tenant, Index.SCHEDULED_WF_RUN, [])
    with open_stores(services, is_exact=True) as views:
        for view in views.values():
            for _, value in view.scan(prefix, prefix + b"\xff" * 9):
                id = ScheduledWfRunId.FromString(decode(value).id)
                record = view.get(services.keys.schedule_key(tenant, id.id))
                if record is not None:
                    # The first byte is the format.
                    yield id, RunRecord.FromString(record[1:]).schedule.command.request.variables


def _parse_bookmark(text: str) -> tuple[int, bytes]:
    shard, _, key = text.partition(".")
    try:
        return int(shard or "0"), bytes.fromhex(key)
    except ValueError as error:
        raise invalid("bookmark must be that of the previous response.") from error


def _path(id: WfRunId) -> str:
    """Returns the ids of a run and its ancestors as one text, that of the root first."""
    return f"{_path(id.parent_wf_run_id)}_{id.id}" if id.HasField("parent_wf_run_id") else id.id


def _at(value: VariableValue, fields: Iterable[str]) -> VariableValue:
    """Returns the value of a field within a JSON object or Struct; without a value if there is none."""
    for field in fields:
        match value.WhichOneof("value"):
            case "struct":
                value = value.struct.struct.fields[field].value
            case "json_obj":
                try:
                    content = json.loads(value.json_obj)
                except (ValueError, RecursionError):
                    return VariableValue()
                value = _from_json(content.get(field) if isinstance(content, dict) else None)
            case _:
                return VariableValue()
    return value


def _from_json(content: object) -> VariableValue:
    match content:
        case None:
            return VariableValue()
        case bool():
            return VariableValue(bool=content)
        case str():
            return VariableValue(str=content)
        case int() | float():
            return VariableValue(str=json.dumps(content))
    return VariableValue(json_obj=json.dumps(content))


def _propose(services: Services, shard: int, commands: list[Command]) -> None:
    errors = services.engine.propose(shard, [it.SerializeToString() for it in commands], COMMAND_TIMEOUT_MS)
    for error in filter(None, errors):
        raise RpcError(Code.UNAVAILABLE, f"Not everything could be erased, so repeat the call: {error}")


def _wait_for_deletion(services: Services, tenant: str, ids: list[WfRunId]) -> None:
    """Waits until no record of the runs is left. Raises TimeoutError."""
    until = time.monotonic() + DELETION_SECONDS
    while True:
        with open_index(services, tenant) as index:
            ids = [id for id in ids if _has_run(services, index.find_run_record(id))]
        if not ids:
            return
        if time.monotonic() > until:
            raise TimeoutError
        time.sleep(DELETION_POLL_SECONDS)


def _has_run(services: Services, record: bytes | None) -> bool:
    """Returns whether a record is that of a run. That of a deleted run may remain for its child runs."""
    return record is not None and services.keys.run_row(record) is not None


def _erase_changes(services: Services, tenant: str, shard: int, ids: Iterable[WfRunId]) -> int:
    """Removes the changes of the runs in the feed of a shard. Returns their number."""
    erased = {_path(id) for id in ids}
    removed = 0
    command = EraseChanges()
    with services.stores[shard].view(time.monotonic() + SEARCH_SECONDS) as view:
        for number, record in _records(services, view, tenant):
            kept = [change for change in record.changes if not _runs_in(change.execution) & erased]
            if len(kept) == len(record.changes):
                continue
            removed += len(record.changes) - len(kept)
            command.records.add(number=number, changes=Changes(changes=kept).SerializeToString())
            if command.ByteSize() > COMMAND_BYTES:
                _propose(services, shard, [Command(tenant=tenant, erase_changes=command)])
                command = EraseChanges()
    if command.records:
        _propose(services, shard, [Command(tenant=tenant, erase_changes=command)])
    return removed


def _records(services: Services, view: View, tenant: str) -> Iterator[tuple[int, Changes]]:
    """Yields the retained records of the change feed with their numbers."""
    stored = view.get(services.keys.change_retention_key(tenant))
    retention = ChangesKept() if stored is None else ChangesKept.FromString(stored.removeprefix(FORMAT))
    if not retention.groups:
        return
    first = retention.groups[0].first
    found = view.scan(services.keys.change_key(tenant, first), services.keys.change_key(tenant, retention.next))
    # The numbers have no gaps.
    for number, (_, value) in enumerate(found, first):
        yield number, Changes.FromString(value.removeprefix(FORMAT))


def _runs_in(record: OutputTopicRecord) -> set[str]:
    """Returns the runs that a change is about; several for a CorrelatedEvent."""
    payload = record.WhichOneof("payload")
    if payload is None:
        return set()
    content = getattr(record, payload)
    if isinstance(content, CorrelatedEvent):
        return {_path(event.wf_run_id) for event in content.external_events}
    return {_path(content.id if isinstance(content, WfRun) else _wf_run_id(content.id))}


def _wf_run_id(id: Message) -> WfRunId:
    """Returns the run of an object with this id. The id of a checkpoint contains that of its task."""
    return id.task_run.wf_run_id if "task_run" in id.DESCRIPTOR.fields_by_name else id.wf_run_id  # type: ignore[attr-defined, no-any-return]
