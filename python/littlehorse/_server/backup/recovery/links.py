"""Reads what connects a shard with the lost shards: permits of limits, waits for events, blobs, and messages.

Each connection has two ends, a run and a permit pool, a correlation key or a blob, which messages keep in agreement.
Child runs need nothing, since they are in the shard of their parent. Protobuf messages are written in hex, so that the
results can travel between servers as JSON.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import batched
from typing import Any, NamedTuple

from google.protobuf.message import Message

from littlehorse._server.cluster.placement.slot_plan import SLOTS
from littlehorse._server.engine import keys
from littlehorse._server.internal.command_pb2 import Command, PermitHolder, ReceiveMessage
from littlehorse._server.internal.record_pb2 import (
    AppliedRecord,
    LimitState,
    NodeRecord,
    OutboxEntry,
    PermitRecord,
    Reminder,
    RunRecord,
)
from littlehorse._server.search.run_index import with_large_values
from littlehorse._server.storage.stored_state import OUTBOX, OUTBOX_END, read_applied
from littlehorse._server.storage.tree_keys import (
    BLOB_ROOT,
    PERMITS,
    PERMITS_END,
    POOL_ROOT,
    TEXT_END,
    TREES,
    TREES_END,
    tree_id,
    tree_of,
    tree_of_pool,
    without_chunks,
)
from littlehorse.model import CorrelatedEventId, ExternalEventDefId, NodeRunId, WfRunId
from littlehorse.shard.scan import View

KIND_RUN, KIND_MAX = 2, 6
"""Kinds of records in a tree (rust/lh_machine/src/key.rs)."""
BLOB_ID_BYTES, HOLDER_DIGEST_BITS = 16, 52
"""Layout of the ids and the holders of blobs (rust/lh_machine/src/blobs/holders.rs)."""
FORMAT_SPLIT, SPLIT_HEADER_BYTES = 3, 5
"""Format byte and header length of a run with spilled parts (rust/lh_machine/src/run/encoding/archived_parts.rs)."""


@dataclass(frozen=True, slots=True)
class End:
    """One end of a connection."""

    tenant: str
    name: str
    """The name of the pool, the CorrelatedEventId, or the id of the blob."""
    party: str
    """The PermitHolder, the NodeRunId, or the number of the blob's holder."""
    other: int = 0
    """Shard of the other end."""
    record: str = ""
    """For a permit: the PermitRecord that the pool has, or that corresponds to the holder."""
    store_key: str = ""
    """Key of the pool's record."""

    @property
    def id(self) -> str:
        """What both ends, and the messages between them, have in common."""
        return f"{self.party} {self.tenant}/{self.name}"


class UnconfirmedMessage(NamedTuple):
    """A message in the outbox of a shard."""

    target: int
    sequence: int
    connection_id: str
    """Empty if the message belongs to no connection."""


class ArmedSchedule(NamedTuple):
    """A schedule of a lost shard that waits for its next start."""

    name: str
    """The tenant and the id."""
    due_ms: int
    store_key: str
    record: str


