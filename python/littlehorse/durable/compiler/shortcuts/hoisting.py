"""Moves the parts of expressions that need statements before their statement: comprehensions and calls of helpers.

    total = 1 + await fee(order)            _order_0_ = order
                                            while True:
    async def fee(order):                       _result_1_ = await quote(_order_0_.weight)
        return await quote(order.weight)        break
                                            total = 1 + _result_1_

A *helper* is a coroutine function that the workflow calls. Its body stands in a loop, so that its `return` statements
can leave it as `break`.

`_hoisted` takes out one part per call. It first tries to replace the whole expression, and then its operands from left
to right. Between these methods, Unsupported means only that there is nothing to hoist in a node, so the search goes on
with the next operand. It stops at an await, and at an operand that Python may skip, as after `and`.
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
import inspect
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse.durable import primitives
from littlehorse.durable.analysis.names import (
    Comprehension,
    Definition,
    NamedFunction,
    local_names,
    loop_variables,
    names_in,
    own_nodes,
    suspends,
)
from littlehorse.durable.analysis.trees import (
    NodeT,
    Replacement,
    Transformer,
    copied,
    operands,
    replace_children,
    walk,
)
from littlehorse.durable.compiler.freezing.freezer import Freezer
from littlehorse.durable.compiler.lowering.comprehensions import inside_loops, loops_of
from littlehorse.durable.compiler.shortcuts.expressions import bound_arguments
from littlehorse.durable.compiler.shortcuts.terms import SCALARS, Unsupported
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import static_callee
from littlehorse.durable.compiler.syntax.templates import expression, statement, statements

_HELPERS_MAX = 200
"""Limit on the number of inlined calls, which multiply when helpers call each other several times."""

_EAGER = (
    ast.Await, ast.Call, ast.keyword, ast.BinOp, ast.UnaryOp, ast.Attribute, ast.Subscript, ast.List, ast.Tuple,
    ast.JoinedStr, ast.FormattedValue,
)  # fmt: skip
"""The nodes that evaluate all their operands, from left to right."""
_PARTLY_EAGER: dict[type, int] = {ast.BoolOp: 1, ast.IfExp: 1, ast.Compare: 2}
"""The nodes that may skip operands, with the number of leading operands that they always evaluate."""

_REDUCTIONS = {
    id(sum): ("R = 0", "R += V"),
    id(any): ("R = False", "if V: R = True; break"),
    id(all): ("R = True", "if not V: R = False; break"),
}
"""For `sum`, `any` and `all`: the statement before the loop, and the statement for each value `V`."""


@dataclass
class Expansion:
    """What later passes must know of the rewritten function."""

    variables: list[str] = field(default_factory=list)
    """The variables that the expansion has added."""
    moved: set[str] = field(default_factory=set)
    """The added variables that pass an object on, after which only the receiving variable is used.

    Assigning to or from such a variable does not count as giving the object a second name.
    """
    outer_breaks: dict[ast.AST, int] = field(default_factory=dict)
    """The `break` statements that stand for a `return`, with the number of the helper's own loops around them."""
    inlined_calls: dict[ast.AST, tuple[int, ...]] = field(default_factory=dict)
    """The calls inside inlined helpers, each with the lines at which the helpers were called, outermost first."""
    sums: set[ast.AST] = field(default_factory=set)
    """The statements `result += value` that stand for `sum`."""
    iterations: dict[ast.AST, tuple[Annotation, ...]] = field(default_factory=dict)
    """The expressions `items[index]` that stand for an iteration, with the kinds of values that iterate like that."""


class Hoisted(NamedTuple):
    """The statements that were taken out of an expression, and the expression that remains after them."""

    statements: list[ast.stmt]
    rest: ast.expr


def _renamed(tree: NodeT, names: Mapping[str, str]) -> NodeT:
    """Returns a copy of a tree in which some variables have other names."""
    tree = copied(tree)
    for node in walk(tree):
        if isinstance(node, ast.Name):
            node.id = names.get(node.id, node.id)
        elif isinstance(node, (ast.ExceptHandler, ast.MatchAs)) and node.name:
            node.name = names.get(node.name, node.name)
    return tree


