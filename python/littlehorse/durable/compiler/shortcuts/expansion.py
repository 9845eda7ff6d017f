"""Rewrites a standalone workflow with fewer kinds of statements, and without calls of its helpers (03/E-1194).

    for number, name in enumerate(names):       _count_0_ = 0
        ...                                     for _item_1_ in names:
                                                    number, name = _count_0_, _item_1_
                                                    _count_0_ += 1
                                                    ...

Paths then need to know only assignments, `if`, plain loops and `try`. Workers execute the rewritten function too, so it
must mean the same as the source whenever shortcuts can execute all of it. If they cannot, the workflow is compiled
again without the expansion.

The *expansion* is this rewriting. A *path* is one way through the code from an await to the next, and becomes one edge.
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
from collections.abc import Callable

from littlehorse.durable.analysis.names import (
    Definition,
    NamedFunction,
    bound_names,
    own_nodes,
    parameter_names,
    suspends,
)
from littlehorse.durable.analysis.trees import Replacement, line_of, walk
from littlehorse.durable.compiler.freezing.freezer import Freezer
from littlehorse.durable.compiler.shortcuts.annotations import UNKNOWN_TYPE
from littlehorse.durable.compiler.shortcuts.hoisting import Expansion, Hoisting
from littlehorse.durable.compiler.shortcuts.terms import Unsupported
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import is_resolved, resolve, static_callee, static_value
from littlehorse.durable.compiler.syntax.templates import expression, statement, statements

__all__ = ["Expansion", "expand"]

_ENUMERATE = """\
NUMBER, ITEM = COUNT, CURRENT
COUNT += 1
"""
_ZIP = """\
REST, INDEX = SECOND, 0
for ITEM in FIRST:
    if INDEX >= LEN(REST): break
    A, B = ITEM, OTHER
    INDEX += 1
    BODY
"""
_REVERSED = """\
INDEX = LEN(REST)
while 0 < INDEX and INDEX <= LEN(REST):
    INDEX -= 1
    T = ITEM
    BODY
"""
_WHILE = """\
while True:
    FIRST
    if not C: break
    BODY