@dataclass(slots=True)
class Links:
    """The connections of one shard at one moment."""

    applied: str
    holders: list[End] = field(default_factory=list)
    """Runs and attempts that have or want a permit."""
    permits: list[End] = field(default_factory=list)
    """The other ends of `holders`: the permits and requests that pools have recorded."""
    waits: list[End] = field(default_factory=list)
    """NodeRuns that wait for a correlated event."""
    waiters: list[End] = field(default_factory=list)
    """The other ends of `waits`: the waiting NodeRuns that correlation keys have recorded."""
    blob_holds: list[End] = field(default_factory=list)
    """Records that hold a blob."""
    blob_holders: list[End] = field(default_factory=list)
    """The other ends of `blob_holds`: the holders that blobs have recorded."""
    blobs: list[tuple[str, str]] = field(default_factory=list)
    """Of a lost shard: key and record of all blobs."""
    messages: list[UnconfirmedMessage] = field(default_factory=list)
    pools: list[tuple[str, str]] = field(default_factory=list)
    """Of a lost shard: tenant and name of all pools."""
    schedules: list[ArmedSchedule] = field(default_factory=list)

    @property
    def progress(self) -> AppliedRecord:
        """The record in `applied`."""
        return AppliedRecord.FromString(bytes.fromhex(self.applied))

    @classmethod
    def from_fields(cls, fields: dict[str, Any]) -> Links:
        """Converts parsed JSON."""
        names = ("holders", "permits", "waits", "waiters", "blob_holds", "blob_holders")
        ends = {name: [End(**end) for end in fields[name]] for name in names if name in fields}
        messages = [UnconfirmedMessage(*message) for message in fields["messages"]]
        schedules = [ArmedSchedule(*schedule) for schedule in fields["schedules"]]
        converted: dict[str, Any] = {**fields, **ends, "messages": messages, "schedules": schedules}
        return cls(**converted)


def hex_of(message: Message) -> str:
    """Returns a serialized message in hex."""
    return message.SerializeToString(deterministic=True).hex()


def read_links(
    view: View, shard: int, lost: Collection[int], owners: Sequence[int], check_cancelled: Callable[[], None]
) -> Links:
    """Reads all runs of a shard, and returns its connections that have an end in a lost shard."""
    links = Links(hex_of(read_applied(view)))

    def add(ends: list[End], tenant: str, other_root: str, name: str, party: Message, **details: str) -> None:
        other = owners[keys.shard_of(tenant, other_root, SLOTS)]
        if other != shard and (shard in lost or other in lost):
            ends.append(End(tenant, name, hex_of(party), other, **details))

    for key, value in without_chunks(view, TREES, TREES_END):
        if not _is_run(key):
            continue
        check_cancelled()
        (tenant, root), record = tree_id(tree_of(key)), _decode(with_large_values(keys, view, key, value))
        for pool, permit in _held_permits(record):
            add(links.holders, tenant, POOL_ROOT.decode() + pool, pool, permit.holder, record=hex_of(permit))
        for wait in record.registrations:
            node = NodeRunId(wf_run_id=record.wf_run.id)
            node.thread_run_number, node.position = wait.place.thread_run_number, wait.place.position
            add(links.waits, tenant, f"{wait.id.external_event_def_id.name}/{wait.id.key}", hex_of(wait.id), node)
        for node in record.correlation.waiting:
            add(links.waiters, tenant, _root_of(node.wf_run_id), _event_id(root), node)
        for ends, blob_end in _blob_ends(links, key, record, owners):
            if blob_end.other != shard and (shard in lost or blob_end.other in lost):
                ends.append(blob_end)
        if shard in lost and record.HasField("blob"):
            links.blobs.append((key.hex(), value.hex()))
        if shard in lost and record.HasField("schedule") and record.armed_ms:
            links.schedules.append(ArmedSchedule(f"{tenant}{root}", record.armed_ms, key.hex(), value.hex()))
    pools = set()
    for key, value in view.scan(PERMITS, PERMITS_END):
        (tenant, root), permit = tree_id(tree_of_pool(key)), PermitRecord.FromString(value[1:])
        pool = root.removeprefix(POOL_ROOT.decode())
        pools.add((tenant, pool))
        if permit.HasField("holder") and not permit.has_ended and not permit.held_until_ms:
            run = _root_of(permit.holder.wf_run_id)
            add(links.permits, tenant, run, pool, permit.holder, record=hex_of(permit), store_key=key.hex())
    links.pools = sorted(pools) if shard in lost else []
    for _, value in view.scan(OUTBOX, OUTBOX_END):
        entry = OutboxEntry.FromString(value[1:])
        command = Command.FromString(entry.command)
        end = _end_of(command.tenant, command.receive_message)
        links.messages.append(UnconfirmedMessage(entry.target_shard, entry.sequence, end.id if end else ""))
    return links


