"""Compares two versions of a workflow line by line."""

from __future__ import annotations

from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Any

from littlehorse._web.dashboard.gaps import first_of
from littlehorse._web.dashboard.graph import workflow
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import WfSpecId

# With more differences, a comparison does not help.
LINES_MAX = 100


def changes(client: ServerClient, before: WfSpecId, after: WfSpecId) -> list[dict[str, str]]:
    """Returns the lines that only `before` (`-`) or only `after` (`+`) has, in the order of steps.

    The lines of a Python workflow are those of its source.
    """
    old, new = (list(_lines(workflow(client.wf_spec(id), client.program(id)))) for id in (before, after))
    found: list[dict[str, str]] = []
    for kind, old_from, old_to, new_from, new_to in SequenceMatcher(None, old, new, autojunk=False).get_opcodes():
        if kind != "equal":
            found += [{"sign": "-", "text": text} for text in old[old_from:old_to]]
            found += [{"sign": "+", "text": text} for text in new[new_from:new_to]]
    return first_of(found, LINES_MAX, "changed lines")


def _lines(workflow_data: dict[str, Any]) -> Iterator[str]:
    """Formats the workflow as text. Omits the numbers of nodes, because inserting a step changes all later ones."""
    if workflow_data["source"]:
        yield from (line for function in workflow_data["source"] for line in function["lines"] if line.strip())
        return
    for thread in workflow_data["threads"]:
        start = "" if thread is workflow_data["threads"][0] else f"{thread['title']}: "
        for variable in thread["variables"]:
            flags = [name for name in ("isRequired", "isSearchable", "isMasked") if variable[name]]
            words = " ".join(flag.removeprefix("is").lower() for flag in flags)
            default = f" = {variable['default']['text']}" if variable["default"] else ""
            yield f"{start}{variable['name']}: {variable['type']} {words}".rstrip() + default
        for interrupt in thread["interrupts"]:
            yield f"{start}on event {interrupt['event']}: {interrupt['thread']}"
        for node in thread["nodes"]:
            yield from _of_node(start, node)


def _of_node(start: str, node: dict[str, Any]) -> Iterator[str]:
    if node["kind"] not in ("entrypoint", "exit", "nop"):
        facts = ", ".join(f"{name} {text}" for name, text in node["facts"])
        yield f"{start}{node['title']}" + (f" ({facts})" if facts else "")
    for handler in node["handlers"]:
        yield f"{start}{node['title']}, if {handler['of']}: {handler['thread']}"
    for edge in node["edges"]:
        if edge["when"]:
            yield f"{start}if {edge['when']}"
        yield from (f"{start}{text}" for text in edge["sets"])
