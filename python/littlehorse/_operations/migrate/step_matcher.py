"""Finds the steps that correspond in two versions of a workflow.

The *purpose* of a step is its title and kind, such as the task `charge`. A purpose that occurs once in both versions
gives a pair at once. Several steps of one purpose are told apart by *keys*, such as their arguments, and at last by
their order. A step is *open* while it has no pair.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping
from functools import partial

from littlehorse._runs.fallback.names import node_title
from littlehorse.model import Node

# Distinguishes steps of one purpose. The arguments are whether the step is of the new version, and its name.
StepKey = Callable[[bool, str], Hashable]


def purpose_of(name: str, node: Node) -> tuple[str, str]:
    """Returns the name of a step without its number, and its kind."""
    return node_title(name), str(node.WhichOneof("node"))


class StepMatcher:
    """Pairs steps. Each version has the purposes of its steps by name, in the order of the program.

    Unless it `trusts_order`, steps that no key distinguishes must be paired by the user: they may have been swapped.
    """

    def __init__(self, old: Mapping[str, Hashable], new: Mapping[str, Hashable], trusts_order: bool = True) -> None:
        self._old, self._new, self._trusts_order = old, new, trusts_order
        self._old_steps, self._new_steps = list(old), list(new)
        self.pairs: dict[str, str] = {}
        self._left_out: set[str] = set()

    def match(self, renamed: dict[str, str], keys: Iterable[StepKey]) -> dict[str, str]:
        """Returns the new name of each step that has one; removes the pairs that it uses from `renamed`.

        `keys` distinguish several steps of one purpose, the surest first.
        """
        for before, after in list(renamed.items()):
            if before in self._old_steps and not after:
                self._left_out.add(before)
                del renamed[before]
            elif before in self._old_steps and after in self._new_steps:
                self.pairs[before] = renamed.pop(before)
        given = dict(self.pairs)
        # Each pair can distinguish the steps that use its result, so the surest rule is tried again after it.
        rules = (
            partial(self._pair_by, lambda *_: None, only_single=True),
            *(partial(self._pair_by, key) for key in keys),
            *(partial(self._pair_by, key) for key in (lambda *_: None, self._pairs_before) if self._trusts_order),
        )
        while any(rule() for rule in rules):
            pass
        self._require_same_order()
        # If the user has paired a step with a target of another purpose, the target's own counterpart in the old
        # version still moves there as well (02/M-23).
        for before, after in given.items():
            own = [it for it in self._open_steps()[0] if self._old[it] == self._new[after]]
            if len(own) == 1 and self._old[before] != self._new[after]:
                self.pairs[own[0]] = after
        return self.pairs

    def _open_steps(self) -> tuple[list[str], list[str]]:
        taken = set(self.pairs.values())
        old = [step for step in self._old_steps if step not in self.pairs and step not in self._left_out]
        return old, [step for step in self._new_steps if step not in taken]

    def _groups(self, key: StepKey) -> list[tuple[list[str], list[str]]]:
        """Groups the open steps of both versions by their purpose and by `key(is_new, step)`."""
        groups: dict[Hashable, tuple[list[str], list[str]]] = defaultdict(lambda: ([], []))
        for is_new, purposes, steps in zip((False, True), (self._old, self._new), self._open_steps(), strict=True):
            for step in steps:
                groups[purposes[step], key(is_new, step)][is_new].append(step)
        return list(groups.values())

    def _pair_by(self, key: StepKey, *, only_single: bool = False) -> bool:
        """Pairs the steps of groups of equal size in both versions, in order. Returns whether there were any."""
        even = [(old, new) for old, new in self._groups(key) if len(old) == len(new)]
        pairs = [it for old, new in even if len(old) == 1 or not only_single for it in zip(old, new, strict=True)]
        self.pairs.update(pairs)
        return bool(pairs)

    def _pairs_before(self, is_new: bool, step: str) -> frozenset[str]:
        """Returns the paired steps before a step, by their new names."""
        steps = self._new_steps if is_new else self._old_steps
        before = steps[: steps.index(step)]
        if is_new:
            return frozenset(self.pairs.values()).intersection(before)
        return frozenset(self.pairs[it] for it in before if it in self.pairs)

    def _require_same_order(self) -> None:
        """Raises ValueError if a step without a pair may have moved past one with a pair: a run could repeat it."""
        for old, new in self._groups(lambda *_: None):
            places = {self._pairs_before(False, it) for it in old} | {self._pairs_before(True, it) for it in new}
            if old and new and (len(places) > 1 or len(old) == len(new)):
                raise ValueError(
                    f"It is unclear which of the steps {', '.join(old)} become {', '.join(new)}. Name each pair, or an "
                    "old step with an empty new name if it has been removed"
                )
