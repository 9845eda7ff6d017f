"""Finds the people who have rejected the values of a call, although somebody else has signed them (06/E-8126)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Sequence
from typing import NamedTuple

from littlehorse.client.catalog.later_calls.approvals import is_shown
from littlehorse.client.catalog.later_calls.matching import Finding
from littlehorse.client.catalog.later_calls.parts import leaves_of


class _Rejection(NamedTuple):
    signer: str
    keys: frozenset[Hashable]


class Rejections:
    """Gets the rejections and the calls of a case in the order of their times."""

    def __init__(self) -> None:
        self._by_value: defaultdict[Hashable, list[_Rejection]] = defaultdict(list)

    def add(self, signer: str, shown: dict[str, object]) -> None:
        """Adds a rejection."""
        rejection = _Rejection(signer, frozenset(leaf.key for leaf in leaves_of(shown)))
        for key in rejection.keys:
            self._by_value[key].append(rejection)

    def opponent_of(self, findings: Sequence[Finding]) -> str | None:
        """Returns somebody who has rejected all shown values in a call, and has not signed them too."""
        shown = [it for it in findings if any(map(is_shown, it.equal_to))]
        keys = {it.leaf.key for it in shown}
        signers = {approval.signer for it in shown for approval in it.seen_in}
        fewest: list[_Rejection] = min((self._by_value.get(key, []) for key in keys), key=len, default=[])
        return next((it.signer for it in fewest if it.signer not in signers and keys <= it.keys), None)
