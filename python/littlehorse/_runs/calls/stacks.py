"""Follows the calls in which each branch of a Python workflow is, and keeps the rows into which its next step goes.

Each `Branch` has a stack of `OpenCall`s, like the frames of a Python traceback. The call path of a step lists a `Site`
for each of these calls. `Branch.enter` compares the path with the stack: it keeps the calls that both have in common,
ends the other calls, and adds a row to the tree for every new call, loop and TaskGroup.

For example, after the path `main:10 > pay:31`, the path `main:10 > pay:35` stays in the same call of `pay`, whereas
`main:12 > pay:31` begins a second call. "Block" means a loop or a TaskGroup here, and "batch" is defined by `Batch`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._runs.calls.model import CallNode
from littlehorse._runs.calls.records import Version
from littlehorse._runs.calls.statements import Block, Statement
from littlehorse._runs.story.program import Frame


class Site(NamedTuple):
    """Where a function awaits, or starts a branch. `call_site` is its number in call paths, if known."""

    frame: Frame
    statement: Statement
    version: Version
    call_site: int | None = None

    def is_same(self, other: Site) -> bool:
        """Returns whether both may be the same call site. A migration changes lines and numbers."""
        if self is other or self.version != other.version:
            return True
        is_same_call_site = self.call_site is None or other.call_site is None or self.call_site == other.call_site
        return is_same_call_site and self.statement.line == other.statement.line

    def is_in_comprehension_of(self, caller: Site) -> bool:
        """Returns whether it is in a comprehension of the caller's statement, and not in a recursive call."""
        if not caller.statement.comprehensions or self.statement is not caller.statement:
            return False
        # The compiler numbers the call sites of a comprehension before those of the function around it.
        return self.call_site is None or caller.call_site is None or self.call_site < caller.call_site


class Batch(NamedTuple):
    """The steps that one activation has begun. With `is_traced`, the activation has said what it started."""

    number: int
    time: int
    is_traced: bool


@dataclass(eq=False, slots=True)
class OpenCall:
    """A call of a function, or the evaluation of a comprehension, that has not returned as far as is known."""

    function: str
    row: CallNode
    comprehension_depth: int = 0
    site: Site | None = None
    """The site that the call has reached."""
    blocks: list[tuple[Block, CallNode]] = field(default_factory=list)
    """The loops and TaskGroups around that site, with their rows."""
    fan_out: CallNode | None = None
    """The group of the branches that the statement of the site has started."""
    starting_batch: int | None = None
    """The batch in which it has last started branches, unless it has had a step of its own since."""
    has_returned: bool = False

    def move_to(self, site: Site) -> None:
        """Leaves and enters blocks on the way to a site."""
        before, self.site = self.site, site
        if before is not None and before.statement is site.statement:
            return
        self.fan_out = None
        if self.comprehension_depth:  # the blocks around its statement belong to the function around it
            return
        wanted = site.statement.blocks
        kept: list[tuple[Block, CallNode]] = []
        for (block, row), other in zip(self.blocks, wanted, strict=False):
            is_migrated = before is not None and before.version != site.version
            # A function awaits at the head of a TaskGroup only when it leaves the block.
            was_left = block.kind == "group" and before is not None and before.statement.line == block.frame.line
            if was_left or not (block == other or (is_migrated and block.title == other.title)):
                break
            kept.append((other, row))
        self.blocks = kept
        self._enter_blocks(wanted)

    def _enter_blocks(self, wanted: Sequence[Block]) -> None:
        for block in wanted[len(self.blocks) :]:
            self.blocks.append((block, self.innermost().add(block.kind, block.title, block.frame)))

    def innermost(self) -> CallNode:
        """Returns the row of the innermost block that the call is in, or else the row of the call itself."""
        return self.blocks[-1][1] if self.blocks else self.row

    def start_branches(self, batch: Batch) -> CallNode:
        """Returns the row for the branches that it starts at its site."""
        assert self.site is not None
        statement = self.site.statement
        if self.starting_batch not in (None, batch.number) and statement.is_in_loop:
            self._leave_finished_task_group(batch)
        if self.fan_out is not None and self.starting_batch != batch.number:
            is_repeated = batch.is_traced or (statement.is_in_loop and _is_over(self.fan_out, batch.time))
            self.fan_out = None if is_repeated else self.fan_out
        self.starting_batch = batch.number
        if self.fan_out is None and statement.fan_out:
            self.fan_out = self.innermost().add("group", statement.fan_out, self.site.frame)
        return self.fan_out or self.innermost()

    def _leave_finished_task_group(self, batch: Batch) -> None:
        """Begins another TaskGroup if a loop has led from one to the next. The wait between them may have no step."""
        assert self.site is not None
        for index in range(len(self.blocks) - 1, 0, -1):
            block, row = self.blocks[index]
            if block.kind == "group" and _is_over(row, batch.time):
                del self.blocks[index:]
                self._enter_blocks(self.site.statement.blocks)
                return

    def awaited_group(self) -> CallNode | None:
        """Returns the group for which it waits at its site, if it has started one there."""
        if self.fan_out is not None or self.site is None or not self.blocks:
            return self.fan_out
        block, row = self.blocks[-1]
        return row if block.kind == "group" and block.frame.line == self.site.statement.line else None


