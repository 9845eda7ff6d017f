"""Records and replays the changes of dependencies as earlier releases did, without a server."""

import json
from collections.abc import Callable
from functools import partial
from typing import Any

from littlehorse.agents.earlier_runs.built_deps import BuiltDeps
from littlehorse.agents.earlier_runs.state_changes import EarlierChanges
from littlehorse.agents.journal import Record
from tests.agents.replays import Change, Replay


def recorded(state: object, change: Callable[[], object], *, is_old: bool = False) -> Record:
    """Returns what a step stores of a change."""
    record: Record = {}
    with EarlierChanges(lambda: not is_old).observing({"deps": state}, record):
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
        found.losses.extend(EarlierChanges(lambda: not is_old).restore({"deps": target}, record))
    return found
