"""Reads the legal holds of cases, and the history that only they keep, as `legal_holds/` stores them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count

from littlehorse._connection.admin.legal_holds_pb2 import HeldItem, LegalHold
from littlehorse._server.data_services import DataServices
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.search.run_index import Index, RunIndex, read
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.search.tree_lookup import shards_of_tree
from littlehorse._text.run_ids import SIGNATURE_LEDGER_ID
from littlehorse.model import WfRunId
from littlehorse.shard.scan import TimeRange

_HOLDS_ID = "/holds"
_ITEM_ID_PREFIX = "/held-"


def held_roots(index: RunIndex) -> set[str]:
    """Returns the roots of the cases that have a hold."""
    entries = index.entries([index.prefix(Index.LEGAL_HOLD)], TimeRange())
    return {LegalHold.FromString(read(found).id).wf_run_id.id for found in entries}


class StoredCase:
    """The records of one case in the shard that has it."""

    def __init__(self, services: DataServices, index: RunIndex, shard: int, root: str) -> None:
        self._keys, self._index, self._shard = services.keys, index, shard
        self._root_id = WfRunId(id=root)
        self._root = self._record(self._root_id)
        self._holds = self._record_below(_HOLDS_ID).legal_holds

    def _record(self, id: WfRunId) -> RunRecord:
        key = self._keys.run_key(self._index.tenant, id.SerializeToString())
        return RunRecord.FromString(self._index.message(self._shard, key))

    def _record_below(self, id: str) -> RunRecord:
        return self._record(WfRunId(id=id, parent_wf_run_id=self._root_id))

    def exists(self) -> bool:
        """Returns whether a run, a signature or a hold of the case is stored."""
        has_run = self._root.spec_uid or any(child.children or not child.is_deleted for child in self._root.children)
        return bool(has_run or self.in_force or self._record_below(SIGNATURE_LEDGER_ID).signature_ledger.count)

    @property
    def in_force(self) -> list[LegalHold]:
        """The holds that have not been lifted."""
        return list(self._holds.in_force)

    @property
    def all_holds(self) -> list[LegalHold]:
        """The holds in force and the lifted ones, oldest first."""
        return sorted([*self._root.history.lifted_holds, *self.in_force], key=lambda hold: hold.number)

    def items(self, start: int) -> Iterator[tuple[int, HeldItem]]:
        """Yields the history that the holds in force have kept, with its numbers, from the number `start` on."""
        for number in count(max(start, self._holds.expired_before)) if self.in_force else ():
            record = self._record_below(f"{_ITEM_ID_PREFIX}{number}")
            if not record.HasField("held_item"):
                return
            yield number, HeldItem.FromString(record.held_item)


@contextmanager
def open_case(services: DataServices, tenant: str, root: str) -> Iterator[StoredCase | None]:
    """Opens the shard of a case, so that no other shard needs to be available. Gives None if nothing is left of it."""
    for shard in shards_of_tree(services, tenant, WfRunId(id=root)):
        others = [other for other in range(len(services.stores)) if other != shard]
        with open_stores(services, is_exact=True, without=others) as views:
            if (
                shard in views
                and (case := StoredCase(services, RunIndex(services, tenant, views), shard, root)).exists()
            ):
                yield case
                return
    yield None
