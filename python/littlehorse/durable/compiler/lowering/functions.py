"""Gives each coroutine function and generator function in a definition its blocks, inner functions first."""

from __future__ import annotations

import ast
import inspect

from littlehorse.durable.analysis.names import NamedFunction, is_lowered, own_nodes, parameter_names, yields
from littlehorse.durable.analysis.trees import Transformer
from littlehorse.durable.compiler.lowering.blocks import Blocks, LoweringOptions
from littlehorse.durable.compiler.lowering.comprehensions import Comprehensions
from littlehorse.durable.compiler.lowering.liveness import find_live_variables
from littlehorse.durable.compiler.lowering.statements import Statements
from littlehorse.durable.compiler.syntax.resolution import static_callee
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.durable.format.functions import FrameKind

LoweredFunctions = dict[ast.AST, Blocks]
"""The blocks of functions, by their definitions."""


def lower_functions(tree: ast.AST, options: LoweringOptions) -> LoweredFunctions:
    """Lowers the functions in a tree, and returns their blocks. The tree is invalid until it is assembled."""
    lowering = _Lowering(options)
    lowering.visit(tree)
    return lowering.functions


class _Lowering(Transformer):
    def __init__(self, options: LoweringOptions) -> None:
        self.functions: LoweredFunctions = {}
        self._options = options

    def visit_FunctionDef(self, node: NamedFunction) -> ast.stmt:
        kind = _frame_kind(node) if is_lowered(node) else None
        if kind is not None:
            _name_arguments_of_super(node)
        if isinstance(node, ast.AsyncFunctionDef):
            self._refuse_forgotten_awaits(node)
        comprehensions = Comprehensions()
        body = comprehensions.visit_all(node.body)
        node.body = comprehensions.functions + body
        self.generic_visit(node)
        if kind is not None:
            self._lower(node, kind)
        return node

    visit_AsyncFunctionDef = visit_FunctionDef

    def _refuse_forgotten_awaits(self, function: ast.AsyncFunctionDef) -> None:
        for node in own_nodes(*function.body):
            if isinstance(node, ast.Expr) and _returns_coroutine(node.value):
                self._options.refuse("this call does nothing unless it is awaited: put `await` before it", node.lineno)

    def _lower(self, node: NamedFunction, kind: FrameKind) -> None:
        inner = [self.functions[child] for child in own_nodes(*node.body) if child in self.functions]
        generators = {function.node.name for function in inner if function.kind == "Generator"}
        function = Statements(node, kind, self._options, generators)
        find_live_variables(function)
        # The analysis of the enclosing function must still see the names that this function reads.
        node.body = [statement for block in function.blocks for statement in block]
        self.functions[node] = function


def _frame_kind(function: NamedFunction) -> FrameKind:
    if isinstance(function, ast.FunctionDef):
        return "Generator"
    return "AsyncGenerator" if yields(*function.body) else "Coroutine"


def _name_arguments_of_super(method: NamedFunction) -> None:
    """Writes `super()` as `super(__class__, self)`, because the first parameter of a step is its frame."""
    for node in list(own_nodes(*method.body)):
        match node:
            case ast.Call(ast.Name("super"), []):
                node.args = [expression(name, node) for name in ("__class__", *parameter_names(method.args)[:1])]


def _returns_coroutine(call: ast.expr) -> bool:
    callee = static_callee(call)
    return isinstance(callee, DEFINITION_CLASSES) or inspect.iscoroutinefunction(callee)
