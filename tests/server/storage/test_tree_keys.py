"""Tests the order of trees and permit pools in a store."""

from littlehorse._server.storage.tree_keys import (
    PERMITS,
    TREES,
    TREES_END,
    first_permit,
    tree_id,
    tree_of,
    tree_of_pool,
)


def key(table: bytes, tenant: str, name: str, rest: bytes) -> bytes:
    """Returns a key as the machine builds it."""
    parts = (text.encode().replace(b"\0", b"\0\xff") + b"\0\1" for text in (tenant, name))
    return table + b"".join(parts) + rest


def test_a_tree_is_named_by_tenant_and_root() -> None:
    """Texts may contain any character, also those of the separator."""
    for tenant, root in (("default", "order-1"), ("a\0b", "x\0\1y"), ("ä", "//limit/key/4711")):
        assert tree_id(tree_of(key(TREES, tenant, root, b"child\0\1\2"))) == (tenant, root)


def test_permits_are_between_the_same_trees_in_both_tables() -> None:
    """A part that ends before a tree has exactly the permits of the pools before it."""
    tenants = ("", "a", "a\0", "b")
    pools = [key(PERMITS, tenant, pool, bytes(8)) for tenant in tenants for pool in ("", "!", "/", "x/by/7", "~")]
    roots = ("", "!", "/", "/schedule", "//", "//x/by/7", "//~", "0", "order-1", "~")
    trees = [tree_of(key(TREES, tenant, root, b"\2")) for tenant in tenants for root in roots]
    for tree in [TREES, *trees, TREES_END]:
        for pool in pools:
            assert (pool < first_permit(tree)) == (tree_of_pool(pool) < tree), (pool, tree)
