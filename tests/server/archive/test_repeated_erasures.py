"""A restore does not undo the erasures that came after its backup (10/E-9300)."""

from __future__ import annotations

import contextlib
import json
import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse._server import engine
from littlehorse._server.backup.erasures import places
from littlehorse._server.backup.erasures.search_key import SearchKey
from littlehorse._server.backup.restore.single import restore
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import CopyError
from littlehorse._server.storage import data_copy
from littlehorse.model import DeleteWfRunRequest, LittleHorseStub, SearchScheduledWfRunRequest, WfRunId
from tests.faults.backups import lh, run_lh
from tests.server.archive.ledger import SECONDS, Ledger, Servers
from tests.server.archive.moments import archived_until
from tests.server.encryption.contents import entries_in
from tests.support.driver import ServerProcess, eventually

ANN, BOB = "ann-4711", "bob-0815"


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    with Servers(tmp_path) as servers:
        yield servers


@pytest.fixture
def ledger() -> Iterator[Ledger]:
    with contextlib.closing(Ledger()) as ledger:
        yield ledger


def shop(servers: Servers, ledger: Ledger, name: str = "first") -> ServerProcess:
    """Starts a server with an open order of Ann and one of Bob."""
    server = servers.start(name, "--shards", "2")
    ledger.connect(server)
    ledger.deploy()
    ledger.start(ANN, BOB)
    return server


def erase_ann(server: ServerProcess) -> None:
    run_lh("erase", "--where", f"key={ANN}", "--run", ANN, address=server.address)


def restored_runs(
    servers: Servers, ledger: Ledger, backup: Path | str, name: str, until_ms: int | None = None
) -> set[str]:
    restore(backup, servers.folder / name, until_ms)
    ledger.connect(servers.start(name))
    return ledger.runs()


