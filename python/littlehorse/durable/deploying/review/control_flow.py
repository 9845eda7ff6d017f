"""Turns the numbered blocks of a lowered function back into `if`, `while`, `try` and `match`.

Lowering has replaced the nesting of these statements by jumps between blocks (see `durable/format/README.md`), which a
reviewer can hardly follow. `compiler/lowering/statements.py` numbers the blocks of each statement consecutively. For
example, if a loop begins in block n, its `else` is block n + 1, and the code after the loop is block n + 2.

The numbers only say where to look, because the blocks may not come from our compiler. A jump is removed only if the
rebuilt statements lead to the same block, and each block must be used exactly once. So the result always does what the
blocks do. If the blocks have any other shape, UnknownShape is raised, and the reviewer sees the blocks themselves.

`_Nesting._sequence` reads statements from block to block, until it meets the jump that ends the enclosing statement.
`_compound` recognises the beginning of each statement that spans several blocks, by these shapes:

* `return ("await", ...)` and its relatives are suspensions.
* A lone jump begins a loop if other jumps lead to the same block. Otherwise it only continues in that block.
* `if test: jump` is an `if` with the negated test, and a `match` with a single case that jumps is a `match`.
* `_f_.blocks += ...` opens a `try` statement.

In lowered code, `_f_` is the frame, `_v_` is the result of the last await, and `_rt_` is the package `machine/`.
"""

from __future__ import annotations

import ast
from collections import Counter
from dataclasses import dataclass, replace
from typing import NamedTuple

from littlehorse.durable.analysis.names import Definition, own_nodes
from littlehorse.durable.analysis.trees import Replacement, Transformer
from littlehorse.durable.compiler.syntax.templates import statement
from littlehorse.durable.deploying.review.temporaries import Body, except_clause, folded, try_statement

_SUSPENSIONS = {"await": "_v_ = await V", "yield": "_v_ = yield V", "yieldfrom": "_v_ = yield from V"}


class UnknownShape(Exception):
    """The blocks do not have a shape that our compiler produces."""


class _Jump(NamedTuple):
    block: int
    depth: int
    """The number of the `try` statements that stay open."""


_RESUMPTION = _Jump(-1, -1)
"""Stands for the end of a handler, which continues what the handler has interrupted."""


@dataclass(frozen=True)
class _Surroundings:
    """The context of some statements: the number of enclosing `try` statements, and the jumps that leave them.

    `end` is the jump after the last statement. `loop_start` stands for `continue`, and `loop_end` for `break`.
    """

    depth: int = 0
    end: _Jump | None = None
    loop_start: _Jump | None = None
    loop_end: _Jump | None = None

    def until(self, block: int) -> _Surroundings:
        return replace(self, end=_Jump(block, self.depth))

    def in_try(self, end: _Jump) -> _Surroundings:
        return replace(self, depth=self.depth + 1, end=end)


def nested_statements(dispatch: Body) -> Body:
    """Returns the body of a function with nested statements. Raises UnknownShape.

    `dispatch` is the body of the lowered step function: the `if _f_.pc ...` statements that contain the blocks.
    """
    blocks: dict[int, Body] = {}
    # At the outermost level, any block number is possible.
    _collect_blocks(dispatch, range(1 << 30), blocks)
    body = _Nesting(blocks).from_block(0, _Surroundings())
    # No code may be left over, because a stored state could resume at a block that no jump leads to. The only exception
    # is the block without code that a bare `except` leaves behind.
    _require(all(_jump_in(*block) == _RESUMPTION for block in blocks.values()))
    return body


def _require(is_expected: bool) -> None:
    if not is_expected:
        raise UnknownShape


def _collect_blocks(dispatch: Body, possible: range, blocks: dict[int, Body]) -> None:
    for node in dispatch:
        match node:
            case ast.If(ast.Compare(ast.Attribute(ast.Name("_f_"), "pc"), [operator], [ast.Constant(int(number))])):
                _require(number in possible and number not in blocks)
                if isinstance(operator, ast.Lt):
                    _collect_blocks(node.body, range(possible.start, number), blocks)
                    _collect_blocks(node.orelse, range(number, possible.stop), blocks)
                else:
                    _require(isinstance(operator, ast.Eq) and not node.orelse)
                    blocks[number] = node.body
            case _:
                _require(isinstance(node, ast.Pass))