def _blob_ends(links: Links, key: bytes, record: RunRecord, owners: Sequence[int]) -> Iterator[tuple[list[End], End]]:
    """Yields the blobs that a record holds, or the holders of a blob, each with the list to which it belongs."""
    tenant, root = tree_id(tree_of(key))
    for id in (bytes(it).hex() for it in batched(record.history.held_blobs, BLOB_ID_BYTES, strict=True)):
        other = owners[keys.shard_of(tenant, BLOB_ROOT.decode() + id, SLOTS)]
        yield links.blob_holds, End(tenant, id, str(keys.blob_holder(key)), other)
    for holder in record.blob.holders:
        if (slot := holder >> HOLDER_DIGEST_BITS) < SLOTS:  # the others are messages
            yield links.blob_holders, End(tenant, root.removeprefix(BLOB_ROOT.decode()), str(holder), owners[slot])


def _is_run(key: bytes) -> bool:
    """Returns whether a key is that of a run's own record. The ids of child runs, if any, precede its kind."""
    position = len(tree_of(key))
    while key[position] > KIND_MAX:
        position = key.index(TEXT_END, position) + len(TEXT_END)
    return key[position] == KIND_RUN


def _decode(value: bytes) -> RunRecord:
    """Parses a record without its spilled parts, which have nothing that waits."""
    return RunRecord.FromString(value[SPLIT_HEADER_BYTES if value[0] == FORMAT_SPLIT else 1 :])


def _root_of(id: WfRunId) -> str:
    return _root_of(id.parent_wf_run_id) if id.HasField("parent_wf_run_id") else id.id


def _event_id(root: str) -> str:
    definition, _, key = root.partition("/")
    return hex_of(CorrelatedEventId(key=key, external_event_def_id=ExternalEventDefId(name=definition)))


def _held_permits(record: RunRecord) -> Iterator[tuple[str, PermitRecord]]:
    """Yields the permits that a run and its attempts have or want, as their pools should have them."""
    run = record.wf_run.id
    states: list[tuple[LimitState, PermitHolder]] = [
        (thread.limits.state, PermitHolder(wf_run_id=run)) for thread in record.threads if thread.limits.state.permits
    ]
    for node in record.nodes:
        tasks: dict[int | None, NodeRecord | Reminder] = {None: node, **{it.event_number: it for it in node.reminders}}
        for reminder, task in tasks.items():
            if task.task_state.limits.permits:
                holder = PermitHolder(wf_run_id=run, reminder=reminder, task_def_name=task.task_run.task_def_id.name)
                holder.thread_run_number, holder.position = (
                    node.node_run.id.thread_run_number,
                    node.node_run.id.position,
                )
                states.append((task.task_state.limits, holder))
    for state, holder in states:
        for held in state.permits:
            holder.number = held.number
            order = state.order if state.HasField("order") else None
            yield held.pool, PermitRecord(holder=holder, order=order, granted_ms=int(held.is_granted))


def _end_of(tenant: str, message: ReceiveMessage) -> End | None:
    """Returns the connection that a message changes."""
    kind = message.WhichOneof("message")
    if kind in ("request_permit", "permit_decision", "return_permit", "count_permit"):
        content = getattr(message, kind)
        return End(tenant, content.pool, hex_of(content.holder))
    if kind in ("await_correlation", "stop_awaiting_correlation"):
        # A NodeRun has one key, which a delivery does not name.
        return End(tenant, "", hex_of(getattr(message, kind).node_run_id))
    if kind == "hold_blob":
        return End(tenant, message.hold_blob.id.hex(), str(message.hold_blob.holder))
    if kind == "deliver_correlated_event":
        event = message.deliver_correlated_event.event
        node = NodeRunId(
            wf_run_id=event.id.wf_run_id, thread_run_number=event.thread_run_number, position=event.node_run_position
        )
        return End(tenant, "", hex_of(node))
    return None
