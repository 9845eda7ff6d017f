"""Finds in the source of a Python workflow what the tree needs to know about a line: the loops and groups around it."""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Literal

from littlehorse._runs.story.program import Frame, Function, Program

_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_GROUPING_CALLS = ("gather", "each", "wait", "as_completed")
_TITLE_LENGTH_MAX = 120
_NEVER = 1 << 30
"""A line after all others."""


@dataclass(frozen=True, slots=True)
class Block:
    """A loop, or the `async with` of a TaskGroup."""

    kind: Literal["loop", "group"]
    title: str
    frame: Frame


@dataclass(frozen=True, slots=True)
class Statement:
    """A simple statement, or the head of a compound one."""

    line: int = 0
    function: str = ""
    blocks: tuple[Block, ...] = ()
    """The blocks in which it is executed, the outermost first."""
    fan_out: str = ""
    """The title of the group of the branches that it starts, if it can start several."""
    comprehensions: tuple[str, ...] = ()
    """The titles of its comprehensions that await, the outermost first."""
    arms: tuple[tuple[int, int], ...] = ()
    """For each `if` and `match` around it: the line of that statement, and the number of the arm."""
    exits: tuple[int, ...] = ()
    """The lines of the `async with` statements around it, at which the function awaits again when it leaves them."""
    cleanup_from: int = 0
    """For a `return`, the first line of the `except` or `finally` that may follow it, or `_NEVER`. Otherwise 0."""

    @property
    def is_in_loop(self) -> bool:
        """Whether one call of its function can execute it several times."""
        return bool(self.comprehensions) or any(block.kind == "loop" for block in self.blocks)

    def can_precede(self, later: Statement) -> bool:
        """Returns whether one call of the function can go from here to another statement without repeating a loop."""
        if later.line in self.exits:
            return True
        arms = dict(self.arms)
        is_other_arm = any(arms.get(line, arm) != arm for line, arm in later.arms)
        return later.line > self.line and later.line >= self.cleanup_from and not is_other_arm

    def shares_loop(self, other: Statement) -> bool:
        """Returns whether a loop can lead from here to another statement."""
        if self.line == other.line and self.comprehensions:
            return True
        return any(block.kind == "loop" and block in other.blocks for block in self.blocks)


@dataclass(frozen=True, slots=True)
class Mention:
    """A line that names a function. Unless the line awaits the call at once, the function may run as a branch."""

    frame: Frame
    is_awaited: bool


