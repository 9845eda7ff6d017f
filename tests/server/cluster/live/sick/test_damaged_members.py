"""Members with damaged, outdated or copied directories, and an unrelated server at the address of a member."""

from __future__ import annotations

import base64
import contextlib
import os
import re
import shutil
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from littlehorse import create_workflow_spec
from littlehorse._server.storage.damage import stored_members
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.workflow import Workflow, WorkflowThread
from tests.faults.backups import run_lh
from tests.faults.data_dirs import doctor, flip, segments, table_list
from tests.server.cluster.live.servers import JOIN_SECONDS, Cluster, cluster, fetch_probe, is_running, wait_expelled
from tests.server.security.certificates import Authority
from tests.support.driver import ServerProcess, eventually
from tests.support.ports import free_port

pytestmark = pytest.mark.slow

RUNS = 40
REPLACED = "this server has replaced itself"


def keep_document(thread: WorkflowThread) -> None:
    thread.declare_str("document")
    thread.sleep(3600)


@pytest.fixture
def servers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Three servers with runs that fill many blocks."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        monkeypatch.setattr("littlehorse.config.order_of_process", list)
        monkeypatch.setenv("LHC_API_HOST", servers.addresses)
        with LHConfig() as config:
            create_workflow_spec(Workflow("file", keep_document), config)
        start_runs("first")
        yield servers


def start_runs(prefix: str) -> None:
    with Client() as client:
        for number in range(RUNS):
            document = base64.b64encode(os.urandom(9000)).decode()
            client.start("file", inputs={"document": document}, key=f"{prefix}{number}")


def read_runs(prefix: str) -> None:
    with Client() as client:
        for number in range(RUNS):
            assert client.run(f"{prefix}{number}").status()


