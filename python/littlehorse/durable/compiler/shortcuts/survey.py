"""Collects the facts about the workflow function that shortcuts and corrections need, before lowering hides them."""

from __future__ import annotations

import ast
from collections import Counter
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass
from typing import NamedTuple

from littlehorse.durable.analysis.names import (
    Definition,
    NamedFunction,
    bound_names,
    local_names,
    names_in,
    own_nodes,
)
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.freezer import Freezer
from littlehorse.durable.compiler.shortcuts.fan_outs import Position, position_of
from littlehorse.durable.compiler.spec.call_sites import CallSites
from littlehorse.durable.format.units import UNIT_PREFIX


class ClosureVariables(NamedTuple):
    """How an inner coroutine function sees the variables of the workflow function."""

    shadowed: Set[str]
    """The names that the inner function, or a scope around or inside it, binds itself."""
    changing: Set[str]
    """The variables that may be assigned again after the inner function is defined."""


@dataclass(frozen=True)
class Survey:
    """Facts about the source of the workflow function."""

    computed: Set[str]
    """The globals that are computed constants."""
    errors: Set[str]
    """The variables that `except ... as` binds."""
    captured: Set[str]
    """The names that inner functions and classes use."""
    of_comprehensions: Set[str]
    """The variables of its comprehensions."""
    rebound: Set[str]
    """The variables that may be assigned more than once."""
    closures: Mapping[ast.AST, ClosureVariables]
    generators: Mapping[Position, ast.GeneratorExp]
    raising_call_sites: Mapping[int, int]
    """In a standalone workflow: the call sites of its `raise` statements, by their lines."""
    has_one_return: bool
    """Whether the function has only one `return`, which is its last statement."""


def survey(
    freezer: Freezer, function: NamedFunction, parameters: Iterable[str], call_sites: CallSites, is_standalone: bool
) -> Survey:
    """Surveys a function that is not lowered yet. In a standalone workflow, it adds a call site for each `raise`."""
    nodes = list(own_nodes(*function.body))
    definitions = [node for node in nodes if isinstance(node, Definition)]
    entries = freezer.namespaces[freezer.main.namespace]["names"]
    units = {name: freezer.unit(entry) for name, entry in entries.items() if entry.startswith(UNIT_PREFIX)}
    rebound = _rebound(nodes, parameters)
    raising = [node for node in nodes if isinstance(node, ast.Raise) and is_standalone]
    return Survey(
        computed={name for name, unit in units.items() if unit.data is not None or "service" in unit.stored},
        errors={node.name for node in nodes if isinstance(node, ast.ExceptHandler) and node.name},
        captured=set(names_in(definitions)),
        of_comprehensions=_comprehension_variables(nodes),
        rebound=rebound,
        closures=_closures(function, definitions, rebound),
        generators={position_of(node): node for node in nodes if isinstance(node, ast.GeneratorExp)},
        raising_call_sites={
            node.lineno: call_sites.add_statement(freezer.main, function, node).number for node in raising
        },
        has_one_return=[node for node in nodes if isinstance(node, ast.Return)] == function.body[-1:],
    )


def _comprehension_variables(nodes: Iterable[ast.AST]) -> set[str]:
    return set(names_in(node.target for node in nodes if isinstance(node, ast.comprehension)))


def _rebound(nodes: list[ast.AST], parameters: Iterable[str]) -> set[str]:
    assignments = Counter(list(parameters))
    assignments.update(node.id for node in nodes if isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load))
    # What a loop assigns counts twice.
    assignments.update(bound_names(node for node in nodes if isinstance(node, (ast.For, ast.AsyncFor, ast.While))))
    return {name for name, count in assignments.items() if count > 1}


def _closures(
    function: NamedFunction, definitions: list[Definition], rebound: set[str]
) -> dict[ast.AST, ClosureVariables]:
    declarations = [node for node in walk(function) if isinstance(node, ast.Nonlocal)]
    assigned_inside = {name for declaration in declarations for name in declaration.names}
    closures: dict[ast.AST, ClosureVariables] = {}
    for definition in definitions:
        inside = walk(definition)
        coroutines = [node for node in inside if isinstance(node, ast.AsyncFunctionDef)]
        if not coroutines:
            continue
        shadowed = {name for node in inside if isinstance(node, Definition) for name in local_names(node)}
        shadowed |= _comprehension_variables(inside)
        index = next(index for index, statement in enumerate(function.body) if definition in walk(statement))
        changing = rebound.intersection(bound_names(function.body[index:])) | assigned_inside
        closures |= dict.fromkeys(coroutines, ClosureVariables(shadowed, changing))
    return closures
