"""Divides the records of trees that are too large for one message between servers (decision 036)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from littlehorse.server.engine_port import KeyLayout
from littlehorse.server.storage.tree_keys import KIND_LARGE_VALUE, KIND_RUN, TREES, run_and_kind

PIECE_BYTES = 8 << 20
"""Data at which a piece takes no further record. A message between servers can have 64 MiB."""

PIECES_SINCE = 12
"""First machine version that imports trees in pieces."""


def pieces_of(keys: KeyLayout, records: Mapping[bytes, bytes]) -> Iterator[tuple[list[bytes], bool]]:
    """Yields the keys of each piece in the order of `records`, and whether another piece follows.

    The last one has the records of the runs themselves. The earlier ones have their separate records, each with that of
    its run, from which its index entries follow. A large value is in every piece that refers to it.
    """
    if sum(map(len, records.values())) <= PIECE_BYTES:
        yield list(records), False
        return
    order = {key: at for at, key in enumerate(records)}
    own: dict[bytes, list[bytes]] = {}
    piece: set[bytes] = set()
    sent, size = set[bytes](), 0
    for key, value in records.items():
        run, kind = run_and_kind(key) if key.startswith(TREES) else (b"", KIND_LARGE_VALUE)
        if kind == KIND_LARGE_VALUE:
            continue
        needed = [key, *keys.large_value_keys(key, value)]
        if kind <= KIND_RUN:
            own.setdefault(run, []).extend(needed)
        elif run in own:
            piece.update(own[run], needed)
            size += sum(len(records.get(each, b"")) for each in needed)
        if size >= PIECE_BYTES:
            yield sorted(piece & order.keys(), key=order.__getitem__), True
            sent |= piece
            piece, size = set(), 0
    sent -= piece.union(*own.values())
    yield [key for key in records if key not in sent], False
