"""Converts a Python workflow to the data of its page, which has the steps of the source only."""

from __future__ import annotations

import ast
from collections.abc import Iterable
from typing import Any

from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.step_order import steps_of
from littlehorse._runs.story.program import Frame, Program
from littlehorse.model import Node, ThreadSpec


def source_of(program: Program | None) -> list[dict[str, Any]]:
    """Returns the functions with their lines, the workflow first."""
    return [
        {"name": it.name, "file": it.file, "firstLine": it.first_line, "lines": it.lines}
        for it in (() if program is None else program.functions)
    ]


def lines_of(program: Program | None, frames: Iterable[Frame]) -> list[list[int]]:
    """Returns the number of the function and the line of each frame that this version of the source has."""
    functions = () if program is None else program.functions
    return [[at, frame.line] for frame in frames for at, it in enumerate(functions) if it.frame(frame.line) == frame]


def written_assignee(program: Program | None, node: str) -> str:
    """Returns the group or the user of a user task as the source of a resumable WfSpec has it; empty if it does not."""
    if program is None or node not in program.call_ends:
        return ""
    lines = {it for (_, name), frames in program.frames.items() if name == node for it in frames}
    trees = (it.parsed() for it in program.functions if any(it.frame(line.line) == line for line in lines))
    for call in (it for tree in filter(None, trees) for it in ast.walk(tree) if isinstance(it, ast.Call)):
        given = {it.arg: it.value for it in call.keywords}
        value = given.get("group") or given.get("user")
        if value is not None and (call.end_lineno, call.end_col_offset) == program.call_ends[node]:
            return str(value.value) if isinstance(value, ast.Constant) else ast.unparse(value)
    return ""


def is_spare(program: Program | None, thread: str, name: str, node: Node) -> bool:
    """Returns whether a resumable WfSpec has a node only for waits that its source does not show."""
    is_wait = node.WhichOneof("node") in ("sleep", "wait_for_condition")
    return is_wait and program is not None and bool(program.places) and not program.frames_of(thread, name)


def python_nodes(name: str, spec: ThreadSpec, program: Program | None) -> list[dict[str, Any]]:
    """Describes the steps of a thread."""
    described = []
    for node_name in steps_of(spec):
        node = spec.nodes[node_name]
        frames = () if program is None else program.frames_of(name, node_name)
        if is_spare(program, name, node_name, node):
            continue
        facts = [[f"line {frame.line}", frame.text] for frame in frames]
        facts += [["retries", str(node.task.retries)]] if node.task.retries else []
        facts += [["timeout", f"{node.task.timeout_seconds} s"]] if node.task.timeout_seconds else []
        described.append(
            {
                "name": node_name,
                "kind": node.WhichOneof("node") or "nop",
                "title": node_title(node_name),
                "lines": lines_of(program, frames),
                "facts": facts,
                "handlers": [],
                "edges": [],
            }
        )
    return described