class Hoisting(Transformer):
    """The part of the expansion that handles expressions. Its subclass visits the statements."""

    def __init__(self, freezer: Freezer, function: NamedFunction) -> None:
        self.expansion = Expansion()
        self.inlined: list[NamedFunction] = []
        """The helper of each call that was replaced."""
        self._freezer = freezer
        self._callers = [function]
        self._line = 0
        """The line of the current statement."""
        self._helper_loops: set[ast.AST] = set()

    def _variable(self, name: str) -> str:
        """Adds a variable to the function, and returns its name."""
        variables = self.expansion.variables
        variables.append(f"_{name.strip('_')}_{len(variables)}_")
        return variables[-1]

    def _result_variable(self, *body: ast.stmt) -> str:
        """Adds the variable for the result of some statements."""
        name = self._variable("result")
        tries = [node for node in own_nodes(*body) if isinstance(node, (ast.Try, ast.TryStar))]
        if not any(node.finalbody for node in tries):  # a `finally` block may still change a returned object
            self.expansion.moved.add(name)
        return name

    def _hoisted(self, node: ast.expr, is_first: bool = True) -> Hoisted:
        """Takes the first part that needs statements out of an expression.

        Raises Unsupported if there is no such part, or if an await precedes it. `is_first` says that the statement
        evaluates nothing before `node`.
        """
        with contextlib.suppress(Unsupported):
            return self._whole(node, is_first)
        return Hoisted(self._hoist_operand(node, is_first), node)

    def _hoist_operand(self, node: ast.expr | ast.keyword, is_first: bool) -> list[ast.stmt]:
        """Hoists from the first operand of a node that needs it, changes the node, and returns the statements."""
        eager = operands(node) if isinstance(node, _EAGER) else operands(node)[: _PARTLY_EAGER.get(type(node), 0)]
        if static_callee(node) is primitives.each:
            raise Unsupported
        for index, operand in enumerate(eager):
            with contextlib.suppress(Unsupported):
                if isinstance(operand, ast.keyword):
                    return self._hoist_operand(operand, is_first and not index)
                hoisted = self._hoisted(operand, is_first and not index)
                replace_children(node, {operand: hoisted.rest})
                return hoisted.statements
            if suspends(operand):
                break
        raise Unsupported

    def _whole(self, node: ast.expr, is_first: bool) -> Hoisted:
        """Replaces `node` itself, instead of an operand, by statements. Raises Unsupported if no rule applies."""
        callee = static_callee(node)
        match node:
            case ast.NamedExpr(ast.Name(name), value) if is_first:
                return Hoisted(statements("N = V", node, N=name, V=value), expression(name, node))
            case ast.ListComp() | ast.DictComp():
                return self._comprehension(node)
            case ast.Call(_, [items], []) if id(callee) in _REDUCTIONS:
                return self._reduction(node, items)
            case ast.Call(_, [ast.Starred(calls)], []) | ast.Call(_, [calls], [_]) if (
                callee is asyncio.gather or callee is primitives.each
            ):
                return Hoisted(self._fan_out_arguments(calls), node)
            case ast.Await(ast.Call() as call) if inspect.iscoroutinefunction(static_callee(call)):
                return self._inline(call)
        raise Unsupported

    def _with_own_variables(self, node: Comprehension) -> Comprehension:
        """Returns a copy of a comprehension whose loop variables are renamed to new variables of the function."""
        if any(loop.is_async for loop in node.generators):
            raise Unsupported
        renamed = _renamed(node, {name: self._variable(name) for name in loop_variables(node)})
        # Python evaluates the first iterable outside the comprehension, so its names must not be renamed.
        renamed.generators[0].iter = node.generators[0].iter
        return renamed

    def _comprehension(self, node: ast.ListComp | ast.DictComp) -> Hoisted:
        renamed = self._with_own_variables(node)
        result = self._result_variable()
        if isinstance(node, ast.ListComp):
            body = statements("R = []", node, R=result) + loops_of(renamed, result)
        else:
            body = statements("R = {}", node, R=result) + loops_of(renamed, result, self._variable("key"))
        return Hoisted(body, expression(result, node))

    def _reduction(self, call: ast.Call, items: ast.expr) -> Hoisted:
        """Replaces `sum`, `any` or `all` by a loop."""
        if not isinstance(items, ast.GeneratorExp):
            items = expression("(x for x in I)", call, I=items)
        assert isinstance(items, ast.GeneratorExp)
        if len(items.generators) > 1 or suspends(items.elt, *items.generators[0].ifs):
            raise Unsupported
        renamed = self._with_own_variables(items)
        assert isinstance(renamed, ast.GeneratorExp)
        result = self._variable("result")
        start, step = (statement(text, call, R=result, V=renamed.elt) for text in _REDUCTIONS[id(static_callee(call))])
        if static_callee(call) is sum:
            self.expansion.sums.add(step)
        return Hoisted([start, *inside_loops(renamed, [step])], expression(result, call))

    def _fan_out_arguments(self, calls: ast.expr) -> list[ast.stmt]:
        """Simplifies the comprehension of a fan-out, and returns the statement that must precede it.

            gather(*(quote(x + 1) for x in xs))     _arguments_0_ = [x + 1 for x in xs]
                                                    gather(*(quote(_item_) for _item_ in _arguments_0_))

        Raises Unsupported if the threads can compute the argument themselves, or unless exactly one argument varies.
        """
        if not isinstance(calls, (ast.ListComp, ast.GeneratorExp)) or not isinstance(calls.elt, ast.Call):
            raise Unsupported
        loops = calls.generators
        arguments = calls.elt.args
        variables = set(loop_variables(calls))
        varying = [part for part in (*arguments, *calls.elt.keywords) if variables.intersection(names_in([part]))]
        if len(varying) != 1 or not isinstance(varying[0], ast.expr):
            raise Unsupported
        are_paths = all(isinstance(part, (ast.Name, ast.Attribute)) for part in (loops[0].iter, varying[0]))
        if are_paths and len(loops) == 1 and not loops[0].ifs:
            raise Unsupported
        name = self._variable("arguments")
        listing = statements("N = V", calls, N=name, V=ast.copy_location(ast.ListComp(varying[0], loops), calls))
        over_list = expression("[_item_ for _item_ in N]", calls, N=name)
        assert isinstance(over_list, ast.ListComp)
        arguments[arguments.index(varying[0])] = over_list.elt
        calls.generators = over_list.generators
        return listing

    def _helper(self, function: object) -> NamedFunction:
        """Returns the definition of a helper that can be inlined. Raises Unsupported."""
        unit = next((unit for unit in self._freezer.units if unit.value is function and unit.tree), None)
        if unit is None or unit.namespace != self._freezer.main.namespace or not isinstance(unit.tree, NamedFunction):
            raise Unsupported
        helper = unit.tree
        if helper in self._callers or len(self.inlined) > _HELPERS_MAX or helper.args.vararg or helper.args.kwarg:
            raise Unsupported
        if any(isinstance(node, Definition) for node in own_nodes(*helper.body)):
            raise Unsupported
        return helper

    def _inline(self, call: ast.Call) -> Hoisted:
        """Returns the body of an awaited helper with renamed variables, after the assignments of its parameters."""
        function = static_callee(call)
        helper = self._helper(function)
        assert callable(function)
        signature = inspect.signature(function)
        given = bound_arguments(signature, call)
        defaults = {name: parameter.default for name, parameter in signature.parameters.items() if name not in given}
        if not all(type(default) in SCALARS for default in defaults.values()):
            raise Unsupported
        names = {name: self._variable(name) for name in local_names(helper)}
        result = self._result_variable(*helper.body)
        arguments = sorted(given.items(), key=lambda item: (item[1].lineno, item[1].col_offset))
        arguments += [(name, expression(repr(default), call)) for name, default in defaults.items()]
        assignments = [statement("P = V", call, P=names[name], V=value) for name, value in arguments]
        loop = statement("while True:\n BODY\n return", call, BODY=self._expanded_body(helper, names))
        _Returns(result, self.expansion.outer_breaks).generic_visit(loop)
        self._helper_loops.add(loop)
        return Hoisted([*assignments, loop], expression(result, call))

    def _expanded_body(self, helper: NamedFunction, names: Mapping[str, str]) -> list[ast.stmt]:
        line = self._line
        self._callers.append(helper)
        body = self.visit_all([_renamed(node, names) for node in helper.body])
        self.inlined.append(self._callers.pop())
        lines_of_calls = self.expansion.inlined_calls
        for node in own_nodes(*body):
            if isinstance(node, ast.Call):
                lines_of_calls[node] = (line, *lines_of_calls.get(node, ()))
        return body


class _Returns(Transformer):
    """Turns the `return` statements of a helper into jumps out of the loop that was put around its body."""

    def __init__(self, result: str, outer_breaks: dict[ast.AST, int]) -> None:
        self._result = result
        self._outer_breaks = outer_breaks
        self._loops = 0

    def visit(self, node: ast.AST) -> Replacement:
        if isinstance(node, ast.Return):
            assignment, jump = statements(
                "R = V; break", node, R=self._result, V=node.value or expression("None", node)
            )
            self._outer_breaks[jump] = self._loops
            return [assignment, jump]
        if not isinstance(node, (ast.For, ast.While)):
            return self.generic_visit(node)
        self._loops += 1
        node.body = self.visit_all(node.body)
        self._loops -= 1
        node.orelse = self.visit_all(node.orelse)
        return node
