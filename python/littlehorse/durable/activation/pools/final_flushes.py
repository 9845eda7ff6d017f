"""Finds the variables that the workflow function has passed on after its last `join` (03/E-7508).

    await queue.join()
    if batch:
        await save(batch)       # the batcher still holds these items, but they are not lost

The frame of that function is gone by now, so this module reads its code, and takes its variables from the remaining
branches that share them.
"""

from __future__ import annotations

import ast
from collections import ChainMap
from collections.abc import Collection, Iterator, Sequence
from types import CellType, CodeType, FunctionType

from littlehorse.durable.activation.pools.effects import contents, effects_of, unwrapped
from littlehorse.durable.activation.pools.flows import Flows, Place
from littlehorse.durable.activation.pools.paths import Paths, definitions_in, statements_after
from littlehorse.durable.activation.program import Program
from littlehorse.durable.format.functions import STEP_NAME
from littlehorse.durable.format.handlers import blocks_of


def flushed_places(program: Program, calls: Sequence[Paths], queues: Collection[object]) -> set[Place]:
    """Returns the places that the workflow function passes on after a `join` that no `put` or other `join` follows."""
    main = program.main
    if not isinstance(main, FunctionType) or program.function(main.__code__) is None:
        return set()
    steps = (it for it in ast.iter_child_nodes(program.definition(main.__code__)) if isinstance(it, ast.FunctionDef))
    blocks = blocks_of(next((it.body for it in steps if it.name == STEP_NAME), []))
    definitions = definitions_in(blocks)
    cells = dict(_shared_cells(program, main, calls))
    names = ChainMap(contents(cells.items()), main.__globals__)
    flows = Flows(program, queues)
    for join in filter(_is_join, definitions):
        rest = statements_after(join, blocks)
        if not any(map(_is_join, rest)) and all(it.kind != "put" for it in effects_of(program, rest, names)):
            flows.add_statements(main, {it: definitions[it] for it in rest}, names, cells)
    return flows.passed_by(main)


def _is_join(statement: ast.stmt) -> bool:
    callees = (it.func for it in ast.walk(statement) if isinstance(it, ast.Call) and not it.args)
    return any(isinstance(it, ast.Attribute) and it.attr == "join" for it in callees)


def _shared_cells(program: Program, main: FunctionType, calls: Sequence[Paths]) -> Iterator[tuple[str, CellType]]:
    """Yields the variables of the workflow function that some calls have in their closures, or as arguments."""
    nested = dict(_nested_functions(main.__code__, frozenset(main.__code__.co_cellvars)))
    for call in calls:
        yield from ((name, call.frame.cells()[name]) for name in nested.get(call.frame.step.__code__, ()))
    functions = [*nested, *(it.__code__ for it in main.__globals__.values() if isinstance(it, FunctionType))]
    for node in ast.walk(program.definition(main.__code__)):
        if isinstance(node, ast.Call) and isinstance(callee := unwrapped(node.func), ast.Name):
            for code in (it for it in functions if it.co_name == callee.id):
                started = [it for it in calls if it.frame.step.__code__ in code.co_consts]
                keywords = ((it.arg or "", it.value) for it in node.keywords)
                for parameter, argument in (*zip(code.co_varnames, node.args, strict=False), *keywords):
                    if isinstance(variable := unwrapped(argument), ast.Name) and _is_same_in(started, parameter):
                        yield variable.id, started[0].frame.cells()[parameter]


def _nested_functions(code: CodeType, variables: frozenset[str]) -> Iterator[tuple[CodeType, frozenset[str]]]:
    """Yields the functions inside a function, each with those of some variables that it shares."""
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield inner, (shared := variables.intersection(inner.co_freevars))
            yield from _nested_functions(inner, shared)


def _is_same_in(calls: Sequence[Paths], parameter: str) -> bool:
    """Returns whether some calls of one function have got the same argument, and never replace it."""
    values = {id(it.names.maps[0].get(parameter)) for it in calls}
    if len(values) != 1 or parameter not in calls[0].names.maps[0]:
        return False
    names = (it for statement in calls[0].definitions for it in ast.walk(statement) if isinstance(it, ast.Name))
    return not any(it.id == parameter and isinstance(it.ctx, ast.Store) for it in names)
