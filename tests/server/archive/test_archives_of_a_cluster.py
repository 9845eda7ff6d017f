"""Every server of a cluster archives its log, so that each part has all shards, whichever server leads."""

from __future__ import annotations

import time
from pathlib import Path

import grpc
import pytest

from littlehorse._server.backup.archive_directory import ArchivePart, parts_of
from littlehorse._server.backup.restore.single import restore
from littlehorse._server.errors import CopyError
from littlehorse._server.storage import data_copy
from littlehorse.model import LittleHorseStub, RunWfRequest, SearchWfRunRequest
from tests.faults.soak import specs
from tests.server.cluster.live.servers import JOIN_SECONDS, STATUS_PAUSE, cluster
from tests.support.driver import ServerProcess, eventually

RUNS = 10
# On a busy machine, each server may be this much behind.
ARCHIVE_SECONDS = 60


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_each_server_archives_all_shards(tmp_path: Path) -> None:
    """Each part restores moments before and after another server began to lead."""
    archive = tmp_path / "archive"
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        leader = servers.leader()
        others = [server for server in servers.servers if server is not servers.servers[leader]]
        servers.call_admin(others[0], "SetArchive", directory=str(archive))

        def archived_ms(part: ArchivePart) -> int:
            copies, last_ms = part.manifest.copies, part.manifest.last_ms
            return last_ms if copies and copies[0].first_ms <= last_ms else 0

        def reaching(moment_ms: int) -> list[ArchivePart]:
            return [part for part in parts_of(archive) if archived_ms(part) >= moment_ms]

        eventually(lambda: len(reaching(1)) == 3, "the stores are copied", ARCHIVE_SECONDS)
        _run(servers.servers[leader], "before")
        before_ms = _now_ms()
        servers.servers[leader].kill()
        _run(others[0], "after")
        after_ms = _now_ms()
        eventually(lambda: len(reaching(after_ms)) == 2, "the others have archived everything", ARCHIVE_SECONDS)
        problems = [it.get("problem") for it in servers.call_admin(others[0], "GetArchive")["servers"]]
        assert (len(problems), problems[leader]) == (3, "the server does not answer")
    for part in reaching(after_ms):
        assert _restored(part.path, tmp_path / "restored", before_ms) == {"before"}
        assert _restored(part.path, tmp_path / "restored-later", after_ms) == {"before", "after"}
        for name in ("restored", "restored-later"):
            (tmp_path / name).rename(tmp_path / f"{name}-{part.manifest.server}")


