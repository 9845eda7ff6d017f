"""A recovery reads both ends of each connection between shards from real stores."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest

from littlehorse import _core
from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._server.backup.recovery.links import read_links
from littlehorse._server.backup.recovery.repairs import plan_repairs
from littlehorse._server.cluster.placement.slot_plan import SLOTS
from littlehorse._server.storage.data_copy import open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.stored_state import OUTBOX
from littlehorse.model import RunWfRequest, ScheduleWfRequest, VariableValue
from tests.server.archive.ledger import PERMITS, SECONDS, Ledger, Servers
from tests.support.driver import eventually

SHARDS, ORDERS, RUNNING, PAID = 3, 30, 20, 8
FAR_FUTURE_MS = 1 << 60


@pytest.mark.timeout(300)
def test_shards_that_agree_need_no_repair(tmp_path: Path) -> None:
    """A misread end would be taken for a lost one, and its permit returned or its wait ended."""
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger:
        server = servers.start("data", "--shards", str(SHARDS), has_small_log=False)
        ledger.connect(server)
        ledger.deploy()
        ledger.admin.call("PutLimit", Limit(name="orders", workflow="order", running=RUNNING), SECONDS)
        for number in range(ORDERS):
            # The first runs have permits. Some keys have a slash, or are large values.
            key = f"k/{number}" + "x" * (40_000 if number == PAID else 0)
            request = RunWfRequest(wf_spec_name="order", id=f"run-{number}", variables={"key": VariableValue(str=key)})
            ledger.stub.RunWf(request)
            expected = (min(number + 1, RUNNING), max(number + 1 - RUNNING, 0))
            eventually(lambda expected=expected: ledger.permits() == expected, "it is counted", SECONDS)  # type: ignore[misc]
        ledger.pay(*(f"k/{number}" for number in range(PAID)))
        expected = (RUNNING + PERMITS, ORDERS - RUNNING + PAID - PERMITS)
        eventually(lambda: ledger.permits() == expected, "the tasks are counted", SECONDS)
        variables = {"key": VariableValue(str="yearly")}
        ledger.stub.ScheduleWf(
            ScheduleWfRequest(id="yearly", wf_spec_name="order", cron_expression="0 0 29 2 *", variables=variables)
        )
        assert server.terminate() == 0
    lost, owners, links = range(SHARDS), [slot % SHARDS for slot in range(SLOTS)], {}
    with open_stores(DataDir(server.data_dir, SHARDS)) as stores:
        for shard, store in enumerate(stores[:-1]):
            assert store is not None
            with store.view() as view:
                links[shard] = read_links(view, shard, lost, owners, lambda: None)

    def ids(name: str) -> set[str]:
        return {end.id for it in links.values() for end in getattr(it, name)}

    assert ids("holders") == ids("permits")
    assert ids("waits") == ids("waiters")
    assert len(ids("holders")) > ORDERS // 2
    assert len(ids("waits")) > 1
    for shard, repair in plan_repairs(links, lost, FAR_FUTURE_MS).items():
        assert [key[:1] for key in repair.changes] == [OUTBOX] * len(links[shard].pools)

    [(shard, (name, _, key, record))] = [(shard, it) for shard in lost for it in links[shard].schedules]
    progress = links[shard - 1 if shard else 1].progress
    progress.received[shard] = links[shard].progress.outbox_sequence + 1
    links[shard - 1 if shard else 1].applied = progress.SerializeToString().hex()
    repair = plan_repairs(links, lost, FAR_FUTURE_MS)[shard]
    assert repair.schedules == [name] == ["default/yearly"]
    assert _core.schedule_row(repair.changes[bytes.fromhex(key)] or b"") == _core.schedule_row(bytes.fromhex(record))
