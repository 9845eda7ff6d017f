"""A member is ready if it serves its callers, and if the others may lose another server (08/H-2)."""

from __future__ import annotations

import pytest

from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.membership.readiness import Readiness
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, RpcError

GROUP = GroupStatus(0, 2, 1, frozenset((1, 2, 3)), frozenset(), False, 9, 9)
GROUPS = [GROUP, GROUP._replace(shard=METADATA_SHARD)]


@pytest.mark.parametrize(
    ("change", "obstacle"),
    [
        ({"leader": 0}, "it knows no leader of shard metadata"),
        ({"needs_data_copy": True}, "it lacks entries of shard metadata that the others no longer keep"),
        ({"voters": frozenset((2, 3, 4))}, "it has no replica of shard metadata"),
        ({"voters": frozenset((2, 3)), "learners": frozenset((1,))}, "it is not yet a voter in shard metadata"),
        ({"voters": frozenset((2,)), "learners": frozenset((1,))}, None),
    ],
)
def test_every_shard_must_be_served(change: dict[str, object], obstacle: str | None) -> None:
    """The second of two servers never votes, and is ready all the same."""
    readiness = Readiness(1, lambda: [GROUP, GROUPS[1]._replace(**change)], lambda _shard: None)  # type: ignore[arg-type]
    readiness.check()
    assert readiness.obstacle == obstacle


@pytest.mark.parametrize(("has_all_members", "obstacle"), [(True, "it has no replica of shard 0"), (False, None)])
def test_a_new_server_needs_the_shards_that_all_store(has_all_members: bool, obstacle: str | None) -> None:
    """A shard that only moves to it has all its copies meanwhile."""
    plan = {0: PlannedReplicas(GROUP.voters, has_all_members=has_all_members)}
    readiness = Readiness(1, lambda: [GROUP._replace(voters=frozenset()), GROUPS[1]], lambda _shard: None, lambda: plan)
    readiness.check()
    assert readiness.obstacle == obstacle


def test_a_server_that_was_away_first_catches_up() -> None:
    """Once after its start, and again after it has lost the leader."""
    groups, fails, caught_up = list(GROUPS), [True], list[int]()

    def catch_up(shard: int) -> None:
        if fails[0]:
            raise RpcError(Code.RESOURCE_EXHAUSTED, "there is no leader at the moment")
        caught_up.append(shard)

    readiness = Readiness(1, lambda: groups, catch_up)
    readiness.check()
    assert readiness.obstacle is not None
    assert "has not applied everything yet" in readiness.obstacle
    fails[0] = False
    for _ in range(2):
        readiness.check()
        assert (readiness.obstacle, caught_up) == (None, [0, METADATA_SHARD])
    groups[0] = GROUP._replace(leader=0)
    readiness.check()
    groups[0] = GROUP
    readiness.check()
    assert (readiness.obstacle, caught_up) == (None, [0, METADATA_SHARD, 0])
