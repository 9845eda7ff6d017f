"""When a damaged member may set its data aside, what it is told otherwise, and how it continues after a crash."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import ClusterServer, ClusterStatusResponse, MemberProgress, ShardStatus
from littlehorse._connection.admin.cluster_view import ClusterView
from littlehorse._server import app, engine
from littlehorse._server.cluster import replacement
from littlehorse._server.cluster.replacement import ClusterSurvey, majority_obstacle, replace_if_damaged
from littlehorse._server.errors import FailureKind, ServerFailure, StartError
from littlehorse._server.settings.config import from_arguments
from littlehorse._server.storage import damage, data_copy
from tests.support.patches import patch_in_this_thread

TABLE = ServerFailure(FailureKind.DAMAGE, "the store in /data/shards/0 is damaged (Corruption: checksum mismatch)")
OLDER = ServerFailure(FailureKind.OLDER_COPY, "shard 0: the log ends at entry 5")


def view(
    answering: tuple[int, ...] = (1, 2),
    voters: tuple[int, ...] = (1, 2, 3),
    leader: int = 1,
    damaged: int = 0,
    behind: int = 0,
    name: str = "0",
) -> ClusterView:
    """Returns the status of a cluster with one shard."""
    others = [
        MemberProgress(server=it, matched=9, is_heard=it in answering, lacks_entries=it == behind)
        for it in voters
        if it != leader
    ]
    shard = ShardStatus(shard=name, leader=leader, term=1, voters=voters, applied=9, last=9, others=others)
    servers = [ClusterServer(number=number) for number in {*voters, 3}]
    first, *rest = (
        ClusterStatusResponse(server=it, shards=[shard], servers=servers, is_damaged=it == damaged) for it in answering
    )
    return ClusterView(first, rest)


@pytest.mark.parametrize(
    ("cluster", "is_spare"),
    [
        (view(), True),
        (view(answering=(1, 2, 3)), True),
        (view(answering=(1, 2, 4), voters=(1, 2, 3, 4, 5)), True),
        (view(answering=(1,), voters=(1,)), True),
        (view(answering=(1, 3)), False),
        (view(answering=(1, 2, 3), leader=3), False),
        (view(leader=0), False),
        (view(damaged=2), False),
        (view(behind=2), False),
        (view(answering=(1, 3), voters=(1, 3)), False),
        (view(answering=(1, 2, 3), voters=(1, 2, 3, 4, 5)), False),
        (view(answering=(1, 2, 4, 5), voters=(1, 2, 3, 4, 5), damaged=1), False),
    ],
)
def test_data_is_spare_only_beside_a_sound_majority(cluster: ClusterView, *, is_spare: bool) -> None:
    """03/E-1492: server 3 is the damaged one."""
    assert (majority_obstacle(cluster, 3) is None) == is_spare


def write_member(data_dir: Path, number: int) -> None:
    for part in ("log", "meta", "shards"):
        (data_dir / part).mkdir()
        (data_dir / part / "of").write_text(str(number))
    engine.write_member_identity(str(data_dir), cluster=bytes(16), copy_of=None, server=number, run_shards=1)


@pytest.fixture
def member(tmp_path: Path) -> Path:
    """The directory of server 3 of three, with a file of its operator."""
    write_member(tmp_path, 3)
    (tmp_path / "PEERS").write_text("c:2\n")
    (tmp_path / "server.key").touch()
    damage.store_members(tmp_path, ["a:1", "b:1"])
    return tmp_path


@pytest.fixture
def start(member: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Starts that server in a cluster that has these states one after the other, and admits it as server 4."""

    def join(config: Any, _listeners: object, _sources: object, former: int) -> None:
        assert (config.join, config.servers, former) == ("a:1", None, 3)
        write_member(member, 4)

    def start(*states: ClusterView) -> None:
        left = list(states)
        monkeypatch.setattr(ClusterSurvey, "ask", lambda _self: ("a:1", left.pop(0) if left[1:] else left[0]))
        replace_if_damaged(from_arguments(["--data-dir", str(member), "--servers", "c:1,a:1"], "lh"), [], [])

    monkeypatch.setattr(replacement, "find_or_begin_cluster", join)
    monkeypatch.setattr(replacement, "WAIT_SECONDS", 0)
    monkeypatch.setattr(replacement, "CHECK_SECONDS", 0)
    return start


def owners(data_dir: Path) -> set[str]:
    return {(data_dir / part / "of").read_text() for part in ("log", "meta", "shards")}


@pytest.mark.parametrize("cluster", [view(leader=0), view(answering=(1, 2, 3))], ids=["no majority", "duplicate"])
def test_only_a_server_with_all_its_entries_starts_meanwhile(
    member: Path, start: Callable[..., None], cluster: ClusterView
) -> None:
    """03/E-1493, E-1494."""
    damage.record(member, TABLE)
    start(cluster)
    assert owners(member) == {"3"}
    damage.record(member, OLDER)
    start(cluster, cluster, view())
    assert (owners(member), owners(member / damage.SET_ASIDE)) == ({"4"}, {"3"})


