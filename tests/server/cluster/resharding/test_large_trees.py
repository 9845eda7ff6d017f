"""A large tree moves in pieces, each of which has the records that its values need (decision 036)."""

import pytest

from littlehorse._server.cluster.resharding import large_trees
from littlehorse._server.storage.tree_keys import KIND_LARGE_VALUE, KIND_RUN, TEXT_END, TREES
from tests.server.fakes import FakeKeys

RUN = TREES + b"default" + TEXT_END + b"chat" + TEXT_END
KIND_NODE = 3
TURNS = 100
ITEM = b"x" * 1_000


def key_of(kind: int, number: int) -> bytes:
    """Returns the key of a separate record of the run."""
    return RUN + bytes([kind]) + number.to_bytes(4)


class GrowingList(FakeKeys):
    """The NodeRun of each turn refers to the items of all turns so far."""

    def large_value_keys(self, key: bytes, _record: bytes, /) -> list[bytes]:
        turns = int.from_bytes(key[-4:]) + 1 if key[len(RUN)] == KIND_NODE else 0
        return [key_of(KIND_LARGE_VALUE, number) for number in range(turns)]


def test_shared_records_count_once_but_limit_what_a_piece_decodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """The tree has 100 KB, and its NodeRuns have 5 MB with their values."""
    monkeypatch.setattr(large_trees, "PIECE_BYTES", 200_000)
    monkeypatch.setattr(large_trees, "DECODED_BYTES", 1_000_000)
    nodes = {key_of(KIND_NODE, turn): b"node" for turn in range(TURNS)}
    items = {key_of(KIND_LARGE_VALUE, turn): ITEM for turn in range(TURNS)}
    records, layout = {RUN + bytes([KIND_RUN]): b"run", **nodes, **items}, GrowingList()
    pieces = list(large_trees.pieces_of(layout, records))
    assert [is_partial for _, is_partial in pieces] == [True] * 4 + [False]
    assert sorted(key for keys, _ in pieces for key in keys if key in nodes) == sorted(nodes)
    for keys, _ in pieces:
        assert {needed for key in keys for needed in layout.large_value_keys(key, b"")} <= set(keys)
