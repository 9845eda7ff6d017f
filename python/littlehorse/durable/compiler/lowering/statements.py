"""Lowers the statements of a function.

A statement that does not suspend goes into the current block as it is. A statement that suspends becomes several blocks
with jumps between them:

    while await has_more():         1:  return "await", has_more(), 4
        count += 1                  4:  if not _v_: return "jump", 2, 0
                                        count += 1
                                        return "jump", 1, 0

Each block returns an action to the frame (`machine/frames.py`). `"await", has_more(), 4` suspends the function, and
block 4 gets the result. `"jump", 2, 0` continues at block 2, which follows the loop. The last number of a jump is its
*depth*: the number of `try` statements that stay open.

`for`, `with` and `except*` are first rewritten with `while` and `try`, as the language reference defines them. A `try`
statement adds its handler to `_f_.blocks`, and the frame goes there when an exception or a jump leaves it. Despite its
name, `_f_.blocks` has no numbered blocks: it is the stack of the open `try` statements at run time. `_handlers` is the
compiler's picture of that stack, from which each jump gets its depth. `_try` has an example.

The base classes `Blocks` and `Expressions` provide these methods:

* `_emit` appends statements to the *current* block. `_jump(a, then=b)` ends that block with a jump to `a`, and makes
  `b` the current block. `_continue_in(a)` does both with the same block.
* `_value` returns an expression without awaits. For each await, it ends the current block, records a site, and makes
  the block that gets the result the current block.
* `_keep` and `_keep_operand` evaluate an expression now into a hidden variable, so that its value survives an await.

Blocks are numbered in the order of the calls of `_new_block`, so changing that order changes the digest of a version.

In the generated code, `_f_` is the frame and `_v_` is the result of the last await.
"""

from __future__ import annotations

import ast
import copy
import inspect
from collections.abc import Callable, Sequence, Set

from littlehorse.durable.analysis.names import Definition, NamedFunction, bound_names, own_nodes, suspends
from littlehorse.durable.analysis.trees import Replacement, Transformer, walk
from littlehorse.durable.compiler.lowering.blocks import LoweringOptions, OpenLoop, temporary_name
from littlehorse.durable.compiler.lowering.expressions import Expressions
from littlehorse.durable.compiler.lowering.repetition import is_repeatable
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_callee
from littlehorse.durable.compiler.syntax.substitutes import substitute
from littlehorse.durable.compiler.syntax.templates import Filling, expression, statement, statements
from littlehorse.durable.format.functions import FrameKind, Handler

_AWAIT_FIRST = "assign the result of this `await` to a variable first"
_BRANCHING = (ast.If, ast.For, ast.While, ast.Try)
"""The statements that become blocks in any case if shortcuts are to execute the whole function."""

# Both templates reuse MANAGER as a flag, which stays True unless the body raises an exception.
WITH_TEMPLATE = """\
MANAGER = E
EXIT = _rt_.exit_method(MANAGER, '')
VALUE = MANAGER.__enter__()
MANAGER = True
_rt_.entered(EXIT)
try:
    BODY
except _rt_.BaseException:
    MANAGER = False
    if not _rt_.leaving(EXIT)(*_rt_.exc_info()):
        raise
finally:
    if MANAGER:
        _rt_.leaving(EXIT)(None, None, None)
"""
ASYNC_WITH_TEMPLATE = """\
MANAGER = E
EXIT = _rt_.exit_method(MANAGER, 'a')
VALUE = await MANAGER.__aenter__()
MANAGER = True
try:
    BODY
except _rt_.BaseException:
    MANAGER = False
    if not await EXIT(*_rt_.exc_info()):
        raise
finally:
    if MANAGER:
        await EXIT(None, None, None)
"""
_STAR_CLAUSE = """\
if GROUP.match(C):
    try:
        try:
            GROUP.raise_part()
        except _rt_.BaseException{naming}:
            BODY
    except _rt_.BaseException:
        GROUP.add_raised()
"""
_NAMED_CLAUSE = """\
N = _rt_.exception()
try:
    BODY
finally:
    N = None
    del N
"""


