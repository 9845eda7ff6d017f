"""Finds out whether the stored code of a version ever passes an optional parameter to a task (02/E-2443).

A deployment may remove an optional parameter from a task if no version in use passes it. The schemas cannot show that,
because they list every parameter. So this module searches the frozen code for the calls of the task.
"""

from __future__ import annotations

import ast
import json

from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.trees import tree_of
from littlehorse.durable.format.units import unit_entry


def may_pass(bundle: Bundle, task: str, parameter: str, position: int) -> bool:
    """Returns whether the code of a version may pass a parameter to a task.

    The result is False only if every use of the task is a direct call that omits the parameter. Any other use, such as
    storing the task in a list, counts as passing it.
    """
    units = {unit_entry(index): unit for index, unit in enumerate(bundle.code["units"])}
    stored = {
        entry: json.dumps([unit.get("rows"), unit.get("attributes"), bundle.data.get(entry)])
        for entry, unit in units.items()
    }
    holders = {entry for entry, rows in stored.items() if json.dumps(task) in rows and '"rt:Definition"' in rows}
    is_nested = any(f'"{holder}"' in rows for holder in holders for rows in stored.values())
    if not holders or is_nested:
        return True
    for entry, unit in units.items():
        if unit["kind"] == "function" or unit["kind"] == "class" or unit["kind"] == "type":
            bindings = bundle.code["namespaces"][unit["namespace"]]["names"]
            names = {name for name, bound in bindings.items() if bound in holders}
            tree = tree_of(unit["tree"], iter(bundle.lines["units"][entry]["lines"]))
            if _has_other_uses(tree, names, parameter, position):
                return True
    return False


def _has_other_uses(tree: ast.AST, names: set[str], parameter: str, position: int) -> bool:
    nodes = list(ast.walk(tree))
    harmless = {node.func for node in nodes if isinstance(node, ast.Call) and _omits(node, parameter, position)}
    return any(isinstance(node, ast.Name) and node.id in names and node not in harmless for node in nodes)


def _omits(call: ast.Call, parameter: str, position: int) -> bool:
    if len(call.args) > position or any(isinstance(argument, ast.Starred) for argument in call.args):
        return False
    return all(keyword.arg not in (None, parameter) for keyword in call.keywords)
