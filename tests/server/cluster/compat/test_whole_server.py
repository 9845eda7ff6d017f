"""Copies include run shards only while the cluster has a member of an older release."""

from __future__ import annotations

import pytest

from littlehorse._server.cluster.compat.whole_server import shards_to_send
from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.membership.member_registry import PROTOCOL_VERSION
from littlehorse._server.errors import CopyError
from littlehorse._server.internal.cluster_pb2 import SERVER_JOINING, SERVER_MEMBER, SERVER_REMOVED, ServerEntry

GROUP = GroupStatus(0, 1, 1, frozenset({1, 2, 3}), frozenset(), False, 9, 9)
FOR_ALL = {0: PlannedReplicas(GROUP.voters, has_all_members=True)}
NEW = ServerEntry(state=SERVER_MEMBER, peer_address="a:1", protocol_version=PROTOCOL_VERSION)
OLD = ServerEntry(state=SERVER_MEMBER, peer_address="b:1")


@pytest.mark.parametrize(
    ("other", "shards"),
    [
        (NEW, []),
        (OLD, [0]),
        (ServerEntry(state=SERVER_REMOVED, peer_address="b:1"), []),
        (ServerEntry(state=SERVER_JOINING), []),
    ],
)
def test_only_an_older_member_causes_whole_copies(other: ServerEntry, shards: list[int]) -> None:
    """With a stored plan, older releases fetch single shards, too."""
    assert shards_to_send([NEW, other], FOR_ALL, [GROUP]) == shards
    assert shards_to_send([NEW, other], {0: PlannedReplicas(GROUP.voters)}, [GROUP]) == []


@pytest.mark.parametrize("group", [GROUP._replace(needs_data_copy=True), GROUP._replace(voters=frozenset())])
def test_no_whole_copy_from_a_server_that_lacks_a_shard(group: GroupStatus) -> None:
    """The older server would never get it."""
    with pytest.raises(CopyError, match="lacks entries of shard 0"):
        shards_to_send([NEW, OLD], FOR_ALL, [group])
    assert shards_to_send([NEW], FOR_ALL, [group]) == []
