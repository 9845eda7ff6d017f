"""Assembles the lowered definitions of a workflow, and writes them as `format/` declares.

The functions of a bundle are numbered consecutively through all units. The trees of `library/` are most of a typical
bundle, and differ between workflows only in these numbers. So each such tree is lowered and written once per process,
and a bundle copies only the nodes on the way to a function, in order to renumber it.

The module also finds the classes and caches that need no frozen copy on a worker that has compiled the version.
"""

from __future__ import annotations

import ast
import contextvars
import decimal
import inspect
import random
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._definitions.workflow_source import shown_path
from littlehorse._values.passing.contents import form_name
from littlehorse.durable.analysis.names import Function, is_lowered
from littlehorse.durable.analysis.trees import Replacement, Transformer, children, copied, walk
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.lowering.assembly import AssembledTree, assemble
from littlehorse.durable.compiler.lowering.blocks import LoweringOptions, Site
from littlehorse.durable.compiler.lowering.functions import LoweredFunctions, lower_functions
from littlehorse.durable.compiler.spec.call_sites import CallSites, Numbering, Target
from littlehorse.durable.compiler.spec.graph import Graph
from littlehorse.durable.compiler.spec.signing_calls import SigningCalls
from littlehorse.durable.compiler.syntax.resolution import static_value
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.format.bundle import LIBRARY_FILE, UnitLines
from littlehorse.durable.format.functions import FUNCTION_LINE, StoredAwait, StoredFunction, StoredSite
from littlehorse.durable.format.nodes import StoredNode
from littlehorse.durable.format.trees import MovableTree, tree_data
from littlehorse.durable.format.units import Entry, StoredUnit


@dataclass
class StoredCode:
    """The parts of a bundle that come from its definitions. The lists of functions are indexed by their numbers."""

    units: list[StoredUnit] = field(default_factory=list)
    unit_lines: dict[Entry, UnitLines] = field(default_factory=dict)
    functions: list[StoredFunction] = field(default_factory=list)
    site_lines: list[dict[str, int]] = field(default_factory=list)
    awaits: list[list[StoredAwait]] = field(default_factory=list)
    main_step: int | None = None


class _WrittenFunction(NamedTuple):
    stored: StoredFunction
    """The stored function, whose `unit` is still empty."""
    site_lines: dict[str, int]
    awaits: list[StoredAwait]
    is_main_step: bool


class _WrittenDefinition(NamedTuple):
    """A definition in its stored form, with its functions numbered from 0."""

    tree: MovableTree
    lines: list[int]
    functions: list[_WrittenFunction]


_library: dict[object, _WrittenDefinition] = {}
"""The written definitions of `library/`, by their functions and classes."""


def store_code(table: UnitTable, lowered: LoweredFunctions, call_sites: CallSites, signing: SigningCalls) -> StoredCode:
    """Returns the stored form of all units. The trees of the user's definitions must have been lowered."""
    code = StoredCode()
    numbering = Numbering(call_sites.of_calls, signing.with_getters)
    is_seeded = any(_random_function(unit.value) == "seed" for unit in table.units)
    call_site_numbers = {
        id(call_site.site): call_site.number for call_site in call_sites.all if call_site.site is not None
    }
    for unit in table.units:
        if unit.tree is None:
            code.units.append(unit.stored)
        elif unit.is_library:
            _add_definition(code, unit, _library_definition(unit.value, unit.tree), LIBRARY_FILE)
        else:
            assembled = assemble(unit.tree, lowered)
            assembled.tree = numbering.rewrite(assembled.tree)
            if is_seeded:
                assembled.tree = _Seeding().rewrite(assembled.tree)
            _add_definition(code, unit, _written(assembled, call_site_numbers), shown_path(unit.file))
    return code


def _add_definition(code: StoredCode, unit: Unit, definition: _WrittenDefinition, file: str) -> None:
    assert "tree" in unit.stored
    unit.stored["tree"] = definition.tree.moved_by(len(code.functions))
    code.units.append(unit.stored)
    code.unit_lines[unit.entry] = UnitLines(file=file, lines=definition.lines)
    for function in definition.functions:
        if function.is_main_step:
            code.main_step = len(code.functions)
        code.functions.append({**function.stored, "unit": unit.entry})
        code.site_lines.append(function.site_lines)
        code.awaits.append(function.awaits)


def _library_definition(value: object, shared_tree: ast.AST) -> _WrittenDefinition:
    if value not in _library:
        tree = copied(shared_tree)
        lowered = lower_functions(tree, LoweringOptions(refuse=_refuse_library))
        _library[value] = _written(assemble(tree, lowered, tracks_all=True), {})
    return _library[value]


def _refuse_library(reason: str, line: int) -> None:
    raise AssertionError(f"line {line} of a file in library/ cannot be lowered: {reason}")


def _written(assembled: AssembledTree, call_site_numbers: Mapping[int, int]) -> _WrittenDefinition:
    """Returns the stored form of a definition, whose functions it numbers from the outside in.

    `call_site_numbers` maps the `id` of each `Site` to the number of its call site.
    """
    functions: list[_WrittenFunction] = []
    first_lines: dict[ast.AST, int] = {}
    pending = [(assembled.tree, False)]
    while pending:
        node, is_tracked = pending.pop()
        if isinstance(node, Function):
            is_tracked = is_tracked or node in assembled.tracked
            first_lines[node] = FUNCTION_LINE + len(functions)
            functions.append(_written_function(node, is_tracked, assembled, call_site_numbers))
        pending += [(child, is_tracked) for child in reversed(children(node))]
    lines: list[int] = []
    return _WrittenDefinition(MovableTree(tree_data(assembled.tree, lines, first_lines)), lines, functions)