@pytest.mark.parametrize(
    ("cluster", "expected"),
    [
        (view(answering=(1, 2, 3)), "the others have not noticed yet that server 3 has stopped"),
        (view(leader=0), "shard 0 has no leader"),
        (view((1,), leader=0), "only then, use `lh cluster recover-shards`, or restore a backup"),
        (view((1,), leader=0, name="metadata"), "use `lh cluster recover --unsafe` on server 1"),
    ],
)
def test_the_advice_fits_what_the_cluster_lacks(
    member: Path, monkeypatch: pytest.MonkeyPatch, cluster: ClusterView, expected: str
) -> None:
    """03/E-1941."""
    monkeypatch.setattr(ClusterSurvey, "ask", lambda _self: ("a:1", cluster))
    survey = ClusterSurvey(from_arguments(["--data-dir", str(member)], "lh"), bytes(16), 3)
    assert str(survey.obstacle(is_stopped=True)).endswith(expected)


def test_a_full_disk_is_named(member: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1943: a directory that is in use belongs to a server that runs, and must not be reported."""
    reports: list[str] = []
    monkeypatch.setattr(app, "report_failure", lambda _data_dir, failure: reports.append(failure))
    app._report_full_disk(member, ServerFailure(FailureKind.OTHER, f"{member} is in use."))
    app._report_full_disk(member, ServerFailure(FailureKind.DISK_FULL, f"{member}/LOCK: No space left on device."))
    assert reports == [f"the disk under {member} is full: free some space, then start the server again"]
    for error in (
        OSError(errno.ENOSPC, "No space left on device", "/data/checkpoint"),
        OSError(errno.ENOSPC, "The disk under /data/checkpoint is full: free some space"),
    ):
        assert data_copy.describe_error(error).startswith("The disk under /data/checkpoint is full")


def test_an_older_copy_never_starts(member: Path, start: Callable[..., None]) -> None:
    """03/E-1494: not even if it cannot replace itself."""
    damage.record(member, OLDER)
    damage.store_members(member, ["a:1"])
    with pytest.raises(StartError, match="older copy"):
        start(view())


def test_a_replacement_continues_after_a_crash_at_any_step(
    member: Path, start: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1492: each start gets one rename further."""
    damage.record(member, TABLE)
    rename, renames = Path.rename, list[Path]()

    def rename_once(path: Path, target: Path) -> None:
        if renames:
            raise InterruptedError
        renames.append(rename(path, target))

    patch_in_this_thread(monkeypatch, Path, "rename", rename_once)
    crashes = 0
    while not (member / damage.SET_ASIDE).exists():
        renames.clear()
        try:
            start(view())
        except InterruptedError:
            crashes += 1
    assert crashes == 6
    assert (owners(member), owners(member / damage.SET_ASIDE)) == ({"4"}, {"3"})
    assert damage.recorded(member) is None
    assert (member / "server.key").exists()
    assert "it has done so before" in str(damage.replacement_obstacle(member))


@pytest.mark.parametrize(
    "failure",
    [
        TABLE._replace(lead="The server failed and must be restarted: "),
        TABLE._replace(cause="Log file log-1.seg is missing. Nothing was changed. Restore the data directory."),
    ],
)
def test_only_the_last_copy_is_advised_to_restore(member: Path, failure: ServerFailure) -> None:
    """03/E-1495."""
    damage.store_members(member, ["a:1"])
    advice = damage.with_advice(member, failure)
    assert "fewer than two other servers: if the other servers work, start this one with an empty" in advice
    assert "restore" not in advice.lower()
    damage.store_members(member, [])
    advice = damage.with_advice(member, failure)
    assert ("restore the" in advice.lower(), "restarted" in advice) == (True, False)


@pytest.mark.parametrize(
    ("kind", "released"),
    [
        (FailureKind.DAMAGE, "the store in /data/meta is damaged (bad table magic)"),
        (FailureKind.OLDER_COPY, "shard 0: ... to the others: its data directory is an older copy or has lost files"),
        (FailureKind.LOST_WRITES, "shard 0: ... copy of its disk, and the cluster has lost acknowledged writes"),
    ],
)
def test_recorded_damage_keeps_its_kind(tmp_path: Path, kind: FailureKind, released: str) -> None:
    """Earlier releases store and read only the message."""
    (tmp_path / damage.MARKER).write_text(released + "\n")
    assert damage.recorded(tmp_path) == ServerFailure(kind, released)
    damage.record(tmp_path, ServerFailure(kind, released))
    assert (tmp_path / damage.MARKER).read_text() == released + "\n"
    damage.record(tmp_path, ServerFailure(kind, "in other words"))
    recorded = damage.recorded(tmp_path)
    assert recorded is not None
    assert recorded.kind is kind
