"""Records and replays the changes of dependencies, without a server."""

import json
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from littlehorse.agents.journal import Record
from littlehorse.agents.losses import Loss
from littlehorse.agents.run_data import RunData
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


def recorded(data: RunData, change: Callable[[], object], changes: StateChanges | None = None) -> Record:
    """Returns what a step stores of a change."""
    record: Record = {}
    with (changes or StateChanges()).observing({"deps": data}, record):
        change()
    stored: Record = json.loads(json.dumps(record))
    return stored


def replay(build: Callable[[], Any], *steps: Change, is_built: bool = True, is_reversed: bool = False) -> Replay:
    """Replays steps that have made these changes. Parallel steps may be replayed in any order."""
    data, changes = RunData(build(), build, is_built=is_built), StateChanges()
    records = [recorded(data, partial(step, data.value), changes) for step in steps]
    data, changes = RunData(build(), build, is_built=is_built), StateChanges()
    ordered = records[::-1] if is_reversed else records
    return Replay(data.value, [loss for record in ordered for loss in changes.restore({"deps": data}, record)])