@pytest.mark.parametrize("is_archive", [False, True])
@pytest.mark.parametrize("is_bucket", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_every_kind_of_backup(
    servers: Servers, ledger: Ledger, request: pytest.FixtureRequest, is_bucket: bool, is_archive: bool
) -> None:
    backup = request.getfixturevalue("address") if is_bucket else servers.folder / "backups" / "one"
    server = shop(servers, ledger)
    run_lh("backups", "create", backup, *["--follow"] * is_archive, address=server.address)
    until_ms = None
    if is_archive:
        archived_until(server.address, time.time_ns() // 1_000_000)
        archived_until(server.address, until_ms := time.time_ns() // 1_000_000)
    erase_ann(server)
    server.kill()
    assert restored_runs(servers, ledger, backup, "restored", until_ms) == {BOB}
    assert not (servers.folder / "restored" / "lh-erasures").exists()


def test_only_what_was_erased_goes(servers: Servers, ledger: Ledger) -> None:
    """Another cluster has the same id, the same cluster uses it again, and a test copy erases something else."""
    place = servers.folder / "backups"
    run_lh("backups", "create", place / "other", address=shop(servers, ledger, "other").address)
    server = shop(servers, ledger)
    run_lh("backups", "create", place / "before", address=server.address)
    erase_ann(server)
    ledger.start(ANN)
    run_lh("backups", "create", place / "after", address=server.address)
    [record] = (place / "lh-erasures").iterdir()
    assert "4711" not in record.read_text()
    assert restored_runs(servers, ledger, place / "other", "from-other") == {ANN, BOB}
    restore(place / "before", servers.folder / "test-copy")
    run_lh("erase", "--where", f"key={BOB}", "--run", BOB, address=servers.start("test-copy").address)
    assert restored_runs(servers, ledger, place / "after", "from-after") == {ANN, BOB}


def test_a_successor_erases_in_the_backups_of_its_original(servers: Servers, ledger: Ledger) -> None:
    """The erasure also survives a backup of a restored directory that no server has used."""
    place = servers.folder / "backups"
    run_lh("backups", "create", place / "old", address=shop(servers, ledger).address)
    restore(place / "old", servers.folder / "successor")
    erase_ann(successor := servers.start("successor"))
    run_lh("backups", "create", place / "new", address=successor.address)
    restore(place / "old", servers.folder / "unused")
    data_copy.back_up(servers.folder / "unused", servers.folder / "elsewhere" / "copy")
    assert restored_runs(servers, ledger, servers.folder / "elsewhere" / "copy", "restored") == {BOB}


def test_a_lifted_hold_and_a_schedule_do_not_bring_a_person_back(servers: Servers, ledger: Ledger) -> None:
    server, backup = shop(servers, ledger), servers.folder / "backups" / "one"
    run_lh("holds", "place", ANN, "--reason", "A dispute", address=server.address)
    run_lh("schedules", "create", "order", "every 1s", "--var", f"key={ANN}", address=server.address)
    run_lh("backups", "create", backup, address=server.address)
    run_lh("holds", "lift", ANN, "--reason", "Settled", address=server.address)
    erase_ann(server)
    erased_ms = time.time_ns() // 1_000_000
    server.kill()
    eventually(lambda: time.time_ns() // 1_000_000 > erased_ms + 2000, "the schedule has missed starts")
    assert restored_runs(servers, ledger, backup, "restored") == {BOB}
    assert not ledger.stub.SearchScheduledWfRun(SearchScheduledWfRunRequest(wf_spec_name="order")).results


def test_a_run_that_was_deleted_before_the_erasure_does_not_return(servers: Servers, ledger: Ledger) -> None:
    """10/E-9302: the erasure finds nothing. Its value is readable neither in the record nor by a later backup."""
    server, place = shop(servers, ledger), servers.folder / "backups"
    run_lh("backups", "create", place / "before", address=server.address)
    run_lh("erase", "--where", "key=cem", address=server.address)
    ledger.stub.DeleteWfRun(DeleteWfRunRequest(id=WfRunId(id=ANN)))
    eventually(lambda: ledger.runs() == {BOB}, "it is deleted")
    run_lh("erase", "--where", f"key={ANN}", address=server.address)
    run_lh("backups", "create", place / "after", address=server.address)
    assert not any("4711" in path.read_text() for path in (place / "lh-erasures").iterdir())
    assert readable_searches(place / "before", place) == ["ann-4711", "cem"]
    restore(place / "before", servers.folder / "restored")
    ledger.connect(restored := servers.start("restored"))
    assert ledger.runs() == {BOB}
    run_lh("backups", "create", place / "of-restored", address=restored.address)
    assert readable_searches(place / "after", place) == readable_searches(place / "of-restored", place) == []


def readable_searches(backup: Path, place: Path) -> list[str]:
    """Returns the values in the records of a place that the key in a backup decrypts."""
    prefix = engine.keys.meta_key(Kind.ERASURE, "", "key", [])
    with tempfile.TemporaryDirectory() as folder, Servers(Path(folder)) as own:
        shutil.copytree(backup, Path(folder, "backup"), ignore=shutil.ignore_patterns("lh-erasures"))
        restore(Path(folder, "backup"), Path(folder, "copy"))
        own.start("copy").terminate()
        [value] = (value for key, value in entries_in(Path(folder, "copy", "meta")) if key.endswith(prefix))
    key = SearchKey(int.from_bytes(value[-40:-32]), value[-32:])
    return sorted(search.value for it in places.read(str(place)) if (search := key.decrypt(it)))


def test_a_repeated_search_spares_what_the_erasure_has_kept(servers: Servers, ledger: Ledger) -> None:
    """10/E-9302: the hold came after the backup."""
    server, backup = shop(servers, ledger), servers.folder / "backups" / "one"
    run_lh("backups", "create", backup, address=server.address)
    run_lh("holds", "place", ANN, "--reason", "A dispute", address=server.address)
    lh("erase", "--where", f"key={ANN}", address=server.address)
    assert len(list(backup.glob("lh-erasures/*.json"))) == 1
    assert restored_runs(servers, ledger, backup, "restored") == {ANN, BOB}


def test_a_backup_that_is_copied_alone_repeats_the_erasure(servers: Servers, ledger: Ledger) -> None:
    server, backup = shop(servers, ledger), servers.folder / "backups" / "one"
    run_lh("backups", "create", backup, address=server.address)
    erase_ann(server)
    copy = shutil.copytree(backup, servers.folder / "elsewhere" / "one")
    run_lh("doctor", copy)
    assert restored_runs(servers, ledger, copy, "restored") == {BOB}


def test_a_missing_or_damaged_record_is_an_error(servers: Servers, ledger: Ledger) -> None:
    server, place = shop(servers, ledger), servers.folder / "backups"
    run_lh("backups", "create", place / "one", address=server.address)
    (place / "lh-erasures").touch()
    outcome = lh("erase", "--where", f"key={ANN}", "--run", ANN, address=server.address)
    assert (outcome.returncode, ledger.runs()) == (1, {BOB})
    assert f"the record of an erasure cannot be stored in {place}" in outcome.stdout + outcome.stderr
    (place / "lh-erasures").unlink()
    server.kill()
    server.start()
    [record] = eventually(lambda: list(place.glob("lh-erasures/*.json")), "the server has tried again")
    content = json.loads(record.read_text())
    content["content"]["objects"].clear()
    record.write_text(json.dumps(content))
    with pytest.raises(CopyError, match="is damaged, so erased data would come back"):
        restore(place / "one", servers.folder / "restored")
    assert not (servers.folder / "restored").exists()


def test_a_server_that_cannot_repeat_an_erasure_serves_nothing(servers: Servers, ledger: Ledger) -> None:
    server, backup = shop(servers, ledger), servers.folder / "backups" / "one"
    run_lh("backups", "create", backup, address=server.address)
    erase_ann(server)
    restore(backup, servers.folder / "restored")
    (damaged := servers.folder / "restored" / "lh-erasures" / "damaged.json").touch()
    restored = servers.start("restored")
    with (
        grpc.insecure_channel(restored.address) as channel,
        pytest.raises(grpc.RpcError, match="repeating the erasures"),
    ):
        LittleHorseStub(channel).GetWfRun(WfRunId(id=ANN))
    assert "damaged.json is damaged" in restored.log()
    damaged.unlink()
    ledger.connect(restored)
    assert ledger.runs() == {BOB}


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_cluster_is_erased_by_one_member_and_restored_to_several(servers: Servers, ledger: Ledger) -> None:
    """The member that has made the backup is not the one that is asked to erase."""
    run_lh("backups", "create", servers.folder / "seed", address=shop(servers, ledger).address)
    cluster, place = servers.restore(servers.folder / "seed", "member", 3), servers.folder / "backups"
    ledger.connect(cluster[0])
    assert ledger.runs() == {ANN, BOB}
    run_lh("backups", "create", place / "one", address=cluster[0].address)
    erase_ann(cluster[1])
    eventually(lambda: list(place.glob("lh-erasures/*.json")), "the first member has the record", SECONDS)
    for server in cluster:
        server.kill()
    for server in servers.restore(place / "one", "again", 4):
        ledger.connect(server)
        assert ledger.runs() == {BOB}
