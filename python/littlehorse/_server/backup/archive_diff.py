"""Finds what differs between two moments of an archive. Both are restored to temporary directories."""

from __future__ import annotations

import contextlib
import heapq
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import Schedule
from littlehorse._connection.admin.schedules import timing_text
from littlehorse._server import engine
from littlehorse._server.backup.definition_diff import DefinitionChange, definition_changes
from littlehorse._server.backup.restore.single import restore
from littlehorse._server.search.run_index import whole_record
from littlehorse._server.storage.data_copy import open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.tree_keys import TREES, TREES_END, tree_id, without_blobs
from littlehorse.model import NodeRun, Variable, WfRun
from littlehorse.shard.scan import View


@dataclass(frozen=True, slots=True)
class RunState:
    """A run at one moment. Masked values are masked."""

    wf_run: WfRun
    variables: dict[str, Variable]
    """The variables of the first thread."""
    nodes: list[NodeRun]
    """The current node of each thread."""


@dataclass(frozen=True, slots=True)
class RunChange:
    """A run that differs between two moments; None = it did not exist."""

    tenant: str
    before: RunState | None
    after: RunState | None


def changes_between(archive: Path | str, first_ms: int, last_ms: int) -> Iterator[DefinitionChange | RunChange]:
    """Yields the definitions, schedules and runs that differ. Raises CopyError."""
    with TemporaryDirectory(prefix="lh-diff-") as folder, contextlib.ExitStack() as stack:
        sides: list[list[View]] = []
        for name, moment_ms in (("before", first_ms), ("after", last_ms)):
            path = Path(folder, name)
            restore(archive, path, moment_ms)
            identity = engine.stored_identity(str(path))
            assert identity is not None, "the restored directory has one"
            stores = stack.enter_context(open_stores(DataDir(path, identity.run_shards)))
            sides.append([stack.enter_context(store.view()) for store in stores if store is not None])
        (*shards_before, metadata_before), (*shards_after, metadata_after) = sides
        yield from definition_changes(metadata_before, metadata_after)
        yield from _compare(shards_before, shards_after)


def _compare(before: list[View], after: list[View]) -> Iterator[DefinitionChange | RunChange]:
    """Yields the runs whose records differ, and new and deleted schedules.

    A record may have moved to another shard, so the records of all shards are merged by key. Side 0 is the earlier
    moment, and side 1 is the later moment.
    """
    entries = heapq.merge(
        *(_records(side, view) for side, views in enumerate((before, after)) for view in views), key=itemgetter(0)
    )
    for key, found in groupby(entries, key=itemgetter(0)):
        sides = {side: (view, value) for _, side, view, value in found}
        if len(sides) == 2 and sides[0][1] == sides[1][1]:
            continue
        states = [_state(key, *sides[side]) if side in sides else None for side in (0, 1)]
        if any(states):
            yield RunChange(tree_id(key)[0], *states)
        elif len(sides) == 1:
            [(side, (view, record))] = sides.items()
            if (schedule := _schedule(key, view, record)) is not None:
                details = (f"starts {schedule.schedule.wf_spec_id.name} at {timing_text(schedule)}",)
                change = "created" if side else "deleted"
                yield DefinitionChange(tree_id(key)[0], "schedule", schedule.schedule.id.id, change, details)


def _schedule(key: bytes, view: View, record: bytes) -> Schedule | None:
    """Returns a schedule; None if the record belongs to something else."""
    row = engine.keys.schedule_row(whole_record(engine.keys, view, key, record))
    if row is None:
        return None
    schedule = Schedule.FromString(row)
    return schedule if engine.keys.schedule_key(tree_id(key)[0], schedule.schedule.id.id) == key else None


class _SideRecord(NamedTuple):
    """A record of one of the two moments that are compared."""

    key: bytes
    side: int
    view: View
    value: bytes


def _records(side: int, view: View) -> Iterator[_SideRecord]:
    for key, value in without_blobs(view, TREES, TREES_END):
        yield _SideRecord(key, side, view, value)


def _state(key: bytes, view: View, record: bytes) -> RunState | None:
    """Returns the state of a run; None if the record belongs to something else."""
    row = engine.keys.run_row(whole_record(engine.keys, view, key, record))
    if row is None:
        return None
    run = WfRun.FromString(row.wf_run)
    if engine.keys.run_key(tree_id(key)[0], run.id.SerializeToString()) != key:
        return None
    parsed = map(Variable.FromString, row.variables)
    return RunState(run, {it.id.name: it for it in parsed}, [NodeRun.FromString(node) for node in row.node_runs])
