"""Finds the tasks that no open run of a version can call any more, from the stored counts of threads (03/E-2455).

    await reserve(order)
    await receive("paid")   # all open runs wait here
    await ship(order)

No run will call `reserve` again, so a deployment may change or remove that task. The server counts the threads that
wait at each node. This module finds the blocks of the workflow function that can be reached from these nodes, and takes
the calls in all other blocks to be finished.
"""

from __future__ import annotations

import ast

from littlehorse._runs.versions import Version
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.nodes import CHILD, TASK
from littlehorse.durable.migration import versions
from littlehorse.durable.migration.blocks import Blocks


def remaining_calls(version: Version, bundle: Bundle) -> set[str] | None:
    """Returns the names of the tasks and children that the open runs may still call; None if they may call any.

    Only a call that the workflow function awaits directly can count as finished. Any other call may belong to a branch
    that has no thread at the moment.
    """
    main_step = bundle.code["main_step"]
    if version.failed_runs or version.schedules or version.parents or version.gets_new_runs or main_step is None:
        return None
    step = versions.Version(bundle).functions[main_step]
    nodes = bundle.code["nodes"]
    sites = [site for site in step.sites if site.is_operation]
    threads = {site: sum(version.threads[name] for name in _node_names(site, bundle)) for site in sites}
    if sum(threads.values()) != version.open_runs:  # some runs wait at other nodes, or for an activation
        return None
    assert isinstance(step.tree, ast.FunctionDef), "a lowered function is never a lambda"
    blocks = Blocks(step.tree)
    ahead = set[int]()
    for site in (site for site, count in threads.items() if count):
        handlers = [block for _, block in site.stored["handlers"]]
        for block in (site.pc, *handlers):
            if block is None:  # a running handler continues wherever it has interrupted the function
                return None
            ahead |= blocks.starting_with(block)
    passed = {name for site in sites if site.pc not in ahead for name in _node_names(site, bundle)}
    calls = (node for name, node in nodes.items() if node["kind"] in (TASK, CHILD) and name not in passed)
    return {node["target"] or "" for node in calls}


def _node_names(site: versions.Site, bundle: Bundle) -> set[str]:
    """Returns the nodes of the operation that an await calls directly."""
    nodes = bundle.code["nodes"]
    # An await with several call sites, such as that of a `gather`, has no direct call, and gives the empty set.
    own = [name for name in site.nodes if nodes[name]["place"] == nodes[site.nodes[0]]["place"]]
    return {*own, *(nodes[name]["awaited"] for name in own)} if len(own) == len(site.nodes) else set()
