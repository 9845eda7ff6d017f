"""Orders the records of a store by tree, as rust/lh_machine/src/key.rs lays them out.

A permit pool counts as a tree, but its records are in a table of their own.
"""

from __future__ import annotations

TREES, TREES_END = b"T", b"U"
PERMITS, PERMITS_END = b"P", b"Q"
TEXT_END = b"\0\1"
POOL_ROOT = b"//"
"""Prefix of the text that a permit pool has in place of a root id."""
KIND_RUN, KIND_LARGE_VALUE = 2, 6
"""Kinds of the records of a run. Its spilled parts precede the run record, and all other kinds follow it."""


def tree_of(key: bytes) -> bytes:
    """Returns the common prefix of all records of the tree that this record belongs to."""
    end_of_tenant = key.index(TEXT_END) + len(TEXT_END)
    return key[: key.index(TEXT_END, end_of_tenant) + len(TEXT_END)]


def run_and_kind(key: bytes) -> tuple[bytes, int]:
    """Returns the common prefix of the records of one run in a tree, and the kind of the record with this key."""
    end = len(tree_of(key))
    while key[end] > KIND_LARGE_VALUE:  # the id of a child run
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
