"""Finds the signatures that have shown the arguments of a call (06/E-8124, E-8125).

All values of an item must be in one row of one signature, together with those of the items around it. Otherwise the
account of one invoice and the amount of another would pass.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from littlehorse.client.catalog.later_calls.approvals import Approval, Target
from littlehorse.client.catalog.later_calls.parts import MASK, Item, Leaf, items_of, with_files
from littlehorse.client.catalog.later_calls.rows import parallel_items

type Status = Literal["seen", "unseen", "repeated", "mixed", "unknown"]


class Finding(NamedTuple):
    """A leaf of an argument. `equal_to` has its paths in the latest signature that fits."""

    leaf: Leaf
    target: Target
    status: Status
    equal_to: tuple[str, ...] = ()
    seen_in: tuple[Approval, ...] = ()
    concerns: tuple[Approval, ...] = ()
    """Those of `seen_in`, and the others that have its item and for which this is the first such call."""


@dataclass(slots=True)
class _Uses:
    """The signatures that have all values of an item, for one target."""

    rarest: Hashable
    """The value that the fewest signatures have. Only these are searched."""
    searched: int = 0
    latest: Approval | None = None
    unused: dict[str, deque[Approval]] = field(default_factory=dict)
    """By signer. A signature is there as often as it has shown the item."""
    views: Counter[str] = field(default_factory=Counter)
    """How often each signer has seen the item."""
    calls: int = 0
    """Number of those that have not failed."""
    spent: list[Approval] = field(default_factory=list)
    """The signatures that have covered these calls, and do not know yet that there are too many."""


class Matcher:
    """Gets the signatures and the calls of a case in the order of their times."""

    def __init__(self) -> None:
        self._by_value: defaultdict[Hashable, list[Approval]] = defaultdict(list)
        self._uses: dict[Hashable, _Uses] = {}

    def add(self, approval: Approval) -> None:
        """Adds a signature."""
        for key in approval.places:
            self._by_value[key].append(approval)

    def match(self, name: str, arguments: dict[str, object], has_failed: bool) -> Iterator[Finding]:
        """Yields a finding for each leaf of the arguments of a call."""
        together: dict[int, frozenset[Hashable]] = {id(None): frozenset()}
        items = items_of(arguments)
        beside: dict[int, set[Hashable]] = {}
        for row in (row for item in items for row in parallel_items(item)):
            seen = {leaf.key for item in row for leaf in item.leaves if leaf.key in self._by_value}
            beside.update((id(item), seen) for item in row)
        for item in items:
            target, known = (name, item.place), []
            for leaf in item.leaves:
                leaf = with_files(leaf, self._by_value)
                if leaf.key in self._by_value:
                    known.append(leaf)
                else:
                    yield Finding(leaf, target, "unknown" if leaf.data == MASK else "unseen")
            keys = together[id(item)] = together[id(item.outer)].union(it.key for it in known)
            if known:
                keys = keys.union(beside.get(id(item), ()))
                yield from self._match_item(Item(item.place, None, known), target, keys, has_failed)

    def _match_item(self, item: Item, target: Target, keys: frozenset[Hashable], has_failed: bool) -> Iterator[Finding]:
        uses, new = self._uses_of(item, target, keys)
        if uses.latest is None:  # they come from several signatures or rows
            for leaf in item.leaves:
                yield Finding(leaf, target, "mixed", self._by_value[leaf.key][-1].paths_of(leaf.key))
            return
        signed_by = tuple(waiting[0] for waiting in uses.unused.values())
        for approval in () if has_failed else signed_by:
            uses.unused[approval.signer].popleft()
            if not uses.unused[approval.signer]:
                del uses.unused[approval.signer]
        if signed_by and not has_failed:
            uses.calls += 1
            uses.spent += signed_by
            if uses.calls > max(uses.views.values()):  # as for a payment inside the loop over the approvers
                while uses.spent:
                    uses.spent.pop().repeated_calls[target[0]] = None
        approvals = signed_by or (uses.latest,)
        concerned = tuple(dict.fromkeys([*approvals, *new]))
        status: Status = "seen" if signed_by else "repeated"
        for leaf in item.leaves:
            yield Finding(leaf, target, status, approvals[-1].paths_of(leaf.key), approvals, concerned)

    def _uses_of(self, item: Item, target: Target, keys: frozenset[Hashable]) -> tuple[_Uses, list[Approval]]:
        """Returns the signatures for an item, and those of them that were given since an equal item was matched."""
        identity = target, keys, frozenset((it.place, it.key) for it in item.leaves)
        if (uses := self._uses.get(identity)) is None:
            uses = self._uses[identity] = _Uses(min(keys, key=lambda key: (len(self._by_value[key]), str(key))))
        candidates, new = self._by_value[uses.rarest], []
        for approval in candidates[uses.searched :]:
            if count := approval.count(item.leaves, keys):
                uses.unused.setdefault(approval.signer, deque()).extend([approval] * count)
                uses.views[approval.signer] += count
                uses.latest = approval
                approval.targets.add(target)
                new.append(approval)
        uses.searched = len(candidates)
        return uses, new
