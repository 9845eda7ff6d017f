"""Orders the records of a store by tree, as rust/lh_machine/src/key.rs lays them out.

A permit pool counts as a tree, but its records are in a table of their own.
"""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse.shard.scan import View

TREES, TREES_END = b"T", b"U"
PERMITS, PERMITS_END = b"P", b"Q"
TEXT_END = b"\0\1"
POOL_ROOT = b"//"
"""Prefix of the text that a permit pool has in place of a root id."""
BLOB_ROOT, BLOB_ROOTS_END = b"///", b"//0"
"""Range of the texts that blobs have in place of root ids. Each is followed by the id in hex."""
KIND_RUN, KIND_LARGE_VALUE, KIND_BLOB_CHUNK = 2, 6, 7
"""Kinds of the records of a run. Its spilled parts precede the run record, and all other kinds follow it."""


def tree_of(key: bytes) -> bytes:
    """Returns the common prefix of all records of the tree that this record belongs to."""
    end_of_tenant = key.index(TEXT_END) + len(TEXT_END)
    return key[: key.index(TEXT_END, end_of_tenant) + len(TEXT_END)]


def run_and_kind(key: bytes) -> tuple[bytes, int]:
    """Returns the common prefix of the records of one run in a tree, and the kind of the record with this key."""
    end = len(tree_of(key))
    while key[end] > KIND_BLOB_CHUNK:  # the id of a child run
        end = key.index(TEXT_END, end) + len(TEXT_END)
    return key[:end], key[end]


def tree_of_pool(key: bytes) -> bytes:
    """Returns the position of the permit pool of this record among the trees (`permit_root` in lh_machine)."""
    tenant, pool = key[1:].split(TEXT_END)[:2]
    return TREES + tenant + TEXT_END + POOL_ROOT + pool + TEXT_END


def permit_key(tenant: str, pool: str, sequence: int) -> bytes:
    """Returns the key of a record of a permit pool."""
    texts = (text.encode().replace(b"\0", b"\0\xff") + TEXT_END for text in (tenant, pool))
    return PERMITS + b"".join(texts) + sequence.to_bytes(8)


def first_permit(tree: bytes) -> bytes:
    """Returns a key before the permit records of the pools from `tree` on, and after those of all earlier pools."""
    if tree in (TREES, TREES_END):
        return PERMITS if tree == TREES else PERMITS_END
    tenant, root = tree[1:].split(TEXT_END)[:2]
    if root.startswith(POOL_ROOT):
        return PERMITS + tenant + TEXT_END + root.removeprefix(POOL_ROOT) + TEXT_END
    # An ordinary tree sorts either before or after all pools of its tenant. `\0\2` is the successor of TEXT_END.
    return PERMITS + tenant + (TEXT_END if root < POOL_ROOT else b"\0\2")


def tree_id(tree: bytes) -> tuple[str, str]:
    """Returns the tenant and the root id of a tree."""
    tenant, root = (part.replace(b"\0\xff", b"\0").decode() for part in tree[1:].split(TEXT_END)[:2])
    return tenant, root


def is_blob(key: bytes) -> bool:
    """Returns whether a record or a tree is that of a blob."""
    return key.startswith(BLOB_ROOT, key.index(TEXT_END) + len(TEXT_END))


def without_blobs(view: View, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yields the records of trees in a range of keys. It skips the blobs of each tenant, however many they are."""
    while start < end:
        for key, value in view.scan(start, end):
            if is_blob(key):
                start = key[: key.index(TEXT_END)] + TEXT_END + BLOB_ROOTS_END
                break
            yield key, value
        else:
            return


def without_chunks(view: View, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yields the records of trees in a range of keys. Of a blob, it yields only the record, and skips the chunks."""
    while start < end:
        for key, value in view.scan(start, end):
            yield key, value
            if is_blob(key):
                start = chunk_range(tree_of(key))[1]
                break
        else:
            return


def chunk_range(tree: bytes) -> tuple[bytes, bytes]:
    """Returns the range of the keys of a blob's chunks."""
    return tree + bytes([KIND_BLOB_CHUNK]), tree + bytes([KIND_BLOB_CHUNK + 1])
