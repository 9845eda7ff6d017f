"""Warns of a `finish_handlers()` after which the workflow goes on waiting, with its handlers closed (03/E-6407)."""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterable, Iterator

from littlehorse._definitions.workflow_source import shown_path
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.spec.call_sites import CallSite, CallSites
from littlehorse.durable.compiler.spec.flow import Stop
from littlehorse.durable.compiler.syntax.resolution import static_callee
from littlehorse.durable.format.nodes import ASK, HANDLE, RECEIVE
from littlehorse.durable.primitives import finish_handlers


def early_closings(call_sites: CallSites, flow: Iterable[tuple[Stop, Stop]]) -> Iterator[str]:
    """Yields a warning for each such call. Call it before lowering."""
    if not any(call_site.kind == HANDLE for call_site in call_sites.all):
        return
    successors: defaultdict[Stop, list[Stop]] = defaultdict(list)
    for source, sink in flow:
        successors[source].append(sink)
    for unit, tree in call_sites.trees.items():
        for call in walk(tree):
            if static_callee(call) is finish_handlers and (waits := list(_waits_after(call, successors))):
                assert isinstance(call, ast.Call)
                yield (
                    f"{shown_path(unit.file)}:{call.lineno}: finish_handlers() closes the handlers, so they miss what "
                    f"arrives during the wait in line {min(wait.line for wait in waits)}. To keep them open, call "
                    "wait_for_handlers() instead"
                )


def _waits_after(closing: Stop, successors: defaultdict[Stop, list[Stop]]) -> Iterator[CallSite]:
    """Yields the waits for events and people that can follow a stop before a handler is registered again."""
    reached = [closing]
    for stop in reached:
        if not any(isinstance(successor, CallSite) and successor.kind == HANDLE for successor in successors[stop]):
            reached += [successor for successor in successors[stop] if successor not in reached]
    yield from (stop for stop in reached if isinstance(stop, CallSite) and stop.kind in (RECEIVE, ASK))
