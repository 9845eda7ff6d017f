"""Finds the callers of steps that no call trace covers: those of shortcuts, and those of earlier releases.

The call path of such a step names its functions, so each step is always under the right helper. But whether that is the
same call as for the step before, and which call has started a branch, follows only from the source and from the order.

A call path lists the call sites through which a branch has reached a step. A call trace is an activation's report of
the calls that have returned and the branches that have started. Without a trace, two steps with the path `main > charge
> pay` may belong to one call of `charge` or to two. This module assumes as few calls as the source allows: if `pay` is
in no loop of `charge`, the second step needs a second call.

A batch is here the set of steps that one activation has begun, and a mention is a line that names a function.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from littlehorse._runs.calls.model import CallNode
from littlehorse._runs.calls.records import Version
from littlehorse._runs.calls.stacks import Batch, Branch, OpenCall, Site
from littlehorse._runs.calls.statements import Mention, Statements

_CALLERS_MAX = 8
"""Number of callers without steps that are assumed above a branch. The source may be recursive."""


def kept_calls(branch: Branch, sites: Sequence[Site]) -> int:
    """Returns how many of its calls a branch need not have left on its way to the next step."""
    depth = branch.common_depth(sites)
    for index in reversed(range(depth)):
        before, site = branch.calls[index].site, sites[index]
        if before is None or before.version != site.version:
            return index + 1
        has_advanced = before.statement is site.statement or before.statement.can_precede(site.statement)
        if (has_advanced and not before.is_same(site)) or before.statement.shares_loop(site.statement):
            return index + 1
    return 0


class Starters:
    """Finds the calls that have started branches."""

    def __init__(self, main: Branch) -> None:
        self._main = main
        self._latest: dict[str, OpenCall] = {}
        self._moved: dict[str, dict[OpenCall, None]] = defaultdict(dict)
        """The calls that have had a step in the present batch, by function."""
        self._copies: dict[tuple[CallNode, int], OpenCall] = {}
        self._assumed: dict[tuple[CallNode, str], OpenCall] = {}

    def begin_batch(self) -> None:
        """Forgets which calls have just moved."""
        self._moved.clear()

    def note(self, branch: Branch) -> None:
        """Notes that a branch has had a step, which makes its open calls candidates for having started new branches."""
        for call in branch.calls:
            self._latest[call.function] = call
            self._moved[call.function][call] = None

    def new_branch(self, statements: Statements, first: Site, *, is_helper: bool, batch: Batch, share: float) -> Branch:
        """Returns the branch whose outermost site is `first`. Unless `is_helper`, the branch is only that operation.

        `share` is its place among the equal branches of the batch, from 0 to 1. Several callers get equal parts.
        """
        function = first.frame.function
        mentions = _starts(statements, function) if is_helper else [Mention(first.frame, is_awaited=False)]
        branch = self._branch_at(statements, mentions, first.version, batch, share, _CALLERS_MAX)
        # The helper may have started branches before its own first step.
        if is_helper and (assumed := self._assumed.pop((branch.base, function), None)):
            branch.calls.append(assumed)
        return branch

    def _branch_at(
        self, statements: Statements, mentions: list[Mention], version: Version, batch: Batch, share: float, depth: int
    ) -> Branch:
        """Returns a new branch below the call that has most likely started it at one of the `mentions`.

        `depth` is the number of callers without steps that may still be assumed.
        """
        if not mentions or not depth:
            return Branch(self._main.base)
        mention, caller = self._waiting_caller(statements, mentions, share) or self._open_caller(mentions)
        if caller is None:
            caller = self._assumed_caller(statements, mention.frame.function, version, batch, depth - 1)
        site = Site(mention.frame, statements.at(mention.frame), version)
        if caller.site is None:
            caller.move_to(site)
        elif caller.site.statement is not site.statement:
            caller = self._copy_at(caller, site)
        return Branch(caller.innermost() if mention.is_awaited else caller.start_branches(batch), started_at=site.frame)

    def _waiting_caller(
        self, statements: Statements, mentions: list[Mention], share: float
    ) -> tuple[Mention, OpenCall] | None:
        """Returns a call that has just begun to wait in a statement that starts the branch, or in its TaskGroup."""
        for mention in mentions:
            statement = statements.at(mention.frame)
            lines = (statement.line, *statement.exits)
            moved = self._moved.get(mention.frame.function, {})
            waiting = [call for call in moved if call.site and call.site.statement.line in lines]
            if waiting:
                return mention, waiting[int(share * len(waiting))]
        return None

    def _open_caller(self, mentions: list[Mention]) -> tuple[Mention, OpenCall | None]:
        """Returns the last of the mentions that an open call has passed, or else the first one."""
        main = self._main.calls[0]
        calls = [(mention, self._latest.get(mention.frame.function)) for mention in mentions]
        calls = [(mention, main if mention.frame.function == main.function else call) for mention, call in calls]
        open_calls = [(mention, call) for mention, call in calls if call is not None and not call.has_returned]
        passed = [pair for pair in open_calls if pair[1].site and pair[0].frame.line <= pair[1].site.frame.line]
        return passed[-1] if passed else next(iter(open_calls), (mentions[0], None))

    def _assumed_caller(
        self, statements: Statements, function: str, version: Version, batch: Batch, depth: int
    ) -> OpenCall:
        """Returns a call of a function that has started branches without having a step."""
        mentions = statements.mentions.get(function, [])
        branch = self._branch_at(statements, mentions, version, batch, 0, depth)
        if (branch.base, function) not in self._assumed:
            row = branch.base.add("helper", function, branch.started_at)
            row.is_branch = not any(each.is_awaited for each in mentions if each.frame == branch.started_at)
            self._assumed[branch.base, function] = OpenCall(function, row)
        return self._assumed[branch.base, function]

    def _copy_at(self, call: OpenCall, site: Site) -> OpenCall:
        """Returns a call as it was at an earlier site. The call itself has gone on."""
        key = call.innermost(), site.statement.line
        if key not in self._copies:
            self._copies[key] = OpenCall(call.function, call.row, blocks=list(call.blocks))
            self._copies[key].move_to(site)
        return self._copies[key]


def _starts(statements: Statements, function: str) -> list[Mention]:
    """Returns the lines that may start a function as a branch."""
    return [mention for mention in statements.mentions.get(function, ()) if not mention.is_awaited]