@dataclass(eq=False, slots=True)
class Branch:
    """An asyncio task. `calls` has its open calls, the outermost first. The first of them goes into `base`."""

    base: CallNode
    calls: list[OpenCall] = field(default_factory=list)
    is_main: bool = False
    """Whether it is the workflow function, whose call is the root of the tree."""
    has_thread: bool = False
    started_at: Frame | None = None
    """The line that has started it."""
    failed_call: CallNode | None = None
    """The latest of its outermost calls that has raised an exception."""

    def keep(self, count: int) -> None:
        """Ends all calls but the `count` outermost. The call of the workflow function itself never ends."""
        count = max(count, self.is_main)
        for call in self.calls[count:]:
            call.has_returned = True
        del self.calls[count:]

    def common_depth(self, sites: Sequence[Site]) -> int:
        """Returns the number of its calls that have the functions of these sites, and were made at the same sites."""
        for depth, (call, site) in enumerate(zip(self.calls, sites, strict=False)):
            caller = self.calls[depth - 1].site if depth else None
            is_same_function = call.function == site.frame.function or (self.is_main and not depth)
            if not is_same_function or (caller is not None and not caller.is_same(sites[depth - 1])):
                return depth
        return min(len(self.calls), len(sites))

    def enter(self, sites: Sequence[Site]) -> OpenCall | None:
        """Moves the branch to the calls at these sites, and returns the innermost call."""
        self.keep(self.common_depth(sites))
        for depth, site in enumerate(sites):
            if depth == len(self.calls):
                self.calls.append(self._new_call(site))
            self.calls[depth].move_to(site)
        return self.calls[-1] if self.calls else None

    def _new_call(self, site: Site) -> OpenCall:
        function = site.frame.function
        if not self.calls:
            row = self.base.add("helper", function, self.started_at)
            row.is_branch = True
            return OpenCall(function, row)
        caller = self.calls[-1]
        assert caller.site is not None
        if not site.is_in_comprehension_of(caller.site):
            return OpenCall(function, caller.innermost().add("helper", function, caller.site.frame))
        titles = site.statement.comprehensions
        title = titles[min(caller.comprehension_depth, len(titles) - 1)]
        row = caller.innermost().add("loop", title, caller.site.frame)
        return OpenCall(function, row, caller.comprehension_depth + 1)


def _is_over(row: CallNode, time: int) -> bool:
    """Returns whether a row has steps, all of which had ended at a time. It examines the latest ones first."""
    pending = [row]
    has_steps = False
    while pending:
        below = pending.pop()
        if below.kind != "step":
            pending += below.children
        elif below.ended is None or below.ended > time:
            return False
        else:
            has_steps = True
    return has_steps