def _jump_in(*nodes: ast.AST) -> _Jump | None:
    """Returns the jump if the statements are exactly one jump, and otherwise None."""
    match nodes:
        case [ast.Return(ast.Tuple([ast.Constant("jump"), ast.Constant(int(block)), ast.Constant(int(depth))]))]:
            _require(block >= 0)
            return _Jump(block, depth)
        case [ast.Return(ast.Call(ast.Attribute(ast.Name("_f_"), "resumed_action"), [], []))]:
            return _RESUMPTION
    return None


def _negated(test: ast.expr) -> ast.expr:
    match test:
        case ast.UnaryOp(ast.Not(), operand):
            return operand
    return ast.UnaryOp(ast.Not(), test)


class _Nesting:
    """Rebuilds nested statements. It removes each block from `blocks` when it uses it, so that none is used twice."""

    def __init__(self, blocks: dict[int, Body]) -> None:
        self._blocks = blocks
        nodes = own_nodes(*(node for block in blocks.values() for node in block))
        self._arrivals = Counter(jump.block for jump in map(_jump_in, nodes) if jump)
        """The number of jumps to each block. The start of a loop, for example, has more than one."""

    def from_block(self, number: int, around: _Surroundings) -> Body:
        return self._sequence(self._take(number), around)

    def _take(self, number: int) -> Body:
        _require(number in self._blocks)
        return self._blocks.pop(number)

    def _sequence(self, pending: Body, around: _Surroundings) -> Body:
        """Returns the nested statements from `pending`, which is the rest of a block, up to the jump `around.end`."""
        body: Body = []
        while pending:
            if around.end is not None and _jump_in(*pending) == around.end:
                return folded(body)
            match pending:
                case [ast.If(test, leaving, []), *rest] if (
                    around.end is not None and _jump_in(*leaving) == around.end != around.loop_start
                ):
                    return folded([*body, ast.If(_negated(test), self._sequence(rest, around), [])])
            pending = self._move_statement(pending, body, around)
        _require(bool(body) and isinstance(body[-1], (ast.Return, ast.Break, ast.Continue)))
        return folded(body)

    def _move_statement(self, pending: Body, body: Body, around: _Surroundings) -> Body:
        """Rebuilds the first statement of `pending`, and appends it to `body`.

        Returns the statements that follow it. After a compound statement, these are in another block.
        """
        compound = self._compound(pending, around)
        if compound is None:
            body.append(_Exits(around).rewrite(pending[0]))
            return pending[1:]
        statements, following = compound
        body += statements
        return self._take(following)

    def _compound(self, rest: Body, around: _Surroundings) -> tuple[Body, int] | None:
        """Rebuilds a statement that spans several blocks, such as a loop or an `await`, if `rest` begins with one.

        Returns the rebuilt statements and the number of the block that follows them, or else None.
        """

        def is_inner(jump: _Jump) -> bool:
            return jump not in (around.loop_start, around.loop_end) and jump.depth == around.depth

        match rest:
            case [ast.Return(ast.Tuple([ast.Constant(str(kind)), value, ast.Constant(int(following))]))] if (
                kind in _SUSPENSIONS
            ):
                return [statement(_SUSPENSIONS[kind], value, V=value)], following
            case [only] if (jump := _jump_in(only)) and is_inner(jump):
                return ([], jump.block) if self._arrivals[jump.block] == 1 else self._loop(jump, around)
            case [ast.If(test, body, []), *others] if (jump := _jump_in(*body)) and is_inner(jump):
                return self._condition(test, jump, others, around)
            case [ast.Match(subject, [case]), _] if (jump := _jump_in(*case.body)) and is_inner(jump):
                return self._match(subject, rest, jump.block - 1, around)
            case [ast.AugAssign(ast.Attribute(ast.Name("_f_"), "blocks"), ast.Add(), ast.Tuple([opened])), *others]:
                return self._try(opened, others, around)
        return None

    def _loop(self, start: _Jump, around: _Surroundings) -> tuple[Body, int]:
        end = _Jump(start.block + 2, around.depth)
        exhausted = _Jump(start.block + 1, around.depth)
        inside = _Surroundings(around.depth, start, start, end)
        head: Body = []
        pending = self._take(start.block)
        while pending:
            match pending[0]:
                case ast.If(test, leaving, []) if _jump_in(*leaving) == exhausted:
                    body = self._sequence(pending[1:], inside)
                    orelse = self.from_block(exhausted.block, around.until(end.block))
                    return [_while(head, test, body, orelse)], end.block
            pending = self._move_statement(pending, head, inside)
        raise UnknownShape

    def _condition(self, skips: ast.expr, jump: _Jump, rest: Body, around: _Surroundings) -> tuple[Body, int]:
        has_else = self._arrivals[jump.block] == 1  # otherwise it is an `and` or an `or`
        # If the jump leads to an `else`, the code after the statement is in the next block.
        end = jump.block + has_else
        body = self._sequence(rest, around.until(end))
        orelse = self.from_block(jump.block, around.until(end)) if has_else else []
        return [ast.If(_negated(skips), body, orelse)], end

    def _match(self, subject: ast.expr, pending: Body, end: int, around: _Surroundings) -> tuple[Body, int]:
        _require(isinstance(subject, (ast.Name, ast.Constant)))
        cases = []
        while _jump_in(*pending) != (end, around.depth):
            match pending:
                case [ast.Match(same, [ast.match_case(pattern, None, [matched])]), unmatched]:
                    _require(ast.dump(same) == ast.dump(subject))
                case _:
                    raise UnknownShape
            body = self._follow(matched, around.depth)
            guard = None
            match body:
                case [ast.If(test, leaving, []), *guarded] if _jump_in(*leaving) == _jump_in(unmatched):
                    guard = _negated(test)
                    body = guarded
            cases.append(ast.match_case(pattern, guard, self._sequence(body, around.until(end))))
            pending = self._follow(unmatched, around.depth)
        return [ast.Match(subject, cases)], end

    def _follow(self, node: ast.stmt, depth: int) -> Body:
        """Takes the block to which a statement jumps."""
        jump = _jump_in(node)
        if jump is None or jump.depth != depth:
            raise UnknownShape
        return self._take(jump.block)

    def _try(self, opened: ast.expr, rest: Body, around: _Surroundings) -> tuple[Body, int]:
        match opened:
            case ast.Tuple([ast.Constant("except" | "finally" as kind), ast.Constant(int(handler))]):
                succeeded = _Jump(handler + 1, around.depth)
                end = _Jump(handler + 2, around.depth)
            case _:
                raise UnknownShape
        body = self._sequence(rest, around.in_try(succeeded))
        orelse = self.from_block(succeeded.block, around.until(end.block))
        if kind == "except":
            return [try_statement(body, self._clauses(handler, around.in_try(end)), orelse)], end.block
        cleanup = self.from_block(handler, around.in_try(_RESUMPTION))
        match body:
            case [ast.Try(finalbody=[]) | ast.TryStar(finalbody=[]) as whole]:
                pass
            case _:
                whole = ast.Try(body, [], [], [])
        whole.finalbody = cleanup or [ast.Pass()]
        return [whole, *orelse], end.block

    def _clauses(self, first: int, around: _Surroundings) -> list[ast.ExceptHandler]:
        clauses = []
        pending = self._take(first)
        while _jump_in(*pending) != _RESUMPTION:
            match pending[0]:
                case ast.If(
                    ast.UnaryOp(ast.Not(), ast.Call(ast.Attribute(ast.Name("_rt_"), "is_caught"), [caught], [])),
                    [other],
                    [],
                ):
                    clauses.append(except_clause(caught, self._sequence(pending[1:], around)))
                    pending = self._follow(other, around.depth)
                case _:
                    return [*clauses, except_clause(None, self._sequence(pending, around))]
        return clauses


def _while(head: Body, is_over: ast.expr, body: Body, orelse: Body) -> ast.While:
    """Returns a `while` loop. `head` has the statements before its test, which must fold into that test."""
    test = ast.Expr(_negated(is_over))
    match folded([*head, test]):
        case [ast.Expr(whole_test)]:
            return ast.While(whole_test, body, orelse)
    raise UnknownShape


class _Exits(Transformer):
    """Restores `return`, `break` and `continue` in a statement that was not cut into blocks."""

    def __init__(self, around: _Surroundings) -> None:
        self._around = around

    def visit(self, node: ast.AST) -> Replacement:
        if isinstance(node, (Definition, ast.expr)):
            return node
        match node:
            case ast.For() | ast.While():
                _Exits(_Surroundings()).visit_fields(node, ["body"])
                self.visit_fields(node, ["orelse"])
                return node
            case ast.Return(ast.Tuple([ast.Constant("return"), value])):
                return ast.Return(value)
            case ast.Return():
                jump = _jump_in(node)
                _require(jump is not None and jump in (self._around.loop_start, self._around.loop_end))
                return ast.Continue() if jump == self._around.loop_start else ast.Break()
        return self.generic_visit(node)
