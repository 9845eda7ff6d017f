"""Damaged tables: the running server detects them, and `lh doctor --salvage` saves the undamaged data."""

import contextlib
import shutil
from pathlib import Path

import grpc
import pytest

from littlehorse._server.app import EXIT_CONFIG
from littlehorse.model import ExternalEventDefId, PutExternalEventRequest, SearchWfRunRequest, WfRunId
from littlehorse.shard.scrubber import StoreScrubber
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_errors import StoreUnavailable
from littlehorse.shard.store_options import TABLES_PER_MERGE
from littlehorse.utils import to_variable_value
from littlehorse.workflow import WorkflowThread
from tests.faults.backups import all_runs, lh, run_lh
from tests.faults.data_dirs import DataDirs, doctor, flip, forget_tables, server_on, table_list, tables
from tests.faults.script import Script
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess, eventually


def test_a_running_server_detects_damage(data_dirs: DataDirs, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """The server checks data that no call reads, and reports damage in the log and by `Store.damage`."""
    data_dir = tmp_path / "data"
    shutil.copytree(data_dirs["late"], data_dir)
    table = tables(data_dir)[-1]
    flip(table, table.stat().st_size // 2)
    stores = [Store(data_dir / part, StoreMemory.share(0, 2)) for part in ("shards/0", "meta")]
    watch = StoreScrubber(stores)
    watch.start()
    try:
        damage = eventually(lambda: stores[0].damage, "the damage is found")
        assert "is damaged" in damage
        assert stores[1].damage is None
        eventually(lambda: damage in caplog.text, "the log names it")
    finally:
        watch.stop()
        for store in stores:
            store.close()


def have_tables_merged(path: Path) -> None:
    """Adds tables to a store until RocksDB merges them all, including the damaged one."""
    store = Store(path, StoreMemory.share(0, 1))
    ((key, value),) = store.scan(b"", b"\xff", 1)
    with contextlib.suppress(StoreUnavailable):
        for _ in range(TABLES_PER_MERGE):
            batch = store.new_batch()
            batch.put(key, value)
            store.write(batch)
            store.persist()
        store.close()


def test_undamaged_data_is_salvaged(data_dirs: DataDirs, tmp_path: Path) -> None:
    """03/E-1495: a damaged block stops the server when its table is merged.

    Only the runs in it are lost and listed. All other runs are there and continue.
    """
    data_dir, saved = tmp_path / "data", tmp_path / "saved"
    shutil.copytree(data_dirs["killed"], data_dir)
    server, script = server_on(tmp_path / "whole"), Script(first=1000)
    shutil.copytree(data_dirs["killed"], tmp_path / "whole")
    script.connect(server.start())
    runs = set(all_runs(script.stub))
    server.kill()

    table = tables(data_dir)[-1]
    flip(table, table.stat().st_size // 2)
    assert doctor(data_dir).returncode == 1
    have_tables_merged(data_dir / "shards/0")
    server = server_on(data_dir)
    with contextlib.suppress(AssertionError):
        server.start()
    assert server.process.wait(DEADLINE_SECONDS) == EXIT_CONFIG
    assert "restore the whole data directory from a backup, or save the undamaged data" in server.log()
    outcome = lh("doctor", data_dir, "--salvage", saved)
    assert outcome.returncode == 0, outcome.stdout + outcome.stderr
    lost = {line.removeprefix("lost  WfRun ") for line in outcome.stdout.splitlines() if line.startswith("lost  WfRun")}
    assert doctor(saved).returncode == 0
    server = server_on(saved)
    script.connect(server.start())
    assert set(all_runs(script.stub)) == runs - lost
    assert 0 < len(lost & runs) < len(runs), "some were in the damaged block"
    for wf_run_id in lost & runs:
        with pytest.raises(grpc.RpcError, match="Couldn't find"):
            script.stub.GetWfRun(WfRunId(id=wf_run_id))
    script.check()
    assert server.terminate() == 0
    script.close()


def test_lists_of_tables_are_rebuilt(data_dirs: DataDirs, tmp_path: Path) -> None:
    """A store whose list of tables is lost or incomplete still has all its data."""
    data_dir, saved = tmp_path / "data", tmp_path / "saved"
    shutil.copytree(data_dirs["late"], data_dir)
    forget_tables(data_dir / "shards/0")
    table_list(data_dir / "meta").unlink()
    outcome = lh("doctor", data_dir, "--salvage", saved)
    assert outcome.returncode == 0, outcome.stdout + outcome.stderr
    assert "Nothing was lost" in outcome.stdout
    assert doctor(saved).returncode == 0


@pytest.mark.slow
def test_large_values_are_in_every_copy(tmp_path: Path, loop_thread: EventLoopThread) -> None:
    """01/SIZ-6: in the log after a crash, in the store after a stop, and in every copy of them."""
    server = ServerProcess(tmp_path / "original")
    text = "x" * 3_000_000 + "end"
    with Client(server.start(), loop_thread, "large") as client:

        async def copy(text: str) -> str:
            return text

        copying, event = client.work("copy", copy), client.name("go")

        def entrypoint(thread: WorkflowThread) -> None:
            document, copied = thread.declare_str("document"), thread.declare_str("copied")
            copied.assign(thread.execute(copying, document))
            thread.wait_for_event(event, return_type=str)
            thread.complete(copied)

        wf_spec = client.deploy("copies", entrypoint)
        run = client.start(wf_spec, document=text)
        eventually(lambda: len(client.node_runs(run)) == 3, "the run waits for the event")
        # A search writes the runs to the store first.
        client.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=wf_spec))
    server.kill()
    address = server.start()
    run_lh("backups", "create", tmp_path / "backup", address=address)
    assert server.terminate() == 0
    assert doctor(tmp_path / "original").returncode == 0
    outcome = lh("doctor", tmp_path / "original", "--salvage", tmp_path / "saved")
    assert "Nothing was lost" in outcome.stdout, outcome.stdout + outcome.stderr
    run_lh("backups", "restore", tmp_path / "backup", tmp_path / "restored")
    for copied in (tmp_path / "saved", tmp_path / "restored", tmp_path / "original"):
        server = ServerProcess(copied)
        with Client(server.start(), loop_thread, copied.name) as client:
            definition, content = ExternalEventDefId(name=event), to_variable_value("go")
            client.stub.PutExternalEvent(
                PutExternalEventRequest(wf_run_id=run.id, external_event_def_id=definition, content=content)
            )
            assert client.wait(run).thread_runs[0].output.str == text, copied.name
            assert client.variable(run, "document").str == text
        assert server.terminate() == 0