class Statements:
    """The statements of all functions of one version. Its frames name the innermost function, also a local one."""

    def __init__(self, program: Program) -> None:
        self._by_line: dict[tuple[str, int], Statement] = {}
        self.mentions: dict[str, list[Mention]] = defaultdict(list)
        """The lines that name each function, by the name of that function."""
        self._functions: dict[str, list[Function]] = defaultdict(list)
        bodies = []
        for outermost in program.functions:
            for node in ast.walk(outermost.parsed() or ast.Pass()):
                if isinstance(node, _DEFINITIONS):
                    function = replace(outermost, name=node.name)
                    self._functions[node.name].append(function)
                    bodies.append((function, node.body))
        for function, body in bodies:
            self._add_body(function, body, Statement(function=function.name), _NEVER)

    def at(self, frame: Frame) -> Statement:
        """Returns the statement that has a line."""
        return self._by_line.get((frame.file, frame.line)) or Statement(frame.line, frame.function)

    def frame_in(self, name: str, line: int) -> Frame:
        """Returns a line of the function with a name. It has no text if the source lacks that function."""
        named = [function.frame(line) for function in self._functions.get(name, ())]
        return next((frame for frame in named if frame.text), named[0] if named else Frame(name, "", line, ""))

    def _add_body(self, function: Function, body: list[ast.stmt], around: Statement, cleanup_from: int) -> None:
        for node in body:
            if not isinstance(node, (*_DEFINITIONS, ast.ClassDef)):
                self._add_statement(function, node, around, cleanup_from)

    def _add_statement(self, function: Function, node: ast.stmt, around: Statement, cleanup_from: int) -> None:
        frame = function.frame(node.lineno)
        inside = around
        if isinstance(node, (ast.For, ast.AsyncFor, ast.While)):
            inside = replace(around, blocks=(*around.blocks, Block("loop", _loop_title(node), frame)))
        elif isinstance(node, ast.AsyncWith):
            inside = replace(around, exits=(*around.exits, node.lineno))
            if any("TaskGroup" in ast.unparse(item) for item in node.items):
                inside = replace(inside, blocks=(*around.blocks, Block("group", "TaskGroup", frame)))
        # A plain `for` evaluates its head once, before the loop.
        self._add_head(function, node, around if isinstance(node, ast.For) else inside, cleanup_from)
        if isinstance(node, (ast.If, ast.Match)):
            arms = [node.body, node.orelse] if isinstance(node, ast.If) else [case.body for case in node.cases]
            for number, arm in enumerate(arms):
                self._add_body(function, arm, replace(around, arms=(*around.arms, (node.lineno, number))), cleanup_from)
        elif isinstance(node, (ast.Try, ast.TryStar)):
            cleanups: list[ast.ExceptHandler | ast.stmt] = [*node.handlers, *node.finalbody]
            self._add_body(function, node.body, around, cleanups[0].lineno)
            for body in (*(handler.body for handler in node.handlers), node.orelse):
                self._add_body(function, body, around, node.finalbody[0].lineno if node.finalbody else cleanup_from)
            self._add_body(function, node.finalbody, around, cleanup_from)
        else:
            self._add_body(function, getattr(node, "body", []), inside, cleanup_from)
            self._add_body(function, getattr(node, "orelse", []), around, cleanup_from)

    def _add_head(self, function: Function, node: ast.stmt, around: Statement, cleanup_from: int) -> None:
        parts = list(_own_expressions(node))
        comprehensions = [part for part in parts if isinstance(part, _COMPREHENSIONS)]
        calls = [_name_of(part.func) for part in parts if isinstance(part, ast.Call)]
        fan_outs = [name for name in calls if name in _GROUPING_CALLS] or list(map(_clause, comprehensions))
        statement = replace(
            around,
            line=node.lineno,
            fan_out=fan_outs[0] if fan_outs else "",
            comprehensions=tuple(_clause(part) for part in comprehensions if _awaits(part)),
            cleanup_from=cleanup_from if isinstance(node, ast.Return) else 0,
        )
        last_line = max((getattr(part, "end_lineno", 0) or 0 for part in parts), default=0)
        for line in range(node.lineno, max(node.lineno, last_line) + 1):
            self._by_line[function.file, line] = statement
        awaited = {
            part.value.func for part in parts if isinstance(part, ast.Await) and isinstance(part.value, ast.Call)
        }
        for part in parts:
            if (name := _name_of(part)) in self._functions:
                self.mentions[name].append(Mention(function.frame(node.lineno), part in awaited))


def _own_expressions(statement: ast.stmt) -> Iterator[ast.AST]:
    """Yields the parts of a statement without the statements in it, each before its own parts."""
    pending = list(ast.iter_child_nodes(statement))[::-1]
    while pending:
        node = pending.pop()
        if not isinstance(node, (ast.stmt, ast.ExceptHandler, ast.match_case)):
            yield node
            pending += list(ast.iter_child_nodes(node))[::-1]


def _name_of(node: ast.AST) -> str:
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""


def _awaits(node: ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp) -> bool:
    """Returns whether a comprehension awaits once for each item. Its first iterable is evaluated outside of it."""
    outside = set(ast.walk(node.generators[0].iter))
    has_await = any(isinstance(part, ast.Await) and part not in outside for part in ast.walk(node))
    return has_await or any(generator.is_async for generator in node.generators)


def _clause(node: ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp) -> str:
    first = node.generators[0]
    return _for_title(first.target, first.iter, is_async=bool(first.is_async))


def _loop_title(node: ast.For | ast.AsyncFor | ast.While) -> str:
    if isinstance(node, ast.While):
        return _shortened(f"while {_without_parentheses(node.test)}")
    return _for_title(node.target, node.iter, is_async=isinstance(node, ast.AsyncFor))


def _for_title(target: ast.expr, iterable: ast.expr, *, is_async: bool) -> str:
    keyword = "async for" if is_async else "for"
    return _shortened(f"{keyword} {_without_parentheses(target)} in {ast.unparse(iterable)}")


def _without_parentheses(node: ast.expr) -> str:
    if isinstance(node, ast.NamedExpr):
        return f"{node.target.id} := {ast.unparse(node.value)}"
    text = ast.unparse(node)
    return text[1:-1] if isinstance(node, ast.Tuple) and text.startswith("(") else text


def _shortened(title: str) -> str:
    return title if len(title) <= _TITLE_LENGTH_MAX else f"{title[: _TITLE_LENGTH_MAX - 1]}…"
