"""Decisions of a recovery: which shards are lost, and what makes them agree with the others."""

from __future__ import annotations

from typing import Any

import pytest

from littlehorse._server.backup.recovery.links import End, Links, hex_of
from littlehorse._server.backup.recovery.repairs import Repair, plan_repairs
from littlehorse._server.backup.recovery.survey import Survey, require_same_slots
from littlehorse._server.errors import CopyError
from littlehorse._server.internal.command_pb2 import Command, PermitHolder
from littlehorse._server.internal.record_pb2 import (
    AppliedRecord,
    OutboxEntry,
    PermitRecord,
    RunRecord,
    SlotMove,
    SlotTable,
)
from littlehorse.model import NodeRunId, WfRunId

LOST, KEPT, NOW_MS = 0, 1, 5_000
HOLDER = PermitHolder(wf_run_id=WfRunId(id="order"), number=7)


def _links() -> dict[int, Links]:
    """The lost shard has sent 10 messages, and the other one has received 15 from it."""
    lost = AppliedRecord(outbox_sequence=10, received={KEPT: 20})
    return {LOST: Links(hex_of(lost)), KEPT: Links(hex_of(AppliedRecord(outbox_sequence=30, received={LOST: 15})))}


def _permit(other: int, granted: bool, store_key: str = "") -> End:
    record = PermitRecord(holder=HOLDER, granted_ms=int(granted))
    return End("default", "trucks//", hex_of(HOLDER), other, hex_of(record), store_key)


def _messages(repair: Repair) -> list[tuple[int, str | None]]:
    entries = [OutboxEntry.FromString(it[1:]) for key, it in repair.changes.items() if key.startswith(b"O") and it]
    assert [entry.sequence for entry in entries] == list(range(16, 16 + len(entries)))
    return [(it.target_shard, Command.FromString(it.command).receive_message.WhichOneof("message")) for it in entries]


@pytest.mark.parametrize(
    ("run", "pool", "expected"),
    [
        (None, True, [(KEPT, "return_permit")]),
        (None, False, [(KEPT, "return_permit")]),
        (False, None, [(KEPT, "request_permit")]),
        (True, None, [(KEPT, "count_permit")]),
        (False, True, [(LOST, "permit_decision")]),
        (True, False, [(KEPT, "return_permit"), (KEPT, "count_permit")]),
        (True, True, []),
        (False, False, []),
    ],
)
def test_a_working_pool_follows_the_run(run: bool | None, pool: bool | None, expected: list[tuple[int, str]]) -> None:
    """Each side has the permit (True), waits for it (False), or knows nothing of it."""
    links = _links()
    links[LOST].holders = [] if run is None else [_permit(KEPT, run)]
    links[KEPT].permits = [] if pool is None else [_permit(LOST, pool, "50")]
    assert _messages(plan_repairs(links, [LOST], NOW_MS)[LOST]) == expected


@pytest.mark.parametrize(("run", "pool"), [(None, True), (None, False), (False, None), (True, None), (True, False)])
def test_a_lost_pool_is_changed_before_it_starts(run: bool | None, pool: bool | None) -> None:
    """A message could arrive after the one that returns the permit, which would then never be free again."""
    links = _links()
    links[KEPT].holders = [] if run is None else [_permit(LOST, run)]
    links[LOST].permits = [] if pool is None else [_permit(KEPT, pool, "50")]
    changes = plan_repairs(links, [LOST], NOW_MS)[LOST].changes
    [(key, record)] = [it for it in changes.items() if it[0].startswith(b"P")]
    assert (key == b"P") == (pool is not None)
    assert (record and bool(PermitRecord.FromString(record[1:]).granted_ms)) == run


@pytest.mark.parametrize(("source", "sequence", "is_repaired"), [(KEPT, 21, False), (LOST, 9, True)])
def test_only_messages_that_will_arrive_replace_a_repair(source: int, sequence: int, is_repaired: bool) -> None:
    """The receiver drops a message that it has had before."""
    links, holder = _links(), _permit(KEPT, False)
    links[LOST].holders = [holder]
    links[source].messages = [(1 - source, sequence, holder.id)]
    assert bool(_messages(plan_repairs(links, [LOST], NOW_MS)[LOST])) == is_repaired


