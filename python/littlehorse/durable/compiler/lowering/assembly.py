"""Turns the blocks of each lowered function back into valid Python.

The result keeps the name and the parameters of the function, and returns a frame. Its inner function, the *step*,
executes the block whose number is in `_f_.pc`. `lowering/__init__.py` shows an example.
"""

from __future__ import annotations

import ast
from dataclasses import dataclass, field

from littlehorse.durable.analysis.names import NamedFunction, own_nodes, parameter_names, type_parameter_names
from littlehorse.durable.analysis.trees import Transformer
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.lowering.functions import LoweredFunctions
from littlehorse.durable.compiler.lowering.tracked import Tracking
from littlehorse.durable.compiler.syntax.templates import statement, statements
from littlehorse.durable.format.functions import STEP_NAME, FrameKind

_LINEAR_BLOCKS_MAX = 4
"""Maximum number of blocks that a step tests one after the other. Among more blocks, it searches by bisection."""


@dataclass
class AssembledTree:
    """A definition that is valid Python again, and what its functions are."""

    tree: ast.AST
    frame_kinds: dict[ast.AST, FrameKind] = field(default_factory=dict)
    """The functions that return frames."""
    steps: dict[ast.AST, Blocks] = field(default_factory=dict)
    tracked: set[ast.AST] = field(default_factory=set)
    """The functions that report which objects they use, as do all functions inside them."""


def assemble(tree: ast.AST, functions: LoweredFunctions, tracks_all: bool = False) -> AssembledTree:
    """Assembles the lowered functions in a tree. With `tracks_all`, the other functions report what they use too."""
    result = AssembledTree(tree)
    result.tree = _Assembly(functions, result, tracks_all).rewrite(tree)
    return result


class _Assembly(Transformer):
    def __init__(self, functions: LoweredFunctions, result: AssembledTree, tracks_all: bool) -> None:
        self._functions = functions
        self._result = result
        self._tracks_all = tracks_all
        self._tracking = Tracking(functions.keys())
        self._depth = 0

    def visit_FunctionDef(self, node: NamedFunction) -> ast.stmt:
        is_outermost = not self._depth
        self._depth += 1
        if node in self._functions:
            node = self._assembled(self._functions[node])
        else:
            if self._tracks_all and is_outermost:
                self._tracking.visit(node)
                self._result.tracked.add(node)
            self.generic_visit(node)
        self._depth -= 1
        return node

    visit_AsyncFunctionDef = visit_FunctionDef

    def _assembled(self, function: Blocks) -> ast.FunctionDef:
        node = function.node
        blocks = [self.visit_all(self._reporting(block, function)) for block in function.blocks]
        variables = sorted({*function.locals, *function.temporaries} - {*type_parameter_names(node)})
        cells = [*variables, *function.nonlocals]
        step_body = [statement(f"nonlocal {', '.join(cells)}", node)] if cells else []
        step_body += _dispatch(blocks, 0, node)
        step = statement(f"def {STEP_NAME}(_f_, _v_): BODY", node, BODY=step_body)
        parameters = parameter_names(node.args)
        assembled = ast.AST.__new__(ast.FunctionDef)
        vars(assembled).update(vars(node))
        assembled.body = [
            # An annotation makes a variable local without giving it a value.
            *(statement(f"{name}: ...", node) for name in variables if name not in parameters),
            step,
            statement(f"return _rt_.{function.kind}({STEP_NAME})", node),
        ]
        self._result.steps[step] = function
        self._result.frame_kinds[assembled] = function.kind
        self._result.tracked.add(assembled)
        return assembled

    def _reporting(self, block: list[ast.stmt], function: Blocks) -> list[ast.stmt]:
        """Returns the statements of a block with tracking.

        In the workflow function, `_f_.pin` follows each assignment, so that a corrected variable can keep its new
        value.
        """
        reporting: list[ast.stmt] = []
        for node in block:
            assigned = _assigned_names(node).intersection(function.locals) if function.is_main else set()
            reporting += self._tracking.visit_all([node])
            reporting += (statement(f"_f_.pin({name!r})", node) for name in sorted(assigned))
        return reporting


def _assigned_names(node: ast.stmt) -> set[str]:
    return {inner.id for inner in own_nodes(node) if isinstance(inner, ast.Name) and isinstance(inner.ctx, ast.Store)}


def _dispatch(blocks: list[list[ast.stmt]], first: int, at: ast.AST) -> list[ast.stmt]:
    """Returns the statements that select and execute the block `_f_.pc`. The `blocks` are numbered from `first`."""
    if len(blocks) <= _LINEAR_BLOCKS_MAX:
        numbered = enumerate(blocks, first)
        tests = [statement(f"if _f_.pc == {number}: BODY", at, BODY=block) for number, block in numbered if block]
        return tests or statements("pass", at)
    half = len(blocks) // 2
    lower = _dispatch(blocks[:half], first, at)
    upper = _dispatch(blocks[half:], first + half, at)
    return statements(f"if _f_.pc < {first + half}: A\nelse: B", at, A=lower, B=upper)