def _written_function(
    node: Function, is_tracked: bool, assembled: AssembledTree, call_site_numbers: Mapping[int, int]
) -> _WrittenFunction:
    blocks = assembled.steps.get(node)
    sites = blocks.sites if blocks else {}
    stored = StoredFunction(
        unit="",
        kind=assembled.frame_kinds.get(node) or "",
        is_tracked=is_tracked,
        sites={str(pc): _stored_site(site, call_site_numbers.get(id(site))) for pc, site in sites.items()},
    )
    return _WrittenFunction(
        stored,
        site_lines={str(pc): site.line for pc, site in sites.items()},
        awaits=[(pc, site.text, site.temporaries, site.calls, site.is_operation) for pc, site in sites.items()],
        is_main_step=blocks is not None and blocks.is_main,
    )


def _stored_site(site: Site, call_site: int | None) -> StoredSite:
    return StoredSite(
        place=call_site,
        live=sorted(site.live),
        handlers=site.handlers,
        again=site.again,
        after=site.after,
        replaced=list(site.replaced),
    )


def _random_function(value: object) -> str | None:
    """Returns the name of a value such as `random.choice`, or None if it is no function of the module `random`.

    These functions are recognised as bound methods of the module's hidden generator.
    """
    if inspect.isroutine(value) and getattr(value, "__self__", None) is getattr(random.seed, "__self__"):  # noqa: B009
        return value.__name__
    return None


class _Seeding(Transformer):
    """Makes the functions of `random` use a generator of the run, so that `random.seed` affects no other run."""

    def visit(self, node: ast.AST) -> Replacement:
        name = _random_function(static_value(node))
        return self.generic_visit(node) if name is None else expression(f"_rt_.generator().{name}", node)


def stored_nodes(graph: Graph) -> dict[str, StoredNode]:
    """Returns what a worker must know of the nodes of operations."""
    nodes = {
        step.name: StoredNode(
            kind=step.kind,
            target=_target_name(step.target),
            place=step.call_site.number if step.call_site.unit else None,
            awaited=step.awaited,
        )
        for step in graph.steps
    }
    for step in graph.steps:
        if step.call_site.shows:
            nodes[step.name]["shows"] = list(step.call_site.shows)
    return nodes


def _target_name(target: Target) -> str | None:
    if target is None or isinstance(target, str):
        return target
    return form_name(target) if isinstance(target, type) else target.name


def uses_context(table: UnitTable) -> bool:
    """Returns whether the code reads context variables. The context of `decimal` counts as one."""
    values = [unit.value for unit in table.units]
    has_variable = any(type(value) is contextvars.ContextVar for value in values)
    return has_variable or any(value is decimal.getcontext or value is decimal.setcontext for value in values)


def shared_caches(table: UnitTable) -> dict[Entry, object]:
    """Returns the functions under `lru_cache` that need no frozen copy on a worker that has compiled this version.

    Such a function must use no other frozen function, because a run could not store the original of that function. Call
    this before lowering.
    """
    caches = {unit: unit.stored for unit in table.units if unit.stored["kind"] == "decorated"}
    if not caches:
        return {}
    unchanged = {unit.entry: unit for unit in table.units if not _is_changed(unit)}
    usable = {entry for entry, unit in unchanged.items() if unit.kind in ("import", "live", "value") and not unit.uses}
    usable |= {"rt:NoneType", *shared_classes(table)}
    plain = {entry for entry, unit in unchanged.items() if unit.kind == "function" and unit.uses <= usable}
    return {
        unit.entry: unit.value for unit, stored in caches.items() if stored["options"] and stored["function"] in plain
    }


def shared_classes(table: UnitTable) -> dict[Entry, type]:
    """Returns the classes that need no frozen copy on a worker that has compiled this version.

    A class qualifies if freezing changes neither the class nor anything that it uses. The workflow and the worker's
    tasks then use the same class object. Call this before lowering.
    """
    classes = {unit.entry: unit.value for unit in table.units if unit.kind == "class" and isinstance(unit.value, type)}
    entries = {id(cls): entry for entry, cls in classes.items()}
    changed = {unit.entry for unit in table.units if _is_changed(unit)}
    while True:
        users = {unit.entry for unit in table.units if unit.uses & changed}
        # The bases of a copied class are copied too, or the copy would appear in the original's `__subclasses__()`.
        bases = [base for entry in changed & classes.keys() for base in classes[entry].__bases__]
        more = users | {entries[id(base)] for base in bases if id(base) in entries}
        if more <= changed:
            return {entry: cls for entry, cls in classes.items() if entry not in changed}
        changed |= more


def _is_changed(unit: Unit) -> bool:
    """Returns whether a run needs the frozen copy of a unit instead of the worker's original.

    That is so if the unit needs the machine, or has objects that a run's rows must refer to by name.
    """
    if unit.is_library or any(entry.startswith("rt:") and entry != "rt:NoneType" for entry in unit.uses):
        return True
    stored = unit.stored
    if stored["kind"] == "value":
        # The first row only wraps the value. Further rows are objects that have an identity.
        return len(stored.get("rows") or unit.data or ()) > 1
    if unit.tree is None:
        return False
    if unit.statement is not None and unit.statement.is_registered:
        return True
    watched = stored.get("watched", []) if stored["kind"] == "class" else []
    if any(isinstance(vars(unit.value)[name], (list, dict, set)) for name in watched if name != "model_config"):
        return True
    return any(map(_needs_freezing, walk(unit.tree)))


def _needs_freezing(node: ast.AST) -> bool:
    """Returns whether a node is a function whose frames or closures a run may store, or draws a random number."""
    if not isinstance(node, Function):
        return _random_function(static_value(node)) is not None
    return is_lowered(node) or any(isinstance(inner, (Function, ast.GeneratorExp)) for inner in walk(node)[1:])
