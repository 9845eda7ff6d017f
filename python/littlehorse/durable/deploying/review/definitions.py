"""Turns the stored tree of a function or a class back into the Python from which it was compiled."""

from __future__ import annotations

import ast
import copy
from collections.abc import Mapping

from littlehorse.durable.analysis.names import NamedFunction, parameter_names
from littlehorse.durable.analysis.trees import Replacement, Transformer, replace_children
from littlehorse.durable.compiler.lowering.comprehensions import FUNCTION_PREFIX
from littlehorse.durable.deploying.review.control_flow import UnknownShape, nested_statements
from littlehorse.durable.deploying.review.temporaries import Body
from littlehorse.durable.format.functions import STEP_NAME

_TRANSPARENT = ("touch", "view", "holder", "receiver", "inspected", "placed", "iterate", "aiter")
"""The functions of the machine whose result stands for their first argument."""
_BUILT_IN = {"Enumerated": "enumerate", "Zipped": "zip"}


def source_of(tree: ast.AST, names: Mapping[str, str]) -> str:
    """Returns the source of a definition. `names` maps its globals and worker-supplied objects to the names to show.

    A function whose blocks cannot be nested again is shown with its blocks. Raises ValueError for a name that is no
    identifier.
    """
    _require_identifiers(tree)
    tree = _Functions().rewrite(_WithoutBookkeeping(names).rewrite(tree))
    for node in ast.walk(tree):
        if getattr(node, "body", None) == []:
            vars(node)["body"] = [ast.Pass()]
        while (
            isinstance(node, ast.BoolOp)
            and isinstance(last := node.values[-1], ast.BoolOp)
            and type(last.op) is type(node.op)
        ):
            node.values[-1:] = last.values  # lowering nests `a and b and c`
    return ast.unparse(ast.fix_missing_locations(tree))


def _require_identifiers(tree: ast.AST) -> None:
    """Refuses a name with a quote or a `#`, which could make the code after it look like a text or a comment."""
    for node in ast.walk(tree):
        for field, value in ast.iter_fields(node):
            for name in value if isinstance(value, list) else [value]:
                if (
                    isinstance(name, str)
                    and field not in ("value", "str")
                    and not name.replace(".", "_").isidentifier()
                ):
                    raise ValueError(f"{name!r} is no name")


class _WithoutBookkeeping(Transformer):
    """Removes the calls that the compiler has added to track call sites and changed objects."""

    def __init__(self, names: Mapping[str, str]) -> None:
        self._names = names

    def visit(self, node: ast.AST) -> Replacement:
        match node:
            case ast.Expr(ast.Call(ast.Attribute(ast.Name("_f_"), "pin"), [ast.Constant()], [])):
                return []
            case ast.Expr(ast.Call(ast.Attribute(ast.Name("_rt_"), "touch"), [ast.Name()], [])):
                return []
            case ast.keyword("_place_", ast.Constant()):
                return []
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "returning"), [], []):
                return ast.Constant("return")
            case ast.Call(ast.Attribute(ast.Name("_rt_"), function), [value, *others], []) if function in _TRANSPARENT:
                if all(isinstance(other, ast.Constant) for other in others):
                    return self.visit(value)
            case ast.Attribute(ast.Name("_rt_"), name) if name in _BUILT_IN:
                return ast.Name(_BUILT_IN[name], node.ctx)
            case ast.Name(name) | ast.Subscript(ast.Name("_live_"), ast.Constant(str(name))) if name in self._names:
                return ast.Name(self._names[name], node.ctx)
        return self.generic_visit(node)


class _Functions(Transformer):
    """Restores the coroutine functions and the generator functions, inner ones first."""

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.stmt:
        self.generic_visit(node)
        try:
            return _restored(node)
        except UnknownShape:
            return node


def _restored(function: ast.FunctionDef) -> NamedFunction:
    """Reverses `compiler/lowering/assembly.py`. Raises UnknownShape."""
    match function.body:
        case [*declarations, ast.FunctionDef() as step, ast.Return(ast.Call(ast.Attribute(_, kind)) as frame)]:
            head = copy.copy(step)
            head.body = []
        case _:
            raise UnknownShape
    is_step = ast.unparse(head) == f"def {STEP_NAME}(_f_, _v_):" and ast.unparse(frame) == f"_rt_.{kind}({STEP_NAME})"
    if not is_step or kind not in ("Coroutine", "Generator", "AsyncGenerator"):
        raise UnknownShape
    variables = {*parameter_names(function.args), *map(_declared_name, declarations)}
    cells = [name for node in step.body if isinstance(node, ast.Nonlocal) for name in node.names]
    body = nested_statements([copy.deepcopy(node) for node in step.body if not isinstance(node, ast.Nonlocal)])
    match body:
        case [*_, ast.Return(ast.Constant(None))]:
            body.pop()
    body = [node for node in body if not _move_comprehension(node, body)]
    if outer := [name for name in cells if name not in variables]:
        body.insert(0, ast.Nonlocal(outer))
    restored = (ast.FunctionDef if kind == "Generator" else ast.AsyncFunctionDef)(**vars(function))
    restored.body = body
    return restored


def _declared_name(node: ast.stmt) -> str:
    match node:
        case ast.AnnAssign(ast.Name(name), ast.Constant(), None):
            return name
    raise UnknownShape


def _move_comprehension(function: ast.stmt, body: Body) -> bool:
    """Turns a function that lowering has made from a comprehension back into that comprehension.

    The comprehension replaces the function's only call in `body`. Returns whether that has happened, in which case the
    caller drops the function.
    """
    if not (isinstance(function, NamedFunction) and function.name.startswith(FUNCTION_PREFIX)):
        return False
    comprehension = _comprehension_in(function)
    later = [node for statement in body[body.index(function) + 1 :] for node in ast.walk(statement)]
    parents = {child: node for node in later for child in ast.iter_child_nodes(node)}
    match [parents[node] for node in later if isinstance(node, ast.Name) and node.id == function.name]:
        case [ast.Call(ast.Name(function.name), [items], []) as call] if comprehension is not None:
            replaced = call if isinstance(comprehension, ast.GeneratorExp) else parents[call]
            if replaced is call or isinstance(replaced, ast.Await):
                comprehension.generators[0].iter = items
                replace_children(parents[replaced], {replaced: comprehension})
                return True
    return False


def _comprehension_in(function: NamedFunction) -> ast.GeneratorExp | ast.ListComp | None:
    """Reverses `compiler/lowering/comprehensions.py` for the two usual kinds."""
    extras = function.decorator_list or function.returns or getattr(function, "type_params", None)
    if extras or ast.unparse(function.args) != "_items_":
        return None
    match function.body:
        case [ast.Assign([ast.Name("_out_")], ast.List([])), *body, ast.Return(ast.Name("_out_"))]:
            is_list = True
        case body:
            is_list = False
    loops: list[ast.comprehension] = []
    while True:
        match body:
            case [ast.For(orelse=[]) | ast.AsyncFor(orelse=[]) as loop] if loops or ast.unparse(loop.iter) == "_items_":
                loops.append(ast.comprehension(loop.target, loop.iter, [], isinstance(loop, ast.AsyncFor)))
                body = loop.body
            case [ast.If(test, inner, [])] if loops:
                loops[-1].ifs.append(test)
                body = inner
            case [ast.Expr(ast.Yield(ast.expr() as item))] if loops and not is_list:
                return ast.GeneratorExp(item, loops)
            case [ast.Expr(ast.Call(ast.Attribute(ast.Name("_out_"), "append"), [item], []))] if loops and is_list:
                return ast.ListComp(item, loops)
            case _:
                return None
