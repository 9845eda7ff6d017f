"""Divides the records of trees that are too large for one message between servers (decision 036)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.storage.tree_keys import KIND_LARGE_VALUE, KIND_RUN, TREES, run_and_kind

PIECE_BYTES = 8 << 20
"""Data at which a piece takes no further record. A message between servers can have 64 MiB."""

DECODED_BYTES = 64 << 20
"""Limit of the data that the target decodes for one piece, in which a large value counts once per reference."""

PIECES_SINCE = 12
"""First machine version that imports trees in pieces."""


def pieces_of(keys: KeyLayout, records: Mapping[bytes, bytes]) -> Iterator[tuple[list[bytes], bool]]:
    """Yields the keys of each piece in the order of `records`, and whether another piece follows.

    The last piece has the run records. The earlier pieces have the spilled records, each together with the record of
    its run, which is needed to derive its index entries. A large value is in every piece that refers to it.
    """

    def size_of(of_records: Iterable[bytes]) -> int:
        return sum(len(records.get(key, b"")) for key in of_records)

    referenced = (value_key for key, value in records.items() for value_key in keys.large_value_keys(key, value))
    if sum(map(len, records.values())) <= PIECE_BYTES and size_of(referenced) <= DECODED_BYTES:
        yield list(records), False
        return
    order = {key: at for at, key in enumerate(records)}
    own: dict[bytes, list[bytes]] = {}
    piece: set[bytes] = set()
    sent: set[bytes] = set()
    size = decoded_size = 0
    for key, value in records.items():
        # Keys outside the table of trees are skipped here like large values, and go into the last piece.
        run, kind = run_and_kind(key) if key.startswith(TREES) else (b"", KIND_LARGE_VALUE)
        if kind == KIND_LARGE_VALUE:
            continue
        needed = [key, *keys.large_value_keys(key, value)]
        if kind <= KIND_RUN:
            own.setdefault(run, []).extend(needed)
        elif run in own:
            size += size_of(set(needed) - piece)
            decoded_size += size_of(needed)
            piece.update(own[run], needed)
        if size >= PIECE_BYTES or decoded_size >= DECODED_BYTES:
            yield sorted(piece & order.keys(), key=order.__getitem__), True
            sent |= piece
            piece = set()
            size = decoded_size = 0
    sent -= piece.union(*own.values())
    yield [key for key in records if key not in sent], False
