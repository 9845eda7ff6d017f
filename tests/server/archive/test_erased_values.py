"""A restore does not bring back files with values that had been erased by then."""

from __future__ import annotations

import contextlib
import secrets
import time
from pathlib import Path

import pytest

from littlehorse._server.backup.restore.single import restore
from littlehorse._server.storage.data_copy import open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse.model import RunWfRequest, VariableValue
from tests.faults.backups import run_lh
from tests.faults.disks import contains
from tests.faults.soak import specs
from tests.server.archive.ledger import SECONDS, Ledger, Servers
from tests.server.archive.moments import archived_until
from tests.support.driver import eventually

LATER_RUNS = 20


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_restored_server_compacts_erased_values_away(tmp_path: Path) -> None:
    """The archive has the value in its tables, and the erasure in its log. A backup has both in its tables if its
    server has not compacted them yet."""
    value = secrets.token_urlsafe(24)
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger:
        server = servers.start("first", "--shards", "1")
        ledger.connect(server)
        ledger.deploy()
        ledger.stub.PutWfSpec(specs.wf_spec("account", lambda thread: thread.declare_str("key")))
        ledger.stub.RunWf(RunWfRequest(wf_spec_name="account", id="one", variables={"key": VariableValue(str=value)}))
        assert ledger.runs() == {"one"}
        run_lh("backups", "create", tmp_path / "archive", "--follow", address=server.address)
        run_lh("erase", "--where", f"key={value}", address=server.address)
        # RocksDB compacts a table by itself if most of its entries are deletions.
        ledger.start(*map(str, range(LATER_RUNS)))
        moment_ms = time.time_ns() // 1_000_000
        run_lh("backups", "create", tmp_path / "backup", address=server.address)
        archived_until(server.address, moment_ms)
        server.kill()

        restore(tmp_path / "backup", tmp_path / "from-backup")
        with open_stores(DataDir(tmp_path / "from-backup", 1)) as stores:
            assert all(store is not None and store.has_copied_erased_data() for store in stores)
        restore(tmp_path / "archive", tmp_path / "restored", moment_ms)
        assert contains(tmp_path / "restored", [value])
        restored = servers.start("restored")
        eventually(lambda: not contains(restored.data_dir, [value]), "the value leaves the files", SECONDS)
