"""Writes the units of a workflow as the bundle that `activation/program.py` loads."""

from __future__ import annotations

import ast
import contextvars
import decimal
import inspect
import random
import threading
from typing import Any

from littlehorse.definitions.workflow_source import shown_path
from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit
from littlehorse.durable.compiler.lowering.assembly import Assembly, Lowering
from littlehorse.durable.compiler.lowering.blocks import Blocks, Site
from littlehorse.durable.compiler.spec.graph import Graph
from littlehorse.durable.compiler.spec.places import Numbering, Place
from littlehorse.durable.compiler.syntax.names import FUNCTIONS, static_value
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.compiler.syntax.trees import Transformer, children, walk
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.functions import FUNCTION_LINE
from littlehorse.durable.format.trees import tree_data
from littlehorse.durable.machine import runtime
from littlehorse.values.passing.contents import form_name

_library: dict[Any, Any] = {}
_numbering = threading.Lock()


def _is_random(value: Any) -> bool:
    """Returns whether a value is a function of the module `random`."""
    return inspect.isroutine(value) and getattr(value, "__self__", None) is getattr(random.seed, "__self__")  # noqa: B009


class _Seeded(Transformer):
    """Gives the functions of `random` a generator that belongs to the run."""

    def visit(self, node: Any) -> Any:
        if _is_random(function := static_value(node)):
            return expression(f"_rt_.generator().{function.__name__}", node)
        return self.generic_visit(node)


def _library_tree(unit: Unit) -> Any:
    """Returns the final tree of a part of `library/`, which is the same for all workflows but for its numbers."""
    if unit.value not in _library:
        Lowering(lambda reason, node: None, None, True).visit(unit.tree)
        _library[unit.value] = Assembly().visit(unit.tree)
    return _library[unit.value]


def _site_data(site: Site, place: Place | None) -> dict[str, Any]:
    return {
        "place": place and place.number,
        "live": sorted(site.live),
        "handlers": site.handlers,
        "again": site.again,
        "after": site.after,
        "replaced": list(site.replaced),
    }


class Bundling:
    """Assembles lowered units. `sites` has the places of the awaits in the user's functions."""

    def __init__(self, freezer: Freezer, sites: dict[tuple[Blocks, int], Place]) -> None:
        self._freezer, self._sites = freezer, sites
        self._functions: list[dict[str, Any]] = []
        self._site_lines: list[dict[str, int]] = []
        self._awaits: list[list[Any]] = []
        self._first_lines: dict[ast.AST, int] = {}
        self.main_step: int | None = None

    def bundle(self, graph: Graph, facts: dict[str, Any]) -> Bundle:
        """Returns the bundle. `facts` describe the workflow function."""
        freezer = self._freezer
        defined = [unit for unit in freezer.units if unit.tree is not None]
        values = [unit.value for unit in freezer.units]
        is_seeded = any(_is_random(each) and each.__name__ == "seed" for each in values)
        uses_context = any(
            type(it) is contextvars.ContextVar or it is decimal.getcontext or it is decimal.setcontext for it in values
        )
        lines = {unit.name: self._assemble(unit, is_seeded) for unit in defined}
        nodes = {
            step.name: {
                "kind": step.place.kind,
                "target": _target_name(step.target),
                "place": step.place.number if step.place.unit else None,
                "awaited": step.awaited,
            }
            for step in graph.steps
        }
        code = facts | {
            "machine": runtime.VERSION,
            "units": [unit.stored for unit in freezer.units],
            "namespaces": freezer.namespaces,
            "functions": self._functions,
            "main_step": self.main_step,
            "nodes": nodes,
            "packages": sorted(freezer.packages),
            "uses_context": uses_context,
        }
        data = {unit.name: unit.data for unit in freezer.units if unit.data is not None}
        return Bundle(code, data, {"units": lines, "sites": self._site_lines, "awaits": self._awaits})

    def _assemble(self, unit: Unit, is_seeded: bool) -> dict[str, Any]:
        """Stores the final tree of a unit, and returns its file and its lines."""
        lines: list[int] = []
        with _numbering:
            tree = _library_tree(unit) if unit.is_library else Numbering().visit(Assembly().visit(unit.tree))
            tree = _Seeded().visit(tree) if is_seeded and not unit.is_library else tree
            self._number(tree, unit, is_tracked=False)
            unit.stored["tree"] = tree_data(tree, lines, self._first_lines)
        return {"file": "<littlehorse>" if unit.is_library else shown_path(unit.file), "lines": lines}

    def _number(self, node: Any, unit: Unit, is_tracked: bool) -> None:
        """Gives each function the number by which rows refer to it, and lists what a worker must know of it."""
        is_tracked |= hasattr(node, "kind_")
        if isinstance(node, FUNCTIONS):
            self._first_lines[node] = FUNCTION_LINE + len(self._functions)
            blocks: Blocks | None = getattr(node, "step_of_", None)
            sites = blocks.sites if blocks else {}
            if blocks is not None and blocks.is_main:
                self.main_step = len(self._functions)
            self._awaits.append([[pc, it.text, it.temporaries, it.calls, it.is_operation] for pc, it in sites.items()])
            self._site_lines.append({str(pc): site.line for pc, site in sites.items()})
            listed = {str(pc): _site_data(site, self._sites.get((blocks, pc))) for pc, site in sites.items()}  # type: ignore[arg-type]
            self._functions.append(
                {"unit": unit.name, "kind": getattr(node, "kind_", ""), "is_tracked": is_tracked, "sites": listed}
            )
        for child in children(node):
            self._number(child, unit, is_tracked)


def _target_name(target: Any) -> str | None:
    return form_name(target) if isinstance(target, type) else getattr(target, "name", target)


def shared_classes(freezer: Freezer) -> dict[str, type]:
    """Returns the classes that a worker of this very version can use as they are, because freezing changes nothing.

    Their instances are then the same to the workflow as to the worker's tasks. Call it before lowering.
    """
    classes = {id(unit.value): unit for unit in freezer.units if unit.stored["kind"] == "class"}
    changed = {unit.name for unit in freezer.units if _is_changed(unit)}
    while True:
        more = {unit.name for unit in freezer.units if unit.uses & changed}
        # A copy must not appear among the subclasses of an original.
        bases = (id(base) for unit in classes.values() if unit.name in changed for base in unit.value.__bases__)
        more |= {classes[base].name for base in bases if base in classes}
        if more <= changed:
            return {unit.name: unit.value for unit in classes.values() if unit.name not in changed}
        changed |= more


def _is_changed(unit: Unit) -> bool:
    """Returns whether a unit needs the machine, or has objects that a run must know by their names."""
    if unit.is_library or any(it.startswith("rt:") and it != "rt:NoneType" for it in unit.uses):
        return True
    if unit.tree is None:
        return unit.stored["kind"] == "value" and len(unit.stored.get("rows") or unit.data) > 1
    nodes = list(walk(unit.tree))
    functions = [each for each in nodes if isinstance(each, FUNCTIONS)]
    inner = (it for each in functions for it in walk(each) if it is not each)
    watched = (vars(unit.value)[name] for name in unit.stored.get("watched", ()) if name != "model_config")
    return (
        any(vars(each).get("is_lowered_") for each in functions)
        or any(isinstance(each, (*FUNCTIONS, ast.GeneratorExp)) for each in inner)
        or any(_is_random(static_value(each)) for each in nodes)
        or any(isinstance(each, (list, dict, set)) for each in watched)
        or bool(unit.statement and unit.statement.is_registered)
    )
