"""Lowers values that are a result or an exception, as `gather(return_exceptions=True)` returns them.

A result is stored as it is, and an exception under the key `EXCEPTION_TAG`. `isinstance` tells them apart:
behind the test, the variable holds the one or the other.
"""

from __future__ import annotations

import ast
from collections.abc import Callable

from littlehorse.definitions.spec_extensions import EXCEPTION_TAG
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal
from littlehorse.durable.compiler.lower import exceptions, hooks, patterns, variables
from littlehorse.durable.compiler.lower.conversion import storable
from littlehorse.durable.compiler.lower.flow import Path
from littlehorse.durable.compiler.lower.jumps import throw
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.scopes import Variable
from littlehorse.durable.compiler.lower.value import Value
from littlehorse.durable.compiler.waits.branches import when
from littlehorse.durable.values.types import Kind, Type


def is_fatal(error: Expr) -> Expr:
    """Returns whether a failure is no exception of Python."""
    return call("not", exceptions.field(error, "classes"))


def capture(code: Lowering, run: Callable[[], Value], on_failure: Callable[[Expr], object] | None = None) -> Value:
    """Lowers code, and returns its outcome. By default, a failure that is no exception of Python is raised again."""
    results: list[Value] = []
    failed, error = exceptions.catching(code, lambda: results.append(storable(code, run())))
    result = results[0]
    type = Type(Kind.OUTCOME, (result.type, exceptions.error_type()), is_optional=result.type.may_be_none)
    outcome = code.copy(Value(result.expr, type, result.shares), "outcome")
    ended = code.switch(failed)
    if on_failure is None:
        when(code, is_fatal(error.expr), lambda: throw(code, error.expr))
    else:
        on_failure(error.expr)
    code.assign(outcome.expr.data, call("dict", literal(EXCEPTION_TAG), error.expr))
    code.join(ended)
    return outcome


def exception_of(outcome: Expr) -> Expr:
    """Returns the failure in an outcome; NULL for a result."""
    found = call("getitem", outcome, literal(EXCEPTION_TAG))
    return call("if", call("ok", found), found, NULL)._replace(may_fail=False)


@hooks.tested
def _narrow(code: Lowering, node: ast.expr) -> Path | None:
    """Lowers `isinstance(name, classes)` for a variable that holds an outcome."""
    match node:
        case ast.Call(func=function, args=[ast.Name(id=name) as subject, kinds]) if code.static(function) is isinstance:
            found = code.frame.find(name)
        case _:
            return None
    if not isinstance(found, Variable) or not any(each.kind is Kind.OUTCOME for each in found.types.values()):
        return None
    value = variables.read(code, found, subject)
    if value.type.kind is not Kind.OUTCOME:
        return None
    classes = exceptions.classes_of(code, kinds)
    errors = [cls for cls in classes if issubclass(cls, BaseException)]
    if errors and len(errors) < len(classes):
        raise code.refusal("a workflow cannot test for exceptions and results at once: write two tests", node)
    error = code.hold(Value(exception_of(value.expr), exceptions.error_type()), "exception")
    result = value._replace(type=value.type.args[0])
    if not errors:
        others = code.branch(call("is_none", error.expr))
        mismatched = code.branch(patterns.is_instance(code, result, classes))
        variables.write(code, found, result, function)
        matched = code.switch(others)
        if not mismatched.edges:
            variables.write(code, found, error, kinds)
        code.join(mismatched)
        return code.switch(matched)
    covers_all = any(issubclass(Exception, cls) for cls in errors)
    matches = literal(True) if covers_all else exceptions.is_instance(error.expr, errors)
    others = code.branch(call("if", call("is_none", error.expr), literal(False), matches))
    common = next(base for base in errors[0].__mro__ if all(issubclass(cls, base) for cls in errors))
    variables.write(code, found, error._replace(type=exceptions.error_type(common)), kinds)
    matched = code.switch(others)
    if covers_all:
        variables.write(code, found, result, function)
    return code.switch(matched)
