"""Decides how shards that have gone back in time come to agree with the others again: a pure function.

For example, a run in a restored shard may still wait for a permit that a pool in another shard has already granted.
Where the two ends of such a connection (see `links.py`) disagree, the run counts as right, and the other end is made
to follow it.

All changes are written to the lost shards before they start. Their own pools are changed directly, so that no message
of another shard overtakes the change. Everything else is changed by messages that are put into their outboxes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from littlehorse._server.backup.recovery.links import End, Links
from littlehorse._server.internal.command_pb2 import (
    AwaitCorrelation,
    Command,
    CountPermit,
    HoldBlob,
    PermitDecision,
    ReceiveMessage,
    RequestPermit,
    ReturnPermit,
    StopAwaitingCorrelation,
)
from littlehorse._server.internal.record_pb2 import AppliedRecord, Blob, PermitRecord, RunRecord, Schedule
from littlehorse._server.storage.stored_state import Changes, outbox_entry
from littlehorse._server.storage.tree_keys import permit_key
from littlehorse.model import CorrelatedEventId, NodeRunId
from littlehorse.shard.scan import FORMAT

NOT_A_START = -1
"""`PermitRecord.started_ms` of a holder that does not count for the period of its limit."""
MANY_STARTS = 1 << 30
"""A number of late starts after which a schedule skips the missed ones, and reports that."""
PLAIN_FORMATS = ("01", "02")
"""First byte, in hex, of records that consist of one message."""


@dataclass(slots=True)
class Repair:
    """The changes of one lost shard."""

    shard: int
    applied: AppliedRecord
    has_lost_messages: bool
    """Whether other shards have received messages that this shard, in its earlier state, has not sent yet."""
    changes: Changes = field(default_factory=dict)
    schedules: list[str] = field(default_factory=list)
    """The schedules whose next start may have happened already."""

    def send(self, target: int, tenant: str, message: ReceiveMessage) -> None:
        """Adds a message to the outbox."""
        self.applied.outbox_sequence += 1
        message.source_shard, message.sequence = self.shard, self.applied.outbox_sequence
        self.changes.update([outbox_entry(target, message.sequence, Command(tenant=tenant, receive_message=message))])

    def put_permit(self, end: End, record: PermitRecord) -> None:
        """Replaces the record of a pool, or adds one."""
        self.applied.queue_sequence += 1
        key = bytes.fromhex(end.store_key) or permit_key(end.tenant, end.name, self.applied.queue_sequence)
        self.changes[key] = FORMAT + record.SerializeToString()


def plan_repairs(links: Mapping[int, Links], lost: Collection[int], now_ms: int) -> dict[int, Repair]:
    """Returns the changes of the lost shards, given the links of all run shards."""
    progress = {shard: it.progress for shard, it in links.items()}
    in_flight = {
        id
        for source, it in links.items()
        for target, sequence, id in it.messages
        if target not in progress or sequence > progress[target].received.get(source, 0)
    }
    repairs = {}
    for shard in lost:
        applied, received = links[shard].progress, max(it.received.get(shard, 0) for it in progress.values())
        repairs[shard] = Repair(shard, applied, received > applied.outbox_sequence)
        # Other shards would drop messages with the numbers of lost ones as repetitions.
        applied.outbox_sequence = max(applied.outbox_sequence, received)
    for shard, holder, permit in _pairs(links, "holders", "permits"):
        if not any(end.id in in_flight for end in (holder, permit) if end is not None):
            _repair_permit(repairs, shard, holder, permit, now_ms)
    for shard, wait, waiter in _pairs(links, "waits", "waiters"):
        end = wait or waiter
        # The messages of a wait are identified without the name of its key, as in `links._end_of`.
        if end is not None and not (wait and waiter) and replace(end, name="").id not in in_flight:
            key_shard = end.other if wait else shard
            sender = repairs.get(shard) or repairs[end.other]
            sender.send(key_shard, end.tenant, _correlation_message(end, waits=wait is not None))
    for shard, hold, holder in _pairs(links, "blob_holds", "blob_holders"):
        if (end := hold or holder) is not None and not (hold and holder) and end.id not in in_flight:
            change = HoldBlob(id=bytes.fromhex(end.name), holder=int(end.party), is_released=hold is None)
            sender = repairs.get(shard) or repairs[end.other]
            sender.send(end.other if hold else shard, end.tenant, ReceiveMessage(hold_blob=change))
    for shard, repair in repairs.items():
        # A new lease keeps each blob until these messages have arrived. Protobuf merges it into the record.
        lease = RunRecord(blob=Blob(leased_at_ms=now_ms)).SerializeToString()
        repair.changes.update((bytes.fromhex(key), bytes.fromhex(it) + lease) for key, it in links[shard].blobs)
        # A pool grants permits only when it gets a message, so each pool is sent one.
        for tenant, pool in links[shard].pools:
            repair.send(shard, tenant, ReceiveMessage(count_permit=CountPermit(pool=pool)))
        _limit_overdue_starts(repair, links[shard], now_ms)
    return repairs


class _Connection(NamedTuple):
    """Both ends of a connection, and the shard of the first end that exists."""

    shard: int
    first: End | None
    second: End | None


def _pairs(links: Mapping[int, Links], first: str, second: str) -> Iterator[_Connection]:
    """Yields both ends of each connection, preceded by the shard of the first end that exists.

    `first` and `second` name fields of `Links`. A missing end is None.
    """
    firsts, seconds = (
        {end.id: (shard, end) for shard, it in links.items() for end in getattr(it, name)} for name in (first, second)
    )
    for id, (shard, end) in firsts.items():
        yield _Connection(shard, end, seconds[id][1] if id in seconds else None)
    for id, (shard, end) in seconds.items():
        if id not in firsts:
            yield _Connection(shard, None, end)


def _repair_permit(
    repairs: Mapping[int, Repair], shard: int, holder: End | None, permit: End | None, now_ms: int
) -> None:
    """Makes a pool agree with a run. `shard` is that of `holder`, or of `permit` if there is none."""
    if holder is None:
        assert permit is not None, "a connection has an end"
        if shard in repairs:
            repairs[shard].changes[bytes.fromhex(permit.store_key)] = None
        else:
            record = _record(permit)
            returned = ReturnPermit(pool=permit.name, holder=record.holder, has_started=record.started_ms > 0)
            repairs[permit.other].send(shard, permit.tenant, ReceiveMessage(return_permit=returned))
        return
    held, known = _record(holder), None if permit is None else _record(permit)
    pool, pool_shard = holder.name, holder.other
    if known is not None and bool(known.granted_ms) == bool(held.granted_ms):
        return
    sender = repairs.get(shard) or repairs[pool_shard]
    if known is not None and known.granted_ms:
        # A grant without the number of its limit is returned, and requested again ahead of the others.
        granted = PermitDecision(pool=pool, holder=held.holder)
        sender.send(shard, holder.tenant, ReceiveMessage(permit_decision=granted))
    elif pool_shard in repairs:
        held.requested_ms = now_ms
        if held.granted_ms:
            held.granted_ms, held.started_ms, held.was_running = now_ms, NOT_A_START, True
        repairs[pool_shard].put_permit(permit or holder, held)
        repairs[pool_shard].send(pool_shard, holder.tenant, ReceiveMessage(count_permit=CountPermit(pool=pool)))
    elif held.granted_ms:
        if known is not None:
            returned = ReturnPermit(pool=pool, holder=held.holder)
            sender.send(pool_shard, holder.tenant, ReceiveMessage(return_permit=returned))
        counted = CountPermit(pool=pool, holder=held.holder, since_ms=now_ms)
        sender.send(pool_shard, holder.tenant, ReceiveMessage(count_permit=counted))
    else:
        request = RequestPermit(pool=pool, holder=held.holder, order=held.order if held.HasField("order") else None)
        sender.send(pool_shard, holder.tenant, ReceiveMessage(request_permit=request))


def _record(end: End) -> PermitRecord:
    return PermitRecord.FromString(bytes.fromhex(end.record))


def _correlation_message(end: End, *, waits: bool) -> ReceiveMessage:
    id, node = CorrelatedEventId.FromString(bytes.fromhex(end.name)), NodeRunId.FromString(bytes.fromhex(end.party))
    if waits:
        return ReceiveMessage(await_correlation=AwaitCorrelation(id=id, node_run_id=node))
    return ReceiveMessage(stop_awaiting_correlation=StopAwaitingCorrelation(id=id, node_run_id=node))


def _limit_overdue_starts(repair: Repair, links: Links, now_ms: int) -> None:
    """Lets schedules make only the first of the starts that they may have sent to other shards already."""
    for name, due_ms, key, record in links.schedules:
        if repair.has_lost_messages and due_ms <= now_ms:
            repair.schedules.append(name)
            if record.startswith(PLAIN_FORMATS):
                # Protobuf merges an appended message into the record, so the record need not be parsed.
                skips = RunRecord(schedule=Schedule(catch_up_starts=MANY_STARTS)).SerializeToString()
                repair.changes[bytes.fromhex(key)] = bytes.fromhex(record) + skips
