"""Finds the awaits of methods that the version does not have, which would fail in the middle of a run (03/E-4506).

    backend = import_string(PATH)()
    await backend.pay()

The source does not show the class of an object. So an await is refused only if nothing in the version has the name of
the awaited method.
"""

from __future__ import annotations

import ast
from collections import deque
from collections.abc import Iterator

from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_callee
from littlehorse.durable.machine.operations import Definition
from littlehorse.durable.refusal import CompileError, Location
from littlehorse.durable.services.copies import attributes_in

_IMPORTERS = ("__import__", "import_module", "import_string", "locate", "resolve_name")
"""The functions of Python, Django and Werkzeug that find an object by its path."""

_CHOSEN_BY_PATH = (
    "{name}() is not deployed with the workflow, because its object is imported by a path during the run: choose from "
    'a dict that names the classes, as in `BACKENDS = {{"card": Card}}`'
)


def undeployed_calls(table: UnitTable) -> Iterator[CompileError]:
    """Yields an error for each await of a method that the version does not have. Call it before lowering."""
    importers = {id(unit.value) for unit in table.units if unit.stored.get("path") in _IMPORTERS}
    if not importers:
        return
    deployed = set(_deployed_names(table))
    for unit, tree in table.own_trees().items():
        for node in walk(tree):
            match node:
                case ast.Await(ast.Call(ast.Call() as finder)) if id(static_callee(finder)) in importers:
                    yield CompileError(
                        _CHOSEN_BY_PATH.format(name=ast.unparse(finder)), Location(unit.file, node.lineno)
                    )
                case ast.Await(ast.Call(ast.Attribute(attr=name) as method)) if not is_resolved(method):
                    if name not in deployed:
                        yield CompileError(_CHOSEN_BY_PATH.format(name=name), Location(unit.file, node.lineno))


def _deployed_names(table: UnitTable) -> Iterator[str]:
    """Yields the names under which an object of a run may have something to await."""
    for cls in (Definition, dict, list, deque):
        yield from dir(cls)
    for unit in table.units:
        if unit.kind == "value":
            yield from (name for names in attributes_in(unit.value).values() for name in names)
        for node in walk(unit.tree) if unit.tree is not None else ():
            match node:
                case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.keyword(str(name)):
                    yield name
                case ast.Attribute(attr=name, ctx=ast.Store()) | ast.Name(name, ast.Store()):
                    yield name
