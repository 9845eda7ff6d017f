"""Implements FindWfRunsByValue: reads every record of the tenant, then its change feed (07/T-11).

The request names a person by a variable and its value, such as an e-mail address. An object is a match if it is about
that person, and is then erased. An object that contains the value in another way is a mention, and is erased only with
`with_mentions`. A key here is a correlation key, unless it is that of a record; its readers receive its events.

Only runs whose bytes contain the value, and runs of Python workflows, are parsed, one record at a time.

The search reads the trees of all shards (`_Page.add_trees`), and then their change feeds (`_Page.add_changes`). A
bookmark is `SHARD.KEY` in the first pass and `fSHARD.NUMBER` in the second, with the key or number in hexadecimal.
Nothing is deleted here: "erased" means that the response lists an object for deletion. A *place* says where an object
has the value, and is empty if the object lacks it. A run is *chosen* if the request names it, or an ancestor is erased.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from itertools import count, groupby, takewhile
from typing import NamedTuple

from google.protobuf.message import Message

from littlehorse._connection.admin.admin_pb2 import FindWfRunsByValueRequest, FindWfRunsByValueResponse
from littlehorse._connection.admin.legal_holds_pb2 import HeldItem
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._server.data_services import Call
from littlehorse._server.errors import invalid
from littlehorse._server.internal.record_pb2 import Changes, Correlation, NodeRecord, RunRecord
from littlehorse._server.rpc.runs.erasure import series, server_records
from littlehorse._server.rpc.runs.erasure.feed_records import feed_records, runs_in
from littlehorse._server.rpc.runs.erasure.matching import Evidence, Subject
from littlehorse._server.rpc.runs.erasure.recording import path_of_key
from littlehorse._server.rpc.runs.erasure.signed_cases import signed_roots
from littlehorse._server.search.run_index import RunIndex, open_index, whole_record, with_large_values
from littlehorse._server.search.store_views import SEARCH_SECONDS
from littlehorse._server.search.tree_lookup import count_shards_with_runs
from littlehorse._server.services import Services
from littlehorse._server.storage.tree_keys import without_blobs
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    Checkpoint,
    CorrelatedEventId,
    ExternalEventDefId,
    OutputTopicRecord,
    ScheduledWfRunId,
    WfRun,
    WfRunId,
    WorkflowEvent,
)
from littlehorse.shard.scan import View

# A page of the search ends after this time or this number of objects, at the end of a tree of runs.
PAGE_SECONDS = 10.0
PAGE_RUNS = 500
# First character of a bookmark in the change feed.
_FEED = "f"
# Marks the records of Python workflows. They are always parsed, because their stored objects may be compressed.
_ACTIVATION = ACTIVATION_NODE.encode()
_MESSAGES: dict[str, type[Message]] = {
    kind.DESCRIPTOR.full_name: kind for kind in (RunRecord, NodeRecord, WorkflowEvent, Checkpoint)
}


def find(services: Services, call: Call, request: FindWfRunsByValueRequest) -> FindWfRunsByValueResponse:
    """Returns a page of the objects that are about the person, with all runs below them, and those that mention the
    value. An object can be in several pages."""
    response = next_page(services, call.tenant, request)
    response.signed_roots.extend(signed_roots(services, call.tenant, response.wf_runs))
    return response


def next_page(services: Services, tenant: str, request: FindWfRunsByValueRequest) -> FindWfRunsByValueResponse:
    """Like `find`, without the signed cases."""
    page = _Page(services, tenant, request)
    if not request.bookmark:
        page.response.records.extend(server_records.describe(services, tenant, page.subject))
    shard, position = _parse_bookmark(request.bookmark.removeprefix(_FEED))
    if not request.bookmark.startswith(_FEED):
        for number in _shards(services, shard):
            if (end := page.add_trees(number, position if number == shard else b"")) is not None:
                page.response.bookmark = f"{number}.{end.hex()}"
                return page.response
        shard, position = 0, b""
    for number in _shards(services, shard):
        if (next_change := page.add_changes(number, int.from_bytes(position) if number == shard else 0)) is not None:
            page.response.bookmark = f"{_FEED}{number}.{next_change.to_bytes(8).hex()}"
            break
    return page.response


def _shards(services: Services, first: int) -> Iterator[int]:
    """Yields the run shards. A shard may be added meanwhile, and get runs before their present shard is read."""
    return takewhile(lambda number: number < count_shards_with_runs(services), count(first))


def _parse_bookmark(text: str) -> tuple[int, bytes]:
    shard, _, position = text.partition(".")
    try:
        return int(shard or "0"), bytes.fromhex(position)
    except ValueError as error:
        raise invalid("bookmark must come from the previous response.") from error


class _Reported(NamedTuple):
    """An object in the response."""

    kind: str
    serialized_id: bytes
    is_erased: bool
    is_shared_key: bool


class _Page:
    """One response while it is being filled."""

    def __init__(self, services: Services, tenant: str, request: FindWfRunsByValueRequest) -> None:
        self.subject = Subject(request.variable, request.value)
        self.response = FindWfRunsByValueResponse()
        self._services = services
        self._tenant = tenant
        self._with_mentions = request.with_mentions
        self._chosen = {run_name(id) for id in request.wf_runs}
        self._until = time.monotonic() + PAGE_SECONDS
        self._reported: set[_Reported] = set()
        # Serialized ids of the correlation keys that a change of the person has led to.
        self._changed_keys: set[bytes] = set()
        # Whether the readers of keys and their ancestors are erased, by their names.
        self._erased: dict[str, bool] = {}
        # Serialized ids of the keys whose readers have been added.
        self._keys_with_readers: set[bytes] = set()

    @property
    def _is_full(self) -> bool:
        return time.monotonic() > self._until or len(self._reported) >= PAGE_RUNS

    def add_trees(self, shard: int, start: bytes) -> bytes | None:
        """Examines the trees of a shard from a key on. Returns the key of the next tree if the page is full."""
        keys = self._services.keys
        prefix = keys.trees_prefix(self._tenant)
        self._services.engine.flush(shard)
        # The runs of the present tree that are erased.
        root, erased = None, set[tuple[str, ...]]()
        with (
            open_index(self._services, self._tenant) as index,
            self._services.stores[shard].view(time.monotonic() + SEARCH_SECONDS) as view,
        ):
            # Ids are text without the byte 0xFF.
            records = without_blobs(view, start or prefix, prefix + b"\xff")
            for path, of_run in groupby(records, key=lambda record: tuple(keys.run_path_of(record[0]))):
                if path[0] != root:
                    if root is not None and self._is_full:
                        return next(of_run)[0]
                    root, erased = path[0], set()
                is_chosen = "_".join(path) in self._chosen or any(path[:end] in erased for end in range(1, len(path)))
                is_examined = is_chosen or any(self._may_have_subject(view, key, value) for key, value in of_run)
                if is_examined and self._add_run(index, view, path, is_chosen=is_chosen):
                    erased.add(path)
        return None

    def _may_have_subject(self, view: View, key: bytes, record: bytes) -> bool:
        """Returns False if a stored record cannot contain the value.

        It needs its large values for that, because the value may be divided between the records of their slices.
        """
        whole = with_large_values(self._services.keys, view, key, record)
        return self.subject.may_be_in(key + whole) or _ACTIVATION in whole

    def _add_run(self, index: RunIndex, view: View, path: tuple[str, ...], *, is_chosen: bool) -> bool:
        """Examines the records of a run, a schedule or a correlation key. Returns whether it is erased."""
        id, evidence = id_of(path), Evidence(self.subject)
        owner: tuple[str, Message] | None = None
        correlation: Correlation | None = None
        received: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
        for message in self._messages(view, id):
            evidence.add(message)
            if isinstance(message, RunRecord):
                owner = object_in(message, id)
                correlation = message.correlation if message.HasField("correlation") else None
                if message.HasField("held_item"):  # an earlier part of a run that a legal hold keeps
                    evidence.add(item := HeldItem.FromString(message.held_item))
                    owner = "wf_run", item.wf_run_id
            if isinstance(message, RunRecord | NodeRecord):
                for definition, key, guid in series.received_events(message):
                    received[definition, key].add(guid)
        if owner is None:
            return is_chosen
        if correlation is not None and evidence.place:
            self._add_readers(index, correlation)
        if correlation is not None and any(theirs := series.ownership(self.subject, correlation)):
            return self._report_key(correlation.event.id, correlation, evidence.place, is_match=all(theirs))
        is_erased = self._report(*owner, evidence.place, is_match=is_chosen or evidence.is_match)
        for (definition, key), guids in received.items() if is_erased else []:
            event = CorrelatedEventId(key=key, external_event_def_id=ExternalEventDefId(name=definition))
            self._add_key(index, event, "an event that a deleted run has received", guids)
        return is_erased

    def _add_key(self, index: RunIndex, id: CorrelatedEventId, place: str, received: Collection[str] = ()) -> None:
        """Adds a key that has or had an event of the person. It is erased unless it has any other event now.

        An event that an erased run has `received` counts as the person's, unless a run that stays reads the key too.
        """
        messages = self._find_messages(index, id_of(path_of_key(id)))
        correlation = next((it.correlation for it in messages if isinstance(it, RunRecord)), Correlation())
        if received and any(self._surviving_run(index, it) is not None for it in series.readers(correlation)):
            received = ()
        self._add_readers(index, correlation)
        self._report_key(id, correlation, place, is_match=all(series.ownership(self.subject, correlation, received)))

    def _add_readers(self, index: RunIndex, correlation: Correlation) -> None:
        """Adds the open runs that stay, and would miss events if the key were deleted."""
        if (key := correlation.event.id.SerializeToString()) in self._keys_with_readers:
            return
        self._keys_with_readers.add(key)
        for id in series.readers_behind(correlation):
            if (run := self._surviving_run(index, id)) is not None and not run.HasField("end_time"):
                self.response.readers.add(key=correlation.event.id, wf_run=id)

    def _surviving_run(self, index: RunIndex, id: WfRunId) -> WfRun | None:
        """Returns a run, which may belong to another page; None if it does not exist or is erased."""
        record = index.find_run_record(id)
        row = None if record is None else self._services.keys.run_row(record)
        return None if row is None or self._is_erased(index, id) else WfRun.FromString(row.wf_run)

    def _is_erased(self, index: RunIndex, id: WfRunId) -> bool:
        if (name := run_name(id)) not in self._erased:
            evidence = Evidence(self.subject)
            for message in self._find_messages(index, id):
                evidence.add(message)
            self._erased[name] = (
                name in self._chosen
                or evidence.is_match
                or (self._with_mentions and bool(evidence.place))
                or (id.HasField("parent_wf_run_id") and self._is_erased(index, id.parent_wf_run_id))
            )
        return self._erased[name]

    def _report_key(self, id: CorrelatedEventId, correlation: Correlation, place: str, *, is_match: bool) -> bool:
        if is_match:
            name = f"{id.key}/{id.external_event_def_id.name}"
            self.response.examined_ms[name] = correlation.event.created_at.ToMilliseconds()
        return self._report("correlated_event", id, place, is_match=is_match, is_shared=True)

    def _find_messages(self, index: RunIndex, id: WfRunId) -> Iterator[Message]:
        return (it for shard in index.shards for it in self._messages(index.view(shard), id))

    def _messages(self, view: View, id: WfRunId) -> Iterator[Message]:
        keys = self._services.keys
        prefix = keys.run_key(self._tenant, id.SerializeToString())[:-1]
        # The records of a run have keys that differ in their kind, which is less than any character of an id.
        for key, record in view.scan(prefix, prefix + b" "):
            found = keys.message_in(key, whole_record(keys, view, key, record))
            if found is not None:
                yield _MESSAGES[found[0]].FromString(found[1])

    def add_changes(self, shard: int, start: int) -> int | None:
        """Examines the change feed of a shard from a number on. Returns the next number if the page is full.

        The feed keeps the changes of runs that have been deleted.
        """
        with (
            open_index(self._services, self._tenant) as index,
            self._services.stores[shard].view(time.monotonic() + SEARCH_SECONDS) as view,
        ):
            exists: dict[str, bool] = {}
            for number, record in feed_records(self._services, view, self._tenant, start):
                if number > start and self._is_full:
                    return number
                for change in Changes.FromString(record).changes if self.subject.may_be_in(record) else []:
                    self._add_change(index, change.execution, exists)
        return None

    def _add_change(self, index: RunIndex, change: OutputTopicRecord, exists: dict[str, bool]) -> None:
        evidence = Evidence(self.subject)
        evidence.add(change)
        if not evidence.place:
            return
        place = f"the change feed, {evidence.place}"
        if change.HasField("correlated_event"):
            key = change.correlated_event.id
            if not evidence.is_match:
                self._report("correlated_event", key, place, is_match=False)
            elif key.SerializeToString() not in self._changed_keys:
                self._changed_keys.add(key.SerializeToString())
                self._add_key(index, key, place)
            return
        [id] = runs_in(change)
        name = run_name(id)
        if name not in exists:
            exists[name] = index.find_run_record(id) is not None
        # The records of a run say more than one change does, and its id may have been used again.
        self._report("wf_run", id, place, is_match=name in self._chosen or (evidence.is_match and not exists[name]))

    def _report(self, kind: str, id: Message, place: str, *, is_match: bool, is_shared: bool = False) -> bool:
        """Adds an object to the response, unless it lacks the value. Returns whether it is erased."""
        is_erased = is_match or (self._with_mentions and bool(place))
        key = _Reported(kind, id.SerializeToString(), is_erased, is_shared and not is_erased)
        if (is_erased or place) and key not in self._reported:
            self._reported.add(key)
            if is_erased:
                getattr(self.response, f"{kind}s").append(id)
            else:
                getattr(self.response.mentions.add(place=place, is_shared=is_shared), kind).CopyFrom(id)
        return is_erased


def id_of(path: Iterable[str]) -> WfRunId:
    """Returns the id of the record with these ids, from the root of its tree on."""
    root, *below = path
    id = WfRunId(id=root)
    for part in below:
        id = WfRunId(id=part, parent_wf_run_id=id)
    return id


def object_in(record: RunRecord, id: WfRunId) -> tuple[str, WfRunId | CorrelatedEventId | ScheduledWfRunId] | None:
    """Returns the kind and the id of the object of a record, as in a ValueMention.

    None if the record only refers to runs: to runs that wait for a key, or to the children of a deleted run.
    """
    if record.HasField("schedule"):
        return "schedule", ScheduledWfRunId(id=record.schedule.command.request.id)
    if record.HasField("correlation"):
        return ("correlated_event", record.correlation.event.id) if record.correlation.HasField("event") else None
    # Erasing a ledger empties its changes, but it stays for as long as other signatures need it.
    changes = (change for kept in record.signature_ledger.changes for change in kept.changes)
    has_signature_data = record.HasField("kept_signature") or any(change.principal for change in changes)
    return ("wf_run", id) if record.spec_uid or record.external_events or has_signature_data else None