@pytest.mark.parametrize("run_shard", [LOST, KEPT])
@pytest.mark.parametrize("waits", [True, False])
def test_a_correlation_key_follows_the_run(run_shard: int, waits: bool) -> None:
    """A NodeRun that has gone must not use up an event, and one that waits must be known."""
    links, key_shard, node = _links(), 1 - run_shard, hex_of(NodeRunId(position=1))
    if waits:
        links[run_shard].waits = [End("default", "", node, key_shard)]
    else:
        links[key_shard].waiters = [End("default", "", node, run_shard)]
    kind = "await_correlation" if waits else "stop_awaiting_correlation"
    assert _messages(plan_repairs(links, [LOST], NOW_MS)[LOST]) == [(key_shard, kind)]


def test_overdue_schedules_are_named() -> None:
    """Their runs may exist in other shards."""
    links = _links()
    links[LOST].schedules = [("default/due", NOW_MS, "54", "01"), ("default/later", NOW_MS + 1, "55", "01")]
    repair = plan_repairs(links, [LOST], NOW_MS)[LOST]
    assert (repair.schedules, list(repair.changes)) == (["default/due"], [b"T"])
    assert RunRecord.FromString((repair.changes[b"T"] or b"")[1:]).schedule.catch_up_starts > 10_000


def _answer(*groups: tuple[int, int, list[int]], reaches: tuple[int, ...] = ()) -> dict[str, Any]:
    return {"groups": [[*group, group[2]] for group in groups], "reaches": reaches, "free": 1}


def test_only_shards_without_a_majority_are_lost() -> None:
    """A shard that is electing a leader is not, and its silent server is not removed."""
    plan = {0: [1, 2, 6], 1: [3, 4, 5]}
    answers = {1: _answer((0, 0, plan[0])), 2: _answer((0, 0, plan[0])), 3: _answer((1, 0, plan[1]))}
    survey = Survey(answers, plan, set(range(1, 7)), SlotTable(shards=2))
    assert (survey.lost, survey.removed, survey.new_servers({1: 3})) == ([1], [4, 5], {1: [1, 2, 3]})
    with pytest.raises(CopyError, match="Server 4 still answers"):
        Survey(answers | {1: _answer(reaches=(4,))}, plan, set(range(1, 7)), SlotTable(shards=2))


def test_a_copy_from_before_a_move_of_runs_is_refused() -> None:
    """Moves between other shards do not matter."""
    require_same_slots(0, AppliedRecord(), 3, SlotTable(shards=3, move=SlotMove(source=1, target=2)))
    for table in (SlotTable(shards=4), SlotTable(shards=3, move=SlotMove(source=0, target=2))):
        with pytest.raises(CopyError, match="Runs have moved"):
            require_same_slots(0, AppliedRecord(), 3, table)


@pytest.mark.parametrize(("run_shard", "blob_shard"), [(LOST, KEPT), (KEPT, LOST)])
@pytest.mark.parametrize(("has_it", "knows_it"), [(True, False), (False, True), (True, True)])
def test_a_blob_follows_its_holders(run_shard: int, blob_shard: int, has_it: bool, knows_it: bool) -> None:
    """03/E-9403. A blob that did not know a holder would be deleted too early, and one with a lost holder never."""
    links = _links()
    links[run_shard].blob_holds = [End("default", "ab" * 16, "7", blob_shard)] * has_it
    links[blob_shard].blob_holders = [End("default", "ab" * 16, "7", run_shard)] * knows_it
    links[LOST].blobs = [(b"Tblob".hex(), "01")]
    changes = plan_repairs(links, [LOST], NOW_MS)[LOST].changes
    assert RunRecord.FromString((changes.pop(b"Tblob") or b"")[1:]).blob.leased_at_ms == NOW_MS
    entries = [OutboxEntry.FromString((it or b"")[1:]) for it in changes.values()]
    sent = [(it.target_shard, Command.FromString(it.command).receive_message.hold_blob) for it in entries]
    expected = [] if has_it == knows_it else [(blob_shard, 7, knows_it)]
    assert [(shard, hold.holder, hold.is_released) for shard, hold in sent] == expected