"""


def expand(freezer: Freezer, function: NamedFunction) -> Expansion:
    """Rewrites the workflow function in place, and empties the bodies of the helpers that it has inlined."""
    expander = _Expander(freezer, function)
    body = [node for node in function.body if not _is_idle_deletion(function, node)]
    function.body = expander.visit_all(body or statements("pass", function))
    for helper in expander.inlined:
        helper.body = statements("pass", helper)
    expansion = expander.expansion
    errors = {node.name for node in own_nodes(*function.body) if isinstance(node, ast.ExceptHandler)}
    expansion.variables = [name for name in expansion.variables if name not in errors]
    return expansion


def _is_idle_deletion(function: NamedFunction, node: ast.stmt) -> bool:
    """Returns whether a statement of a function only deletes a variable that has a value and is not used again."""
    match node:
        case ast.Delete([ast.Name(name)]):
            before = function.body[: function.body.index(node)]
            assigned = bound_names(earlier for earlier in before if isinstance(earlier, ast.Assign))
            uses = [use for use in walk(function) if isinstance(use, ast.Name) and use.id == name]
            deleting_or_later = [use for use in uses if isinstance(use.ctx, ast.Del) or use.lineno >= node.lineno]
            return name in (*assigned, *parameter_names(function.args)) and len(deleting_or_later) == 1
    return False


class _Expander(Hoisting):
    """Replaces each statement by simpler ones until no rule applies. Other statements stay as they are."""

    def visit(self, node: ast.AST) -> Replacement:
        if isinstance(node, (Definition, ast.expr)) or node in self._helper_loops:
            return node
        self._line = line_of(node)
        with contextlib.suppress(Unsupported):
            # The replacement is visited again, until Unsupported says that no rule applies to a statement any more.
            return self.visit_all(self._replacement(node))
        return self.generic_visit(node)

    def _global(self, value: Callable[..., object], at: ast.AST) -> ast.expr:
        """Freezes a function or a class that the source may not mention, such as `len`, and returns a name for it."""
        main = self._freezer.main
        entry = self._freezer.entry_of(value, None, main)
        self._freezer.finish()
        name = expression(self._freezer.bind(main, f"{value.__name__}__added", entry), at)
        resolve(name, value)
        return name

    def _replacement(self, node: ast.AST) -> list[ast.stmt]:
        """Returns simpler statements that replace a statement. Raises Unsupported if no rule applies."""
        match node:
            case ast.Assign() | ast.AnnAssign() | ast.Return() | ast.Expr() | ast.AugAssign(ast.Name()) if node.value:
                before, node.value = self._hoisted(node.value)
                return [*before, node]
            case ast.If():
                before, node.test = self._hoisted(node.test)
                return [*before, node]
            case ast.While(test, body, []):
                before, test = self._hoisted(test)
                return statements(_WHILE, node, FIRST=before, C=test, BODY=body)
            case ast.For():
                return self._for(node)
            case ast.With([ast.withitem(ast.Call(_, classes, []) as call, None)], body) if (
                static_callee(call) is contextlib.suppress
            ):
                caught = ast.copy_location(ast.Tuple(classes, ast.Load()), node)
                return statements("try: BODY\nexcept C: pass", node, BODY=body, C=caught)
            case ast.AsyncWith([ast.withitem(ast.Call(_, [seconds], []) as call, None)], [only]) if (
                static_callee(call) is asyncio.timeout
            ):
                return [self._with_timeout(only, seconds, node)]
            case ast.Assert(test, message):
                template = "if not C: raise E(M)" if message else "if not C: raise E"
                return statements(template, node, C=test, E=self._global(AssertionError, node), M=message)
            case ast.Match():
                return self._match(node)
        raise Unsupported

    def _with_timeout(self, node: ast.stmt, seconds: ast.expr, at: ast.stmt) -> ast.stmt:
        """Puts `wait_for` around the only await of a statement."""
        wait = getattr(node, "value", None)
        if not isinstance(wait, ast.Await) or suspends(wait.value, seconds):
            raise Unsupported
        wait.value = expression("F(V, S)", at, F=self._global(asyncio.wait_for, at), V=wait.value, S=seconds)
        return node

    def _for(self, loop: ast.For) -> list[ast.stmt]:
        """Replaces a loop over `enumerate`, `zip` or `reversed` by a plain loop, or else hoists from its iterable."""
        callee = static_callee(loop.iter)
        match loop:
            case ast.For(ast.Tuple([number, item]), ast.Call(_, [source, *start], [])) if (
                callee is enumerate and len(start) < 2
            ):
                count = self._variable("count")
                current = self._variable("item")
                loop.target = ast.copy_location(ast.Name(current, ast.Store()), loop)
                loop.iter = source
                loop.body[:0] = statements(_ENUMERATE, loop, NUMBER=number, ITEM=item, COUNT=count, CURRENT=current)
                return [statement("N = S", loop, N=count, S=start[0] if start else expression("0", loop)), loop]
            case ast.For(ast.Tuple([a, b]), ast.Call(_, [first, second], keywords), body, []) if (
                callee is zip
                and not suspends(first)
                and all(static_value(option.value) is False for option in keywords)
            ):
                names = {hole: self._variable(hole.lower()) for hole in ("REST", "INDEX", "ITEM")}
                other = self._item(names["REST"], names["INDEX"], loop, list, str, UNKNOWN_TYPE)
                length = self._global(len, loop)
                parts = {"FIRST": first, "SECOND": second, "A": a, "B": b, "OTHER": other, "LEN": length}
                return statements(_ZIP, loop, BODY=body, **parts, **names)
            case ast.For(_, ast.Call(_, [source], []), _, []) if callee is reversed:
                return self._backwards(loop, source)
        before, loop.iter = self._hoisted(loop.iter)
        return [*before, loop]

    def _item(self, items: str, index: str, at: ast.AST, *kinds: Annotation) -> ast.expr:
        """Returns the expression `items[index]`, which stands for one step of an iteration.

        Indexing and iterating differ for a dict, so shortcuts evaluate the expression only for values of the `kinds`.
        """
        node = expression("A[B]", at, A=items, B=index)
        self.expansion.iterations[node] = kinds
        return node

    def _backwards(self, loop: ast.For, source: ast.expr) -> list[ast.stmt]:
        """Replaces a loop over `reversed(source)` by a `while` loop with an index.

        If `source` is a variable that the loop does not assign, the loop indexes that variable directly. Otherwise the
        list would get a second name, and shortcuts cannot change such a list.
        """
        if isinstance(source, ast.Name) and not is_resolved(source) and source.id not in bound_names([loop]):
            items = source.id
            start = []
        else:
            items = self._variable("rest")
            start = statements("REST = S", loop, REST=items, S=source)
        index = self._variable("index")
        parts = {"T": loop.target, "ITEM": self._item(items, index, loop, list, str), "LEN": self._global(len, loop)}
        return start + statements(_REVERSED, loop, REST=items, INDEX=index, BODY=loop.body, **parts)

    def _match(self, node: ast.Match) -> list[ast.stmt]:
        """Returns a `match` of plain values as a chain of `if` statements."""
        subject = self._variable("subject")
        chain: list[ast.stmt] = []
        for case in reversed(node.cases):
            test = self._test(subject, case.pattern)
            if case.guard:
                test = expression("A and B", case.pattern, A=test, B=case.guard)
            chain = [ast.copy_location(ast.If(test, case.body, chain), case.pattern)]
        return [statement("N = S", node.subject, N=subject, S=node.subject), *chain]

    def _test(self, subject: str, pattern: ast.pattern) -> ast.expr:
        match pattern:
            case ast.MatchValue(value):
                return expression("N == V", pattern, N=subject, V=value)
            case ast.MatchSingleton(None):
                return expression("N is None", pattern, N=subject)
            case ast.MatchAs(None, None):
                return expression("True", pattern)
            case ast.MatchOr(patterns):
                tests = [self._test(subject, alternative) for alternative in patterns]
                return ast.copy_location(ast.BoolOp(ast.Or(), tests), pattern)
        raise Unsupported