class _NativeStatement(Transformer):
    """Adapts a statement that is not split: its `return`, and its jumps out of a lowered loop, become actions."""

    def __init__(self, loop_jump: Callable[[ast.Break | ast.Continue], str]) -> None:
        self._loop_jump = loop_jump
        self._native_loops = 0

    def visit(self, node: ast.AST) -> Replacement:
        if isinstance(node, (Definition, ast.expr)):
            return node
        if isinstance(node, (ast.For, ast.While)):
            self._native_loops += 1
            node.body = self.visit_all(node.body)
            self._native_loops -= 1
            node.orelse = self.visit_all(node.orelse)
            return node
        if isinstance(node, ast.Return):
            return statement("return 'return', V", node, V=node.value or expression("None", node))
        if isinstance(node, (ast.Break, ast.Continue)) and not self._native_loops:
            return statement(self._loop_jump(node), node)
        if isinstance(node, ast.Nonlocal) or (isinstance(node, ast.AnnAssign) and not node.value):
            return statement("pass", node)
        if isinstance(node, ast.AnnAssign):  # Python refuses an annotation of a nonlocal variable
            return statement("T = V", node, T=node.target, V=node.value)
        return self.generic_visit(node)


class Statements(Expressions):
    """Builds the blocks of a function. `generators` are the names of its inner generator functions."""

    def __init__(self, node: NamedFunction, kind: FrameKind, options: LoweringOptions, generators: Set[str]) -> None:
        super().__init__(node, kind, options)
        self._generators = generators
        self._add(node.body)
        self._statement = node.body[-1]
        self._emit("return 'return', None")

    def _lower(self, template: str, **fillings: Filling) -> None:
        self._add(statements(template, self._statement, **fillings), self._statement)

    def _add(self, body: Sequence[ast.stmt], source: ast.stmt | None = None) -> None:
        """Lowers and appends statements. Those on the line of `source` are treated as parts of that statement.

        The statements of a template have the line of the statement that they replace. With `source`, the await of
        `__aexit__` thus belongs to the user's `async with`, and not to a generated `if`. `_if` and `_try` pass `source`
        on, because the templates consist of these statements.
        """
        outer = self._statement
        splits_all = self.is_main and self._options.is_standalone
        for node in body:
            self._statement = source if source is not None and node.lineno == source.lineno else node
            outer_temporaries = len(self._temporaries_in_use)
            if suspends(node) or (splits_all and isinstance(node, _BRANCHING)):
                self._split(node)
            else:
                self._emit_native(node)
            for number in range(outer_temporaries, len(self._temporaries_in_use)):
                self._emit(f"{temporary_name(number + 1)} = None")
            del self._temporaries_in_use[outer_temporaries:]
        self._statement = outer

    def _split(self, node: ast.stmt) -> None:
        match node:
            case ast.If():
                self._if(node)
            case ast.While():
                self._loop(node.test, node.body, node.orelse)
            case ast.For() | ast.AsyncFor():
                self._for(node)
            case ast.With() | ast.AsyncWith():
                self._with(node)
            case ast.Match():
                self._match(node)
            case ast.Try():
                self._try(node)
            case ast.TryStar():
                self._try_star(node)
            case ast.AugAssign():
                self._augmented_assignment(node)
            case ast.Assert(test, None):
                self._lower("if not C: raise AssertionError", C=test)
            case ast.Assert(test, message):
                self._lower("if not C: raise AssertionError(M)", C=test, M=message)
            case _:
                self._simple(node)

    def _emit_native(self, node: ast.stmt) -> None:
        self._emit("S", S=[_NativeStatement(self._loop_jump).rewrite(node)])

    def _loop_jump(self, node: ast.Break | ast.Continue) -> str:
        """Returns the text of the jump for a `break` or a `continue`.

        It usually concerns the innermost loop. But the body of an inlined helper is wrapped in a loop, and its `return`
        has become a `break` of that loop. `outer_breaks` has the number of the helper's own loops that lie in between.
        """
        loop = self._loops[-1 - self._options.outer_breaks.get(node, 0)]
        return self._goto(loop.break_block if isinstance(node, ast.Break) else loop.continue_block, loop.depth)

    def _simple(self, node: ast.stmt) -> None:
        """Lowers a statement without a body.

        If possible, the statement's site gets two extra blocks for repairs. A correction continues at `again`, which
        repeats the statement. A skip continues at `after`, which follows the statement. For `paid = await pay(total)`:

            again:  return "await", pay(total), site
            site:   paid = _v_
                    return "jump", after, 0

        A correction can reach only the workflow function and the coroutine functions inside it (`closures`). A skip
        unbinds the variables that the statement would have `replaced`, here `paid`.
        """
        awaits = [inner for inner in own_nodes(node) if isinstance(inner, ast.Await)]
        is_correctable = len(awaits) == 1 and (self.is_main or self.node in self._options.closures)
        again = None
        if is_correctable and is_repeatable(awaits[0], node):
            again = self._new_block()
            self._continue_in(again)
        if isinstance(node, ast.Assign) and suspends(*node.targets):
            self._assign_to_suspending_targets(node)
            return
        read = {inner.id for inner in walk(node) if isinstance(inner, ast.Name) and isinstance(inner.ctx, ast.Load)}
        replaced = tuple(name for name in bound_names([node]) if name not in read)
        only_takes_result = isinstance(node, (ast.Expr, ast.Assign, ast.AnnAssign)) and isinstance(
            node.value, ast.Await
        )
        if isinstance(node, (ast.Expr, ast.Return, ast.Assign, ast.AnnAssign)) and node.value is not None:
            node.value = self._value(node.value)
        elif isinstance(node, ast.Raise):
            node.exc, node.cause = self._in_order([node.exc, node.cause])
        if suspends(node):
            self._options.refuse(_AWAIT_FIRST, node.lineno)
            return
        # `_value` has made the block after the last await the current block, and sites are known by that block.
        site = self.sites.get(self._current)
        self._emit_native(node)
        if site is None:
            return
        site.again = again
        site.is_correctable = is_correctable
        if only_takes_result:
            site.after = self._new_block()
            site.replaced = replaced
            self._continue_in(site.after)

    def _assign_to_suspending_targets(self, node: ast.Assign) -> None:
        """Lowers an assignment such as `found[await key()] = value`."""
        value = self._keep(self._value(node.value))
        for target in node.targets:
            if suspends(target) and not isinstance(target, (ast.Attribute, ast.Subscript)):
                self._options.refuse(_AWAIT_FIRST, node.lineno)
            else:
                self._emit("T = V", T=self._value(target), V=value)

    def _augmented_assignment(self, node: ast.AugAssign) -> None:
        """Lowers `x += await f()`, which reads `x` before it waits."""
        target = node.target
        if not isinstance(target, ast.Name):
            target.value = self._keep(self._value(target.value))
        if isinstance(target, ast.Subscript):
            target.slice = self._keep_operand(self._value(target.slice))
        read = copy.copy(target)
        read.ctx = ast.Load()
        result = self._temporary()
        self._emit("T = V", T=result, V=read)
        # A hidden variable records the text of its statement, so the value is lowered before the target is replaced.
        node.value = self._value(node.value)
        node.target = ast.copy_location(ast.Name(result, ast.Store()), node)
        self._emit("S; T = V", S=[node], T=target, V=result)

    def _unless(self, test: ast.expr, block: int) -> None:
        """Jumps to a block if a test fails."""
        self._emit(f"if not C: {self._goto(block)}", C=self._value(test))

    def _if(self, node: ast.If) -> None:
        otherwise = self._new_block()
        end = self._new_block()
        self._unless(node.test, otherwise)
        self._add(node.body, self._statement)
        self._jump(end, then=otherwise)
        self._add(node.orelse, self._statement)
        self._continue_in(end)

    def _loop(self, test: ast.expr, body: list[ast.stmt], orelse: list[ast.stmt]) -> None:
        again = self._new_block()
        otherwise = self._new_block()
        end = self._new_block()
        self._continue_in(again)
        self._unless(test, otherwise)
        self._loops.append(OpenLoop(again, end, len(self._handlers)))
        self._add(body)
        self._loops.pop()
        self._jump(again, then=otherwise)
        self._add(orelse)
        self._continue_in(end)

    def _for(self, node: ast.For | ast.AsyncFor) -> None:
        source = self._value(node.iter)
        if isinstance(node, ast.AsyncFor):
            iterator = self._keep(expression("_rt_.aiter(I)", node, I=source))
            fetch = "await _rt_.Awaiting(I.__anext__(), StopAsyncIteration, _rt_.END)"
        else:
            iterator = self._keep(_iterator(source))
            fetch = "_rt_.next(I, _rt_.END)"
        item = self._temporary()
        has_item = expression(f"(X := {fetch}) is not _rt_.END", node, I=iterator, X=item)
        body = [statement("T = X", node, T=node.target, X=item), *node.body]
        if self._is_new_generator(source):  # CPython closes it when the loop has dropped the only reference
            loop = ast.copy_location(ast.While(has_item, body, node.orelse), node)
            self._lower("try: LOOP\nfinally: I.close()", LOOP=[loop], I=iterator)
        else:
            self._loop(has_item, body, node.orelse)

    def _is_new_generator(self, source: ast.expr) -> bool:
        """Returns whether an expression calls a global or local generator function by its name."""
        if isinstance(source, ast.Call) and isinstance(source.func, ast.Name) and not is_resolved(source.func):
            return source.func.id in self._generators
        function = static_callee(source)
        return inspect.isgeneratorfunction(function) and substitute(function) is function

    def _with(self, node: ast.With | ast.AsyncWith) -> None:
        first, *others = node.items
        body = node.body
        if others:
            body = [ast.copy_location(type(node)(others, body), node)]
        names = {hole: self._temporary() for hole in ("MANAGER", "EXIT", "VALUE")}
        if first.optional_vars:
            body = [statement("T = VALUE", node, T=first.optional_vars, **names), *body]
        self._lower(
            ASYNC_WITH_TEMPLATE if isinstance(node, ast.AsyncWith) else WITH_TEMPLATE,
            E=first.context_expr,
            BODY=body,
            **names,
        )

    def _match(self, node: ast.Match) -> None:
        """Lowers each case as a native `match` with only its pattern, which jumps to its guard and its body."""
        subject = self._keep(self._value(node.subject))
        end = self._new_block()
        for case in node.cases:
            matched = self._new_block()
            next_case = self._new_block()
            only_case = ast.match_case(case.pattern, None, statements(self._goto(matched), case.pattern))
            self._emit("S", S=[ast.copy_location(ast.Match(copy.copy(subject), [only_case]), case.pattern)])
            self._jump(next_case, then=matched)
            if case.guard is not None:
                self._unless(case.guard, next_case)
            self._add(case.body)
            self._jump(end, then=next_case)
        self._continue_in(end)

    def _try(self, node: ast.Try) -> None:
        """Lowers a `try` statement. If it has both `except` and `finally`, it becomes two nested statements.

            try:                                    _f_.blocks += (("except", handler),)
                                                    return "jump", inside, 1
                BODY                    inside:     BODY
                                                    return "jump", otherwise, 0
            except Declined:            handler:    if not _rt_.is_caught(Declined): return "jump", next_clause, 1
                CLAUSE                              CLAUSE
                                                    return "jump", end, 0
                                        next_clause: return _f_.resumed_action()
            else:                       otherwise:  ELSE
                ELSE                                return "jump", end, 0

        When the frame enters a handler, it replaces the handler's item in `_f_.blocks` with `("interrupted", action)`.
        The action is the exception, the jump or the return that was leaving the body. `resumed_action` continues that
        action: it raises an exception that no clause has caught, or goes on after a `finally` block.
        """
        handler = self._new_block()
        otherwise = self._new_block()
        end = self._new_block()
        inside = self._new_block()
        outer = self._handlers
        opened: Handler = ("finally", handler) if node.finalbody else ("except", handler)
        self._emit(f"_f_.blocks += ({opened},)")
        self._handlers += (opened,)
        self._continue_in(inside)
        if node.finalbody and node.handlers:
            inner = copy.copy(node)
            inner.finalbody = []
            self._add([inner], self._statement)
        else:
            self._add(node.body, self._statement)
        self._jump(otherwise, then=handler, depth=len(outer))
        self._handlers = (*outer, ("interrupted", None))
        if node.finalbody:
            self._add(node.finalbody, self._statement)
        else:
            for clause in node.handlers:
                self._except_clause(clause, end, len(outer))
        self._emit("return _f_.resumed_action()")
        self._handlers = outer
        self._current = otherwise
        if not node.finalbody:
            self._add(node.orelse)
        self._continue_in(end)

    def _except_clause(self, clause: ast.ExceptHandler, end: int, depth: int) -> None:
        next_clause = self._new_block()
        if clause.type:
            self._emit(f"if not _rt_.is_caught(C): {self._goto(next_clause)}", C=self._value(clause.type))
        body = statements(_NAMED_CLAUSE, clause, N=clause.name, BODY=clause.body) if clause.name else clause.body
        self._add(body, self._statement)
        self._jump(end, then=next_clause, depth=depth)

    def _try_star(self, node: ast.TryStar) -> None:
        """Lowers `except*` as one plain clause, in which `_rt_.Star` distributes the exception."""
        group = self._temporary()
        clauses = statements("GROUP = _rt_.Star()", node, GROUP=group)
        for clause in node.handlers:
            template = _STAR_CLAUSE.format(naming=f" as {clause.name}" if clause.name else "")
            clauses += statements(template, clause, GROUP=group, C=clause.type, BODY=clause.body)
        plain = statement("try: pass\nexcept _rt_.BaseException: BODY; GROUP.finish()", node, BODY=clauses, GROUP=group)
        assert isinstance(plain, ast.Try)
        plain.body = node.body
        plain.orelse = node.orelse
        plain.finalbody = node.finalbody
        self._try(plain)


def _iterator(source: ast.expr) -> ast.expr:
    """Returns the expression for the iterator of a `for` statement."""
    function = static_callee(source)
    if isinstance(source, ast.Call) and (function is enumerate or function is zip):
        source.func = expression("_rt_.Enumerated" if function is enumerate else "_rt_.Zipped", source)
        return source
    return expression("_rt_.iterate(I)", source, I=source)
