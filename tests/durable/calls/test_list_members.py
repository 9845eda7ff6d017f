"""A run finds its client again in the list of another worker (03/E-4502)."""

import itertools

import httpx

from littlehorse.durable.state.list_members import MemberIndex, traits_of


def clients(hosts: str, key: str) -> list[httpx.Client]:
    transport = httpx.BaseTransport()
    return [httpx.Client(base_url=f"http://{host}", auth=("shop", key + host), transport=transport) for host in hosts]


def test_a_client_is_found_in_any_order_with_another_key_or_not_at_all() -> None:
    before = clients("abc", "old")
    traits = traits_of(before)[id(before[1])].digests
    for hosts in map("".join, itertools.permutations("abcd", 3)):
        after = clients(hosts, "new")
        assert MemberIndex(after).find(traits, 1) is (after[hosts.index("b")] if "b" in hosts else None)


def test_the_only_client_is_found_behind_a_new_client() -> None:
    before, after = clients("a", "old"), clients("ba", "new")
    assert MemberIndex(after).find(traits_of(before)[id(before[0])].digests, 0) is after[1]


def test_equal_clients_keep_their_positions() -> None:
    before, after = clients("aaa", "old"), clients("aaa", "new")
    traits = traits_of(before)
    assert [MemberIndex(after).find(traits[id(client)].digests, at) for at, client in enumerate(before)] == after
