"""A file stays whole through kills, moves, backups and failovers, is stored once, and is encrypted (03/E-9400)."""

import asyncio
import io
import os
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse._server.backup.recovery.links import read_links
from littlehorse._server.cluster.placement.slot_plan import SLOTS
from littlehorse._server.storage.data_copy import open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.key_source import FILE_VARIABLE
from littlehorse._values.files.content import blob_of
from littlehorse.client import Client, ClientError
from littlehorse.durable import File, task, workflow
from tests.conformance.files.support import connected, content, is_stored, working
from tests.conformance.sites import open_site
from tests.faults.data_dirs import doctor
from tests.faults.disks import MIB, contains, fill, mount, unmount
from tests.server.cluster.live.servers import cluster
from tests.server.encryption.keys import Key, write_keys
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually


@task
def measure(file: File) -> int:
    return file.size


@workflow
async def reviewing(file: File) -> int:
    return await measure(file)


@workflow
async def circulating(file: File) -> int:
    return sum(await asyncio.gather(*(reviewing(file) for _ in range(100))))


@workflow
async def filing(files: list[File]) -> list[File]:
    return files


class Interrupting(io.BytesIO):
    """A stream that calls a function once, when half of it has been read."""

    def __init__(self, data: bytes, interrupt: Callable[[], object]) -> None:
        super().__init__(data)
        self._half, self._interruptions = len(data) // 2, [interrupt]

    def read(self, size: int | None = -1, /) -> bytes:
        if self.tell() >= self._half and self._interruptions:
            self._interruptions.pop()()
        return super().read(size)


def filed(client: Client, *files: File) -> list[File]:
    with working(filing):
        return client.workflow(filing, key="case")(list(files)).result(timeout=DEADLINE_SECONDS)


def contents_of_case(client: Client) -> list[bytes]:
    return [file.content for file in client.run("case").result(list[File])]


def test_a_file_for_a_hundred_children_is_stored_once(tmp_path: Path) -> None:
    size = 10 * MIB
    with open_site(tmp_path / "data") as site, connected(site.server.address) as client:
        with working(circulating):
            run = client.start(circulating, client.upload(content("once", size), "contract.pdf"))
            assert run.result(timeout=DEADLINE_SECONDS) == 100 * size
        assert site.server.terminate() == 0
    tables = sum(table.stat().st_size for table in (tmp_path / "data").rglob("*.sst"))
    assert size < tables < 1.1 * size


def test_an_upload_and_its_run_survive_kills(tmp_path: Path) -> None:
    """03/E-9402. The leases do not protect the file, because they end before the second kill."""
    data = content("killed", 8 * MIB)
    with open_site(tmp_path / "data") as site, connected(site.server.address) as client:

        def restart() -> None:
            site.server.kill()
            site.server.start()

        filed(client, client.upload(Interrupting(data, restart), "a.bin"))
        restart()
        site.skip(timedelta(days=2))
        assert contents_of_case(client) == [data]
        assert site.server.terminate() == 0
    assert doctor(tmp_path / "data").returncode == 0


def test_files_follow_a_split_and_a_backup_and_are_encrypted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A quarter of the blobs move, and each has more chunks than one command of a move takes."""
    monkeypatch.setenv(FILE_VARIABLE, str(write_keys(tmp_path / "keys", Key())))
    marker = content("marker", 16).hex()
    contents = [content(number, 2 * MIB) + marker.encode() for number in range(24)]
    with open_site(tmp_path / "data") as site, connected(site.server.address) as client:
        files = filed(client, *(client.upload(it, "a.bin") for it in contents))
        assert main(["cluster", "split", "1"]) == 0
        with grpc.insecure_channel(site.server.address) as channel:

            def has_settled() -> bool:
                status = calls_on(channel, DEADLINE_SECONDS)(RPC.ClusterStatus, ClusterStatusRequest())
                return [it.slots for it in status.shards][:3] == [512, 256, 256] and not status.HasField("run_move")

            eventually(has_settled, "the move ends")
        site.skip(timedelta(days=2))
        assert contents_of_case(client) == contents
        assert main(["backups", "create", str(tmp_path / "backup")]) == 0
        client.run("case").delete()
        assert not any(map(is_stored, files))
        assert site.server.terminate() == 0
    assert doctor(tmp_path / "data").returncode == 0
    secrets = [marker, *(blob.key for file in files if (blob := blob_of(file)))]
    assert not contains(tmp_path / "data", secrets)
    assert not contains(tmp_path / "backup", secrets)
    assert main(["backups", "restore", str(tmp_path / "backup"), str(tmp_path / "restored")]) == 0
    with open_site(tmp_path / "restored") as site, connected(site.server.address) as client:
        site.skip(timedelta(days=4))
        assert contents_of_case(client) == contents


@pytest.mark.slow
def test_an_upload_survives_the_loss_of_a_leader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The server that replaces the lost one gets the file with its copy of the store."""
    data = content("cluster", 8 * MIB)
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        lost = servers.leader()
        monkeypatch.setenv("LHC_API_HOST", servers.addresses)
        with Client() as client:
            filed(client, client.upload(Interrupting(data, servers.servers[lost].kill), "a.bin"))
        servers.replace(lost)
        servers.wait_for_voters()
        servers.servers[lost - 1].kill()
        with connected(servers.servers[lost].address) as client:
            assert eventually(lambda: contents_of_case(client), "a leader is elected") == [data]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount the small disk that this test fills")
def test_a_full_disk_refuses_an_upload_and_loses_nothing(tmp_path: Path) -> None:
    (disk := tmp_path / "disk").mkdir()
    if (mounted := mount(disk, f"size={256 * MIB}")).returncode != 0:
        pytest.skip(f"a small disk cannot be mounted here: {mounted.stderr.strip()}")
    server = ServerProcess(disk / "data", "--shards", "1", "--dashboard=off")
    try:
        with connected(server.start()) as client:
            filed(client, client.upload(content("kept"), "kept.bin"))
            filler = fill(disk, leave=100 * MIB)
            with pytest.raises(ClientError, match=r"the disk of the server is (nearly )?full"):
                client.upload(content("large", 120 * MIB), "large.bin")
            assert contents_of_case(client) == [content("kept")]
            filler.unlink()
    finally:
        server.kill()
        unmount(disk)


def test_a_recovery_finds_both_ends_of_each_hold(tmp_path: Path) -> None:
    """A misread end would be taken for a lost one, and its blob would be released."""
    with open_site(tmp_path / "data") as site, connected(site.server.address) as client:
        filed(client, *(client.upload(content(number, 10), "a.bin") for number in range(40)))
        assert site.server.terminate() == 0
    holds, holders = set(), set()
    with open_stores(DataDir(tmp_path / "data", 2)) as stores:
        for shard, store in enumerate(stores[:-1]):
            assert store is not None
            with store.view() as view:
                links = read_links(view, shard, [0, 1], [slot % 2 for slot in range(SLOTS)], lambda: None)
            holds |= {(end.id, shard, end.other) for end in links.blob_holds}
            holders |= {(end.id, end.other, shard) for end in links.blob_holders}
    assert holds == holders != set()