@pytest.mark.slow
@pytest.mark.timeout(500)
def test_servers_archive_the_shards_that_they_store(tmp_path: Path) -> None:
    """Four servers store three copies of each shard. The parts of all of them together have every run, and moves
    make no server copy all of its stores again."""
    archive = tmp_path / "archive"
    with cluster(tmp_path, 4, shards=4, copies=3) as servers:
        servers.start_first()
        servers.call_admin(servers.servers[0], "SetArchive", directory=str(archive))
        for server in servers.servers[1:]:
            servers.join(server)
        servers.wait_for_shares()

        def is_shared() -> bool:
            shards = [shard for name, shard in servers.shards().items() if name != "metadata"]
            deleted = [marker for server in servers.servers for marker in server.data_dir.glob("shards/*.remote")]
            return len(shards) == len(deleted) == 4 and all(len(shard["voters"]) == 3 for shard in shards)

        eventually(is_shared, "each shard has three copies", JOIN_SECONDS, STATUS_PAUSE)

        def reaching(moment_ms: int) -> bool:
            parts = [part for part in parts_of(archive) if part.manifest.copies]
            return len(parts) == 4 and all(
                part.manifest.copies[0].first_ms <= moment_ms <= part.manifest.last_ms for part in parts
            )

        eventually(lambda: reaching(_now_ms() - 5_000), "the stores are copied", ARCHIVE_SECONDS)
        _run(servers.servers[0], "shared")
        moment_ms = _now_ms()
        eventually(lambda: reaching(moment_ms), "everything is archived", ARCHIVE_SECONDS)
    assert _restored(archive, tmp_path / "restored", moment_ms) == {"shared"}
    for part in parts_of(archive):
        assert sum(copy.is_full for copy in part.manifest.copies) == 1
        with pytest.raises(CopyError, match=r"lacks shards? \d.*was stopped.*copy the parts of all servers"):
            restore(part.path, tmp_path / "alone", moment_ms)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_archive_and_backups_continue_after_a_split(tmp_path: Path) -> None:
    """Moments before and after it can be restored, and a backup has the new shard."""
    archive = tmp_path / "archive"
    with cluster(tmp_path, size=1) as servers:
        servers.start_first()
        server = servers.servers[0]
        servers.call_admin(server, "SetArchive", directory=str(archive))

        def run_and_archive(name: str, run_shards: int) -> int:
            def last_ms() -> int:
                manifests = [part.manifest for part in parts_of(archive) if part.manifest.run_shards == run_shards]
                return max(
                    (it.last_ms for it in manifests if it.copies and it.copies[0].first_ms <= it.last_ms), default=0
                )

            eventually(last_ms, "the stores are copied", ARCHIVE_SECONDS)
            _run(server, name)
            moment_ms = _now_ms()
            eventually(lambda: last_ms() >= moment_ms, "the runs are archived", ARCHIVE_SECONDS)
            return moment_ms

        before_ms = run_and_archive("before", 1)
        servers.command(server, "split", 0)
        after_ms = run_and_archive("after", 2)
        servers.call_admin(server, "Backup", directory=str(tmp_path / "backup"))
    assert {path.name for path in (tmp_path / "backup" / "shards").iterdir()} == {"0", "1"}
    assert _restored(archive, tmp_path / "restored", before_ms) == {"before"}
    assert _restored(archive, tmp_path / "restored-later", after_ms) == {"before", "after"}


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_waiting_split_stops_neither_backups_nor_the_archive(tmp_path: Path) -> None:
    """The new shard has no definitions until the stopped server returns. That server cannot be backed up."""
    archive = tmp_path / "archive"
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        at = (servers.leader("metadata") + 1) % 3
        stopped, server = servers.servers[at], servers.servers[(at + 1) % 3]
        stopped.kill()
        with pytest.raises(CopyError, match="belongs to a member of a cluster"):
            data_copy.back_up(stopped.data_dir, tmp_path / "member")
        _run(server, "before")
        servers.command(server, "split", 0)
        eventually(lambda: (server.data_dir / "shards" / "1").exists(), "the shard is added", ARCHIVE_SECONDS)
        servers.call_admin(server, "SetArchive", directory=str(archive))
        servers.call_admin(server, "Backup", directory=str(tmp_path / "backup"))

        def reaches(moment_ms: int) -> bool:
            manifests = [part.manifest for part in parts_of(archive)]
            return any(it.copies and it.copies[0].first_ms <= moment_ms <= it.last_ms for it in manifests)

        eventually(lambda: reaches(_now_ms() - 5_000), "the stores are copied", ARCHIVE_SECONDS)
        _run(server, "waiting")
        moment_ms = _now_ms()
        eventually(lambda: reaches(moment_ms), "the runs are archived", ARCHIVE_SECONDS)
    assert _restored(archive, tmp_path / "restored", moment_ms) == {"before", "waiting"}
    restore(tmp_path / "backup", tmp_path / "from-backup")
    assert _names_of_runs(tmp_path / "from-backup") == {"before"}


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _run(server: ServerProcess, name: str) -> None:
    """Starts some runs, and repeats calls while no server leads."""
    with grpc.insecure_channel(server.address) as channel:
        stub = LittleHorseStub(channel)
        eventually(
            lambda: _try(lambda: stub.PutWfSpec(specs.wf_spec("nothing", lambda thread: None))), "it is deployed"
        )
        for number in range(RUNS):
            request = RunWfRequest(wf_spec_name="nothing", id=f"{name}-{number}")
            eventually(lambda request=request: _try(lambda: stub.RunWf(request)), "it is started")  # type: ignore[misc]


def _try(call: object) -> bool:
    assert callable(call)
    try:
        call()
    except grpc.RpcError as error:
        return error.code() is grpc.StatusCode.ALREADY_EXISTS
    return True


def _restored(part: Path, data_dir: Path, moment_ms: int) -> set[str]:
    restore(part, data_dir, moment_ms)
    return _names_of_runs(data_dir)


def _names_of_runs(data_dir: Path) -> set[str]:
    """Returns the names whose runs a restored server has; it must have all of them."""
    alone = ServerProcess(data_dir, "--dashboard", "off", "--health", "off")
    try:
        with grpc.insecure_channel(alone.start()) as channel:
            found = [id.id for id in LittleHorseStub(channel).SearchWfRun(SearchWfRunRequest(limit=100)).results]
    finally:
        alone.kill()
    names = {id.partition("-")[0] for id in found}
    assert len(found) == len(names) * RUNS
    return names
