"""Lowers the statements of a function."""

from __future__ import annotations

import ast
import copy
import inspect
from typing import Any

from littlehorse.durable.compiler.lowering.expressions import Expressions
from littlehorse.durable.compiler.lowering.repetition import is_repeatable
from littlehorse.durable.compiler.syntax.names import SCOPES, bound_names, own_nodes, static_value, suspends
from littlehorse.durable.compiler.syntax.templates import expression, statements
from littlehorse.durable.compiler.syntax.trees import Transformer, walk
from littlehorse.durable.library.substitutes import substitute

_AWAIT_FIRST = "assign the result of this `await` to a variable first"
_BRANCHING = (ast.If, ast.For, ast.While, ast.Try)
"""The statements that become blocks in any case if shortcuts are to execute the whole function."""
_WITH = """\
MANAGER = E
EXIT = _rt_.exit_method(MANAGER, {a!r})
VALUE = {wait} MANAGER.__{a}enter__()
MANAGER = True
{entered}
try:
    BODY
except _rt_.BaseException:
    MANAGER = False
    if not {wait} {exit}(*_rt_.exc_info()):
        raise
finally:
    if MANAGER:
        {wait} {exit}(None, None, None)
"""
_STAR = """\
if GROUP.match(C):
    try:
        try:
            GROUP.raise_part()
        except _rt_.BaseException{name}:
            BODY
    except _rt_.BaseException:
        GROUP.add_raised()
"""


class _Jumps(Transformer):
    """Adapts a statement that stays native: `return`, and `break` or `continue` of a lowered loop, leave the block."""

    def __init__(self, function: Statements) -> None:
        self._function, self._depth = function, 0

    def visit(self, node: Any) -> Any:
        if isinstance(node, (*SCOPES, ast.expr)):
            return node
        if isinstance(node, (ast.For, ast.While)):
            self._depth += 1
            node.body = [self.visit(each) for each in node.body]
            self._depth -= 1
            node.orelse = [self.visit(each) for each in node.orelse]
            return node
        if isinstance(node, ast.Return):
            return statements("return 'return', V", node, V=node.value or expression("None", node))[0]
        if isinstance(node, (ast.Break, ast.Continue)) and not self._depth:
            again, end, depth = self._function.loops[-1 - getattr(node, "inner_loops_", 0)]
            return statements(self._function.goto(end if isinstance(node, ast.Break) else again, depth), node)[0]
        if isinstance(node, ast.Nonlocal) or (isinstance(node, ast.AnnAssign) and not node.value):
            return statements("pass", node)[0]
        if isinstance(node, ast.AnnAssign):
            return statements("T = V", node, T=node.target, V=node.value)[0]
        return self.generic_visit(node)


