"""Records and replays the changes of dependencies, without a server."""

import json
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from littlehorse.agents.built_deps import BuiltDeps
from littlehorse.agents.journal import Record
from littlehorse.agents.losses import Loss
from littlehorse.agents.state_changes import StateChanges

Change = Callable[[Any], object]


class Replay(NamedTuple):
    """New dependencies after a replay, and what it has said about them."""

    deps: Any
    losses: list[Loss]

    @property
    def warnings(self) -> list[str]:
        """What the losses say."""
        return [loss.warning for loss in self.losses]

    @property
    def fails(self) -> bool:
        """Whether any other agent fails."""
        return not all(loss.is_harmless for loss in self.losses)


def recorded(state: object, change: Callable[[], object], *, is_old: bool = False) -> Record:
    """Returns what a step stores of a change."""
    record: Record = {}
    with StateChanges(lambda: not is_old).observing({"deps": state}, record):
        change()
    stored: Record = json.loads(json.dumps(record))
    return stored


def replay(build: Callable[[], Any], *changes: Change, is_built: bool = True, is_old: bool = False) -> Replay:
    """Replays steps that have made these changes."""
    first = build()
    state = BuiltDeps(first, build) if is_built else first
    records = [recorded(state, partial(change, first), is_old=is_old) for change in changes]
    found = Replay(build(), [])
    for record in records:
        target = BuiltDeps(found.deps, build) if is_built else found.deps
        found.losses.extend(StateChanges(lambda: not is_old).restore({"deps": target}, record))
    return found
