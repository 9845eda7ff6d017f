"""Lowers `except*`. The failure of a group has its `message` and the failures of its `exceptions` as fields."""

from __future__ import annotations

import ast
from collections.abc import Callable

from littlehorse.definitions.spec_extensions import class_name
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal, variable
from littlehorse.durable.compiler.graph import Line
from littlehorse.durable.compiler.lower import hooks, loops, variables
from littlehorse.durable.compiler.lower.exceptions import catching, classes_of, error_type, field, is_instance, protect
from littlehorse.durable.compiler.lower.flow import Handling
from littlehorse.durable.compiler.lower.jumps import throw, unbind
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import builtin, compute
from littlehorse.durable.compiler.lower.value import Value, known
from littlehorse.durable.compiler.waits.branches import new_variable, when
from littlehorse.durable.values.failures import failure_of_class
from littlehorse.durable.values.types import JSON, list_of


def group_of(message: Expr, errors: Expr) -> Expr:
    """Returns the failure of an ExceptionGroup. For people, its message names the first exception."""
    size, first = call("len", errors), call("getitem", errors, literal(0))
    plural = call("if", call("eq", size, literal(1)), literal(")"), literal("s)"))
    text = call("str", message, literal(" ("), size, literal(" sub-exception"), plural)
    parts = {
        **{key: literal(value) for key, value in failure_of_class(ExceptionGroup).items()},
        "text": text,
        "message": call(
            "str",
            text,
            literal(": "),
            call("getitem", field(first, "classes"), literal(0)),
            literal(": "),
            field(first, "text"),
        ),
        "fields": call("dict", literal("message"), message, literal("exceptions"), errors),
    }
    return call("dict", *(part for key, value in parts.items() for part in (literal(key), value)))


def _select(code: Lowering, errors: Expr, at: ast.AST, test: Callable[[Expr], Expr]) -> Expr:
    """Returns the failures of a list for which a BOOL is true."""
    selected = new_variable(code, "exceptions", [])

    def consume(item: Value) -> None:
        when(code, test(item.expr), lambda: code.assign(selected, call("append", variable(selected), item.expr)))

    loops.iterate(code, known(Value(errors, list_of(error_type())), at), consume)
    return variable(selected)


@hooks.statement(ast.TryStar)
def _try_star(code: Lowering, node: ast.TryStar) -> None:
    def without_finally() -> None:
        failed, error = catching(code, lambda: code.block(node.body))
        code.block(node.orelse)
        ended = code.switch(failed)
        if code.path.edges:
            _handle(code, node, error.expr)
        code.join(ended)

    if node.finalbody:
        protect(code, without_finally, lambda: code.block(node.finalbody))
    else:
        without_finally()


def _handle(code: Lowering, node: ast.TryStar, error: Expr) -> None:
    """Gives each clause its part of an exception, and raises what is left together with what the clauses raise."""
    clauses = [classes_of(code, handler.type) if handler.type else [] for handler in node.handlers]
    if not all(issubclass(cls, Exception) and not issubclass(cls, BaseExceptionGroup) for it in clauses for cls in it):
        raise code.refusal("`except*` needs subclasses of Exception that are not groups: use `except` for others")
    is_group, fields = is_instance(error, [BaseExceptionGroup]), field(error, "fields")
    stored = call("if", is_group, call("get", fields, literal("exceptions"), call("list", error)), call("list", error))
    members = code.copy(Value(stored, list_of(error_type())), "exceptions").expr
    title = call("if", is_group, call("get", fields, literal("message"), NULL), literal(""))
    nested = _select(code, members, node, lambda each: is_instance(each, [BaseExceptionGroup]))
    names = literal([list(map(class_name, classes)) for classes in clauses])

    def split(at: ast.AST, answers: list[Expr], otherwise: Expr) -> Expr:
        """Returns the members whose first matching clause has a true answer. Only a step can split nested groups."""
        is_flat = code.branch(call("bool", nested))
        operands = [Value(it, JSON) for it in (members, names, call("list", *answers, otherwise))]
        by_step = compute(code, builtin("operator.split"), operands, list_of(JSON))
        is_nested = code.switch(is_flat)
        selected = _select(code, members, at, _first_match(clauses, answers, otherwise))
        ended = code.switch(is_nested)
        code.assign(selected.data, by_step.expr)
        code.join(ended)
        return selected

    caught = split(node, [literal(True)] * len(clauses), literal(False))
    when(code, call("not", caught), lambda: throw(code, error))
    raised, repeats = new_variable(code, "raised", []), list[str]()
    for at, handler in enumerate(node.handlers):
        part = split(handler, [literal(other == at) for other in range(len(clauses))], literal(False))
        repeats.append(new_variable(code, "is-raised-again", False))
        is_empty = code.branch(call("bool", part))
        _clause(code, handler, group_of(title, part), raised, repeats[-1])
        code.join(is_empty)
    kept = split(node, list(map(variable, repeats)), literal(True))
    when(code, call("bool", kept), lambda: code.assign(raised, call("append", variable(raised), group_of(title, kept))))
    is_single = call("eq", call("len", variable(raised)), literal(1))
    when(code, is_single, lambda: throw(code, call("getitem", variable(raised), literal(0))))
    when(code, call("bool", variable(raised)), lambda: throw(code, group_of(literal(""), variable(raised))))


def _first_match(clauses: list[list[type]], answers: list[Expr], otherwise: Expr) -> Callable[[Expr], Expr]:
    """Returns a test that gives the answer for the first clause that matches a failure."""

    def test(error: Expr) -> Expr:
        result = otherwise
        for classes, answer in reversed(list(zip(clauses, answers, strict=True))):
            result = call("if", is_instance(error, classes), answer, result)
        return result

    return test


def _clause(code: Lowering, handler: ast.ExceptHandler, part: Expr, raised: str, is_raised_again: str) -> None:
    outer, code.lines[-1] = code.lines[-1], Line(code.lines[-1].source, handler.lineno, handler.lineno)
    group = code.copy(Value(part, error_type(ExceptionGroup)), "group")
    name = variables.local(code, handler.name, handler) if handler.name else None
    if name is not None:
        variables.write(code, name, group, handler)

    def body() -> None:
        with code.within(Handling(group, name)):
            code.block(handler.body)

    failed, error = catching(code, body)
    ended = code.switch(failed)
    code.assign(is_raised_again, call("eq", error.expr, group.expr))
    is_new = call("not", variable(is_raised_again))
    when(code, is_new, lambda: code.assign(raised, call("append", variable(raised), error.expr)))
    code.join(ended)
    if name is not None:
        unbind(code, name)
    code.lines[-1] = outer
