"""`lh cluster status`: shows the merged status of all servers to people and to programs."""

from __future__ import annotations

import json

from littlehorse.cli.commands.cluster import _result
from littlehorse.cli.display.output import to_json
from littlehorse.connection.admin.admin_pb2 import ReplicaCopy
from tests.admin.statuses import group, peers, view


def test_the_output_has_tables_and_advice() -> None:
    """Programs get whole numbers."""
    result = _result(view({1: group(1), 2: group(2, applied=100, term=5), 3: group(2, applied=90, term=5)}), "Done.")
    assert result.note == "Done. 1 of 3 servers may fail."
    output = json.loads(to_json(result.message))  # type: ignore[arg-type]
    assert [(server["server"], server["lag"]) for server in output["servers"]] == [(1, 30), (2, 0), (3, 10)]
    assert isinstance(output["servers"][0]["server"], int)
    assert [(shard["shard"], shard["leader"], shard["voters"]) for shard in output["shards"]] == [("0", 2, [1, 2, 3])]


def test_a_server_that_does_not_respond_is_silent() -> None:
    """Its lag is unknown."""
    result = _result(view({1: group(1, others=peers(3)), 2: group(1)}))
    assert "SILENT" in result.blocks[0].render()
    assert "Server 3 does not answer" in result.note


def test_a_move_shows_its_progress() -> None:
    """Server 4 gets a copy and replaces server 3."""
    copy = ReplicaCopy(shard="0", source=1, copied_bytes=60, total_bytes=100)
    groups = {server: group(1, planned=[1, 2, 4]) for server in (1, 2, 3)}
    result = _result(view({**groups, 4: []}, 4, copy={4: copy}))
    assert "from 3 to 4: 60% copied" in result.blocks[1].render()


def test_a_single_server() -> None:
    """The output has no table of other servers."""
    result = _result(view({1: group(1, voters=[1])}, members=0))
    assert "This server is not part of a cluster" in result.note
    assert len(result.blocks) == 1
