"""Lets a waiting `receive` return the content that it would ignore, if the new version reads it (03/E-5310).

    await receive("paid")     becomes     payment = await receive("paid")

A run that waits at this line has stored the annotation None, so it would give `payment` the value None after the
migration. The stored annotation is therefore replaced. If the new version names a type, the migration is refused,
because only the new code can evaluate that annotation.
"""

from __future__ import annotations

import ast
import functools

from littlehorse.durable.format.functions import ANY_CONTENT
from littlehorse.durable.format.nodes import RECEIVE
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.operations import Call, Converted
from littlehorse.durable.migration.objects import CannotMove
from littlehorse.durable.migration.pairs import Pairs
from littlehorse.durable.migration.versions import Version

_IGNORED = "None"


def read_as_new_version(waiter: Frame | Converted, pairs: Pairs) -> None:
    """Changes the annotation of a migrated `receive`, and leaves any other waiter as it is. Raises CannotMove."""
    call = waiter.inner
    if not isinstance(call, Call) or call.kind != RECEIVE or call.operation is None:
        return
    node = call.operation.node
    before = {_annotation_at(pairs.old, old_node) for old_node in pairs.old.nodes if pairs.node_of(old_node) == node}
    if before != {_IGNORED} or (after := _annotation_at(pairs.new, node)) in (_IGNORED, None):
        return
    if after != ANY_CONTENT:  # only the new code can evaluate it
        raise CannotMove(f"It waits for {call.target}, and would ignore its content. Migrate it after that step")
    if isinstance(waiter, Converted):
        waiter.annotation = object
    else:
        waiter.cells()["annotation"].cell_contents = object


@functools.lru_cache(maxsize=16)  # the runs of a migration wait at a few steps
def _annotation_at(version: Version, node: str) -> str | None:
    """Returns the code of the annotation in the `receive` of a node; None if the code does not show that call."""
    place = version.nodes[node]["place"]
    for function in version.functions.values():
        for call in ast.walk(function.tree):
            match call:
                case ast.Call(_, [_, *annotation], [*_, ast.keyword("_place_", ast.Constant(own))]) if own == place:
                    return ast.unparse(annotation[0]) if annotation else _IGNORED
    return None