def flip_in_table(server: ServerProcess, *, scrub: str) -> None:
    """Restarts a server with a damaged table."""
    server.terminate()
    table = max((server.data_dir / "shards").rglob("*.sst"), key=lambda file: file.stat().st_size)
    flip(table, table.stat().st_size // 2)
    server.environment["LHS_SCRUB"] = scrub
    server.start()


def await_replacement(servers: Cluster, at: int, former: int) -> None:
    """Waits until a new member votes in place of the former one, whose data is kept; then deletes that."""
    aside = servers.servers[at].data_dir / "set-aside"
    eventually(aside.exists, f"server {former} replaces itself", JOIN_SECONDS)

    def is_out() -> bool:
        shards = servers.shards().values()
        return len(shards) == servers.groups and all(former not in shard["voters"] for shard in shards)

    eventually(is_out, f"server {former} leaves", JOIN_SECONDS, pause=0.5)
    servers.wait_for_voters()
    assert servers.number(at) > former
    assert (aside / "IDENTITY").exists()
    shutil.rmtree(aside)


def test_damage_is_not_copied_and_heals(servers: Cluster) -> None:
    """03/E-1490, E-1492, E-1493: the leader, which began the cluster and has no --join, finds its
    damage when another machine is replaced. It keeps its vote until that one has a sound copy."""
    first, second, third = servers.servers
    flip_in_table(first, scrub="off")
    servers.wait_for_voters()
    if servers.leader() != 0:
        servers.command(second, "transfer", 0, "--to", 1)
    eventually(lambda: servers.leader() == 0, "the damaged server leads")
    third.kill()
    servers.lose_disk(2)
    third.start()
    await_replacement(servers, 0, former=1)
    assert "the copy of server 1 is damaged" in third.log()
    assert "will replace itself, but shard" in first.log()
    read_runs("first")
    for server in servers.servers:
        assert server.terminate() == 0
        assert doctor(server.data_dir).returncode == 0
        assert "backup" not in server.log().split("settings:")[-1].partition("\n")[2]


def test_damage_that_no_call_reads_heals_after_a_start(servers: Cluster) -> None:
    """03/E-1491, E-1492."""
    third = servers.servers[2]
    flip_in_table(third, scrub="on")
    await_replacement(servers, 2, former=3)
    assert "store: reading failed" not in third.log()
    read_runs("first")


def test_a_failed_read_heals(servers: Cluster) -> None:
    """03/E-1492: the engine fails, and the same process continues as a new member."""
    third = servers.servers[2]
    flip_in_table(third, scrub="off")
    servers.wait_for_voters()
    servers.command(servers.servers[0], "transfer", 0, "--to", 3)
    read_runs("first")
    await_replacement(servers, 2, former=3)
    assert "store: reading failed" in third.log()
    assert is_running(third)
    for wrong in ("--unsafe", "killed or crashed"):
        assert wrong not in third.log()


DAMAGES: dict[str, Callable[[Path, Path], object]] = {
    "4: a bit in the log": lambda data, _: flip(segments(data)[0], 200),
    "5: a bit in the list of the metadata's tables": lambda data, _: flip(table_list(data / "meta"), 20),
    "36: an older log": lambda data, older: shutil.copytree(older / "log", data / "log", dirs_exist_ok=True),
    "37, 39: no store": lambda data, _: shutil.rmtree(data / "shards"),
    "a bit in the identity": lambda data, _: flip(data / "IDENTITY", -2),
    "no number of shards": lambda data, _: (data / "SHARDS").write_text(""),
    "38: no log": lambda data, _: shutil.rmtree(data / "log"),
}


def take_snapshot(servers: Cluster, at: int, snapshot: Path) -> None:
    """Copies the directory of a server, which then acknowledges more and stops."""
    server = servers.servers[at]
    server.terminate()
    shutil.copytree(server.data_dir, snapshot)
    server.start()
    servers.wait_for_voters()
    start_runs(snapshot.name)
    eventually(
        lambda: all(it["matched"] == shard["last"] for shard in servers.shards().values() for it in shard["others"]),
        "all servers have the runs",
    )
    server.terminate()


def test_a_member_that_cannot_start_heals(servers: Cluster, tmp_path: Path) -> None:
    """03/E-1492, E-1848."""
    third = servers.servers[2]
    for number, (name, damage) in enumerate(DAMAGES.items()):
        former = servers.number(2)
        take_snapshot(servers, 2, older := tmp_path / f"older{number}-")
        damage(third.data_dir, older)
        third.start()
        await_replacement(servers, 2, former)
        assert third.log().count(REPLACED) == number + 1, name
    servers.servers[0].kill()
    read_runs("first")


def test_a_member_with_a_share_of_the_shards_heals(tmp_path: Path) -> None:
    """03/E-1492: with --copies, a stored plan names the former number."""
    with cluster(tmp_path, size=4, shards=2, copies=3) as servers:
        servers.start_first()
        servers.grow()
        second = servers.servers[1]
        second.terminate()
        flip(segments(second.data_dir)[0], 200)
        second.start()
        await_replacement(servers, 1, former=2)


def test_an_older_directory_stops_and_waits_for_a_majority(servers: Cluster, tmp_path: Path) -> None:
    """03/E-1494, E-1842: with its vote, the first server would be a majority."""
    _, second, third = servers.servers
    take_snapshot(servers, 2, older := tmp_path / "older")
    shutil.rmtree(third.data_dir)
    older.rename(third.data_dir)
    with contextlib.suppress(AssertionError):  # it may end before it is ready
        third.start()
    wait_expelled(third)
    assert "is an older copy or has lost files. At its next start" in third.log()
    assert "panicked" not in third.log()
    assert re.search("Server 3 has stopped, .* is an older copy", servers.command(second, "status"))
    third.kill()
    second.kill()
    eventually(lambda: not servers.shards(), "the first server loses its majority")
    with ThreadPoolExecutor(max_workers=1) as executor:
        starting = executor.submit(third.start)
        eventually(lambda: "will replace itself, but" in third.log(), "the third server waits")
        assert not list(third.data_dir.glob("set-aside*"))
        second.start()
        starting.result(JOIN_SECONDS)
    await_replacement(servers, 2, former=3)
    read_runs("older")


def test_a_damaged_majority_waits_and_names_the_way_out(tmp_path: Path) -> None:
    """03/E-1850, E-1851: no leader of the metadata can store their reports."""
    with cluster(tmp_path) as servers, ThreadPoolExecutor() as executor:
        servers.start_first()
        servers.grow()
        first, second, third = servers.servers
        third.terminate()
        identity = third.data_dir / "IDENTITY"
        sound = identity.read_text()
        identity.write_text(sound.partition("\n")[2].replace("server 3", "server 7"))
        with pytest.raises(AssertionError, match="ended with 78"):
            third.start()
        assert "IDENTITY is damaged, because the cluster has no server 7" in third.log()
        identity.write_text(sound)

        second.terminate()
        for server in (second, third):
            (server.data_dir / "shards/0/CURRENT").write_text("")
            executor.submit(server.start)
        try:
            waits = "Server 2 has stopped, .* is damaged .* will replace itself, but .*`lh cluster recover --unsafe`"
            eventually(lambda: re.search(waits, servers.command(first, "status")), "it is named", JOIN_SECONDS, pause=3)
            assert second.log().count("restarts to replace itself") == 1
            first.terminate()
            run_lh("cluster", "recover", "--unsafe", "--yes", first.data_dir)
            first.start()
            eventually(lambda: "belongs to another cluster now" in second.log(), "the second server notices")
        finally:
            for server in (second, third):
                server.process.kill()


def test_a_first_server_without_credentials_names_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1940, E-1942: it has never joined, so it has never needed them."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = map(str, authority.issue("server", "server"))
    own, own_key = map(str, authority.issue("ann", "ann"))
    trusted = str(authority.certificate)
    settings = {"LHC_API_PROTOCOL": "TLS", "LHC_CA_CERT": trusted, "LHC_CLIENT_CERT": own, "LHC_CLIENT_KEY": own_key}
    lacks = "its environment lacks LHC_API_PROTOCOL=TLS, LHC_CA_CERT .*, LHC_CLIENT_CERT, LHC_CLIENT_KEY"
    with cluster(tmp_path) as servers:
        first, second, third = servers.servers

        def whole_status() -> str | None:
            status = servers.command(second, "status")
            return status if "1 of 3 servers may fail." in status else None

        for server in servers.servers:
            server.arguments += ("--tls-cert", certificate, "--tls-key", key, "--client-ca", trusted, "--admin", "ann")
        servers.start_first()
        with monkeypatch.context() as patch:
            for name, value in settings.items():
                patch.setenv(name, value)
            servers.join(second)
            servers.join(third)
            status = eventually(whole_status, "all vote", JOIN_SECONDS, pause=2)
            assert re.search(f"Server 1: this server could not replace itself .* {lacks}", status)
            eventually(lambda: len(stored_members(first.data_dir)) == 2, "it knows the others")
            first.terminate()
            assert whole_status() is None
        (first.data_dir / "shards/0/CURRENT").write_text("")
        with pytest.raises(AssertionError, match="ended with 78"):
            first.start()
        assert re.search(lacks, first.log().splitlines()[-1])
        assert "--unsafe" not in first.log()
        for name, value in settings.items():
            monkeypatch.setenv(name, value)
        first.start()
        assert REPLACED in first.log()
        eventually(whole_status, "all vote again", JOIN_SECONDS, pause=2)


def test_a_clone_stops_and_an_unrelated_server_does_not(servers: Cluster, tmp_path: Path) -> None:
    """03/E-1496, E-1497."""
    third, health = servers.servers[2], f"127.0.0.1:{free_port()}"
    clone = ServerProcess(tmp_path / "clone", "--dashboard", "off", "--health", "off")
    unrelated = ServerProcess(tmp_path / "unrelated", "--dashboard", "off", "--health", health)
    try:
        third.terminate()
        shutil.copytree(third.data_dir, clone.data_dir)
        third.start()
        servers.wait_for_voters()
        clone.start()
        wait_expelled(clone)
        assert "This server is a duplicate: another process runs as server 3" in clone.log()
        refusal = "it is a duplicate of server 3, which is connected from"
        eventually(lambda: refusal in servers.servers[0].log(), "the first server logs it")
        assert third.terminate() == 0

        unrelated.start()
        unrelated.terminate()
        unrelated.address = third.address
        unrelated.start()
        eventually(lambda: "expects its server 3" in fetch_probe(health, "status")[1], "it reports the claim")
        assert (fetch_probe(health, "readiness")[0], unrelated.terminate()) == (200, 0)
    finally:
        clone.kill()
        unrelated.kill()
