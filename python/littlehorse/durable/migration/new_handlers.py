"""Finds the handlers that a new version registers before an await, and that a migration can add (03/E-2470).

    is_paused = False               # new

    @on("pause")                    # new
    def pause(): ...

    await receive("paid")           # the run waits here

The run has passed the new statements, so it would never get the handler. A migration therefore executes such a
statement afterwards, if every run of the new version would have executed it, and if it does nothing but register the
handler. It also gives the new variables of these handlers their first values, if nothing else can have changed them.
"""

from __future__ import annotations

import ast
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from littlehorse.durable.format.nodes import HANDLE, StoredNode
from littlehorse.durable.migration.blocks import Blocks, nodes_in_scope

_IMMUTABLE = (type(None), bool, int, float, str, bytes)


@dataclass(frozen=True)
class NewHandler:
    """A statement like `@on("pause") def pause(): ...` or `on("pause")(account.pause)`."""

    event: str
    statement: ast.stmt
    decorator: ast.Call
    handler: ast.FunctionDef | ast.expr


@dataclass(frozen=True)
class Additions:
    """What a migration adds to a frame."""

    handlers: list[NewHandler]
    first_values: dict[str, ast.expr]
    """The literals of new variables, by their names."""
    needed: set[str]
    """The other variables that the handlers read, and that the function has assigned before."""

    @property
    def variables(self) -> set[str]:
        """The names that get a value."""
        definitions = (added.handler for added in self.handlers)
        return {*self.first_values, *(node.name for node in definitions if isinstance(node, ast.FunctionDef))}


NO_ADDITIONS = Additions([], {}, set())


def additions_before(
    step: ast.FunctionDef, pc: int, events: Collection[str], nodes: Mapping[str, StoredNode], known: Collection[str]
) -> Additions:
    """Returns the handlers and variables that a migration can add to a frame which will continue at the block `pc`.

    `step` is the lowered function in the new version, and `events` are the events that only this version handles there.
    `known` are the variables that the old version of the function has.
    """
    blocks = Blocks(step)
    earlier = [statement for block in blocks.may_precede(pc) for statement in blocks.statements[block]]
    # `finish_handlers()` ends all handlers, so a run that may have passed it must not get new ones.
    if "finish_handlers" in _names(nodes_in_scope(earlier)):
        return NO_ADDITIONS
    call_sites = [(node["place"], node["target"]) for node in nodes.values() if node["kind"] == HANDLE]
    targets = [target for _, target in call_sites]
    addable = {place: target for place, target in call_sites if target in events and targets.count(target) == 1}
    passed = [
        statement
        for block, body in blocks.statements.items()
        if blocks.always_precedes(block, pc)
        for statement in body
    ]
    handlers = [handler for statement in passed if (handler := _as_handler(statement, addable))]
    own = [handler.statement for handler in handlers]
    others = [node for statement in earlier if statement not in own for node in ast.walk(statement)]
    used = _names(node for statement in own for node in ast.walk(statement))
    first_values = {
        name: value
        for name, value in _literal_assignments(passed)
        if name in used and name not in known and _keeps_value(name, value, others)
    }
    assigned = _names(others, ast.Store) | set(known)
    read = _names((node for statement in own for node in ast.walk(statement)), ast.Load)
    updated = _names(
        node.target for statement in own for node in ast.walk(statement) if isinstance(node, ast.AugAssign)
    )
    return Additions(handlers, first_values, (read | updated) & assigned - first_values.keys())


def _names(nodes: Iterator[ast.AST] | list[ast.AST], context: type[ast.expr_context] = ast.expr_context) -> set[str]:
    return {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, context)}


def _as_handler(statement: ast.stmt, events: Mapping[int | None, str | None]) -> NewHandler | None:
    """Returns the handler that a statement registers, or None. `events` has the wanted events by their call sites."""
    handler: ast.FunctionDef | ast.expr
    match statement:
        case ast.FunctionDef(decorator_list=[ast.Call() as decorator]) as handler:
            defaults = (*statement.args.defaults, *filter(None, statement.args.kw_defaults))
            is_plain = all(map(_is_literal, defaults))
        case ast.Expr(ast.Call(ast.Call() as decorator, [ast.expr() as handler], [])):
            is_plain = _only_reads(handler)
        case _:
            return None
    match decorator:
        case ast.Call(ast.Name(), [name], [ast.keyword("_place_", ast.Constant(int(place)))]):
            event = events.get(place)
            return (
                NewHandler(event, statement, decorator, handler) if event and is_plain and _only_reads(name) else None
            )
    return None


def _only_reads(expression: ast.expr) -> bool:
    """Returns whether an expression consists of constants, variables and their attributes."""
    match expression:
        case ast.Constant() | ast.Name():
            return True
        case ast.Attribute(value):
            return _only_reads(value)
        case ast.Call(ast.Attribute(ast.Name("_rt_"), "touch" | "holder" | "receiver"), arguments, []):
            return all(map(_only_reads, arguments))
    return False


def _is_literal(expression: ast.expr) -> bool:
    try:
        ast.literal_eval(expression)
    except ValueError, TypeError:
        return False
    return True


def _literal_assignments(statements: list[ast.stmt]) -> Iterator[tuple[str, ast.expr]]:
    for statement in statements:
        match statement:
            case ast.Assign([ast.Name(name)], value) if _is_literal(value):
                yield name, value


def _keeps_value(name: str, value: ast.expr, nodes: list[ast.AST]) -> bool:
    """Returns whether a variable certainly still has the literal `value` after the code in `nodes`.

    An immutable value may be read freely. A mutable value must not be used at all, since any use may change it.
    """
    same_targets = {
        node.targets[0]
        for node in nodes
        if isinstance(node, ast.Assign) and len(node.targets) == 1 and ast.dump(node.value) == ast.dump(value)
    }
    uses = [node for node in nodes if isinstance(node, ast.Name) and node.id == name and node not in same_targets]
    if isinstance(ast.literal_eval(value), _IMMUTABLE):
        return all(isinstance(use.ctx, ast.Load) for use in uses)
    return not uses