class Statements(Expressions):
    """Builds the blocks of a function."""

    def lower(self, template: str, **parts: Any) -> None:
        """Appends statements that may suspend."""
        self.add(statements(template, self.at, **parts), self.at)

    def add(self, body: list[Any], at: Any = None) -> None:
        """Appends statements. `at` is the statement of the source that they stand for."""
        outer = self.at
        for node in body:
            self.at, before = at if at is not None and node.lineno == at.lineno else node, len(self.in_use)
            if suspends(node) or (isinstance(node, _BRANCHING) and hasattr(self.node, "lowers_all_")):
                getattr(self, "_" + type(node).__name__.removeprefix("Async").lower(), self._simple)(node)
            else:
                self.emit("S", S=[_Jumps(self).visit(node)])
            for number in range(before, len(self.in_use)):
                self.emit(f"_t{number + 1}_ = None")
            del self.in_use[before:]
        self.at = outer

    def _simple(self, node: Any) -> None:
        waits = [each for each in own_nodes(node) if isinstance(each, ast.Await)]
        again, is_correctable = None, (self.is_main or hasattr(self.node, "closure_")) and len(waits) == 1
        if is_correctable and is_repeatable(waits[0], node):
            (again,) = self.labels(1)
            self.jump(again, again)
        read = {it.id for it in walk(node) if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Load)}
        replaced = tuple(name for name in bound_names([node]) if name not in read)
        is_whole = not isinstance(node, ast.Return) and isinstance(getattr(node, "value", None), ast.Await)
        if isinstance(node, ast.Assign) and suspends(*node.targets):
            self._assign_parts(node)
            return
        if isinstance(node, (ast.Expr, ast.Return, ast.Assign, ast.AnnAssign)):
            node.value = self.value(node.value)
        elif isinstance(node, ast.Raise):
            node.exc, node.cause = self.in_order([node.exc, node.cause])
        if suspends(node):
            self.refuse(_AWAIT_FIRST, node)
            return
        site = self.sites.get(self.current)
        self.emit("S", S=[_Jumps(self).visit(node)])
        if site is not None:
            site.again, site.is_correctable = again, is_correctable
        if site is not None and is_whole:
            (site.after,), site.replaced = self.labels(1), replaced
            self.jump(site.after, site.after)

    def _assign_parts(self, node: ast.Assign) -> None:
        """Lowers an assignment whose target awaits, such as `found[await key()] = value`."""
        value = self.keep(self.value(node.value))
        for target in node.targets:
            if suspends(target) and not isinstance(target, (ast.Attribute, ast.Subscript)):
                self.refuse(_AWAIT_FIRST, node)
            else:
                self.emit("T = V", T=self.value(target), V=value)

    def _assert(self, node: ast.Assert) -> None:
        self.lower("if not C: raise AssertionError" + "(M)" * bool(node.msg), C=node.test, M=node.msg)

    def _augassign(self, node: Any) -> None:
        target = node.target
        if not isinstance(target, ast.Name):
            target.value = self.keep(self.value(target.value))
        if isinstance(target, ast.Subscript):
            target.slice = self._kept(self.value(target.slice))
        read = copy.copy(target)
        read.ctx = ast.Load()
        self.emit("T = V", T=(old := self.temporary()), V=read)
        node.target, node.value = ast.copy_location(ast.Name(old, ast.Store()), node), self.value(node.value)
        self.emit("S; T = V", S=[node], T=target, V=old)

    def _if(self, node: ast.If) -> None:
        otherwise, end = self.labels(2)
        self.emit(f"if not C: {self.goto(otherwise)}", C=self.value(node.test))
        self.add(node.body, self.at)
        self.jump(end, otherwise)
        self.add(node.orelse, self.at)
        self.jump(end, end)

    def _while(self, node: Any) -> None:
        again, otherwise, end = self.labels(3)
        self.jump(again, again)
        self.emit(f"if not C: {self.goto(otherwise)}", C=self.value(node.test))
        self.loops.append((again, end, len(self.open)))
        self.add(node.body)
        self.loops.pop()
        self.jump(again, otherwise)
        self.add(node.orelse)
        self.jump(end, end)

    def _for(self, node: Any) -> None:
        is_async, source = isinstance(node, ast.AsyncFor), self.value(node.iter)
        items = self.keep(expression("_rt_.aiter(I)", node, I=source) if is_async else _iterator(source))
        fetch = (
            "await _rt_.Awaiting(I.__anext__(), StopAsyncIteration, _rt_.END)" if is_async else "_rt_.next(I, _rt_.END)"
        )
        loop = copy.copy(node)
        loop.test = expression(f"(X := {fetch}) is not _rt_.END", node, I=items, X=(item := self.temporary()))
        loop.body = statements("T = X", node, T=node.target, X=item) + node.body
        if self._is_new_generator(source):  # CPython closes it when the loop has dropped the only reference
            self.lower(
                "try: LOOP\nfinally: I.close()",
                LOOP=[ast.copy_location(ast.While(loop.test, loop.body, loop.orelse), node)],
                I=items,
            )
        else:
            self._while(loop)

    def _is_new_generator(self, source: Any) -> bool:
        """Returns whether an expression calls a global or local generator function by its name."""
        function = getattr(source, "func", None)
        if hasattr(function, "static_") or not isinstance(function, ast.Name):
            return inspect.isgeneratorfunction(value := static_value(function)) and substitute(value) is value
        return function.id in self.generators

    def _with(self, node: Any) -> None:
        item, *others = node.items
        a, wait = ("a", "await") if isinstance(node, ast.AsyncWith) else ("", "")
        body = [ast.copy_location(type(node)(others, node.body), node)] if others else node.body
        names = {key: self.temporary() for key in ("MANAGER", "EXIT", "VALUE")}
        if item.optional_vars:
            body = statements("T = VALUE", node, T=item.optional_vars, **names) + body
        entered, method = ("", "EXIT") if a else ("_rt_.entered(EXIT)", "_rt_.leaving(EXIT)")
        self.lower(_WITH.format(a=a, wait=wait, entered=entered, exit=method), E=item.context_expr, BODY=body, **names)

    def _match(self, node: ast.Match) -> None:
        subject = self.keep(self.value(node.subject))
        (end,) = self.labels(1)
        for case in node.cases:
            matched, other = self.labels(2)
            chosen = ast.match_case(case.pattern, None, statements(self.goto(matched), case.pattern))
            self.emit("S", S=[ast.copy_location(ast.Match(copy.copy(subject), [chosen]), case.pattern)])
            self.jump(other, matched)
            if case.guard is not None:
                self.emit(f"if not C: {self.goto(other)}", C=self.value(case.guard))
            self.add(case.body)
            self.jump(end, other)
        self.jump(end, end)

    def _try(self, node: Any) -> None:
        handler, otherwise, end, inside = self.labels(4)
        final, outer = node.finalbody, self.open
        opened = ("finally" if final else "except", handler)
        self.emit(f"_f_.blocks += ({opened},)")
        self.open += (opened,)
        self.jump(inside, inside)
        guarded = copy.copy(node)
        guarded.finalbody = []
        self.add([guarded] if final and node.handlers else node.body, self.at)
        self.jump(otherwise, handler, len(outer))
        self.open = (*outer, ("interrupted", None))
        self.add(final, self.at)
        for clause in () if final else node.handlers:
            (other,) = self.labels(1)
            if clause.type:
                self.emit(f"if not _rt_.is_caught(C): {self.goto(other)}", C=self.value(clause.type))
            named = "N = _rt_.exception()\ntry: BODY\nfinally: N = None; del N"
            self.add(statements(named if clause.name else "BODY", clause, N=clause.name, BODY=clause.body), self.at)
            self.jump(end, other, len(outer))
        self.emit("return _f_.resumed_action()")
        self.open, self.current = outer, otherwise
        self.add([] if final else node.orelse)
        self.jump(end, end)

    def _trystar(self, node: Any) -> None:
        group = self.temporary()
        body = statements("GROUP = _rt_.Star()", node, GROUP=group)
        for clause in node.handlers:
            template = _STAR.format(name=f" as {clause.name}" if clause.name else "")
            body += statements(template, clause, GROUP=group, C=clause.type, BODY=clause.body)
        (plain,) = statements(
            "try: pass\nexcept _rt_.BaseException: BODY; GROUP.finish()", node, BODY=body, GROUP=group
        )
        plain.body, plain.orelse, plain.finalbody = node.body, node.orelse, node.finalbody
        self._try(plain)


def _iterator(source: Any) -> Any:
    """Returns the expression for the iterator of a `for` statement."""
    function = static_value(source.func) if isinstance(source, ast.Call) else None
    if function is enumerate or function is zip:
        source.func = expression("_rt_.Enumerated" if function is enumerate else "_rt_.Zipped", source)
        return source
    return expression("_rt_.iterate(I)", source, I=source)
