"""Represents an exception as the object of its failure (03/E-1001), whose values have the annotation BaseException."""

from __future__ import annotations

import ast
import inspect
from typing import Any

from littlehorse.definitions.spec_extensions import EXCEPTION_DATA, WORKFLOW_FRAMES, class_name
from littlehorse.durable.activation.failures import failure_data
from littlehorse.durable.compiler.shortcuts.conversions import Conversions, Value
from littlehorse.durable.compiler.shortcuts.terms import Term, Unsupported, all_of, bounded, constant, negated, term
from littlehorse.durable.compiler.syntax.names import static_value
from littlehorse.exceptions import LHTaskException

_OF_BUSINESS_EXCEPTIONS = {"exception_name": "name", "message": "text"}
"""The attributes of an LHTaskException, with their keys in a failure."""


def field(failure: Term, key: str) -> Term:
    """Returns a part of a failure."""
    if failure.function != "dict":
        return term("getitem", failure, key)
    parts: dict[Term, Term] = dict(zip(failure.arguments[::2], failure.arguments[1::2], strict=True))
    return parts[constant(key)]


def is_instance(failure: Term, node: ast.expr) -> Term:
    """Returns whether an exception has one of the classes that an expression names."""
    named = tuple(map(static_value, node.elts)) if isinstance(node, ast.Tuple) else static_value(node)
    classes = named if isinstance(named, tuple) else (named,)
    if not classes or not all(isinstance(each, type) and issubclass(each, BaseException) for each in classes):
        raise Unsupported
    names = [constant(class_name(each)) for each in classes]
    if (own := field(failure, "classes")).function == "list":
        return constant(not set(names).isdisjoint(own.arguments))
    return negated(all_of([term("not", term("contains", own, each)) for each in names]))


def attribute(path: Conversions, failure: Term, name: str) -> Value:
    """Returns an attribute that has arrived as JSON."""
    if name.startswith("_") or name in ("args", "content", "exceptions") or hasattr(OSError, name):
        raise Unsupported
    fields = field(failure, "fields")
    others = term("get", term("get", fields, EXCEPTION_DATA, {}), "attributes", {})
    path.require(term("not", term("contains", others, name)))
    found = term("getitem", fields, name)
    if key := _OF_BUSINESS_EXCEPTIONS.get(name):
        is_business = term("contains", field(failure, "classes"), class_name(LHTaskException))
        found = term("if", is_business, term("get", fields, name, field(failure, key)), found)
    return Value(found, Any)


def described(error: BaseException) -> dict[str, Any]:
    """Returns the failure with which a worker would raise an exception."""
    failure = failure_data(error)[0]
    del failure["fields"][WORKFLOW_FRAMES]
    return failure


def created(cls: Any, arguments: list[Term]) -> dict[str, Any]:
    """Returns the failure for a call of an exception class, if that executes no code of the user."""
    if not isinstance(cls, type) or not issubclass(cls, BaseException):
        raise Unsupported
    has_code = any(inspect.isfunction(getattr(cls, name)) for name in ("__new__", "__init__", "__str__"))
    if all(each.function == "@constant" for each in arguments) and (cls is LHTaskException or not has_code):
        try:
            return described(cls(*(each.arguments[0] for each in arguments)))
        except TypeError as error:
            raise Unsupported from error
    if has_code or len(arguments) > 1 or cls.__str__ not in (BaseException.__str__, OSError.__str__):
        raise Unsupported
    data = {"attributes": {"args": ["tuple", *arguments]}}
    return described(cls()) | {"text": term("str", *arguments), "fields": {EXCEPTION_DATA: data}}


def linked(failure: dict[str, Any], name: str, earlier: Term) -> dict[str, Any]:
    """Returns a failure whose exception has an earlier one as its `__cause__` or `__context__`."""
    data = term("get", field(earlier, "fields"), EXCEPTION_DATA, {})
    link = ["error", field(earlier, "classes"), field(earlier, "text"), data]
    attributes = failure["fields"].get(EXCEPTION_DATA, {}).get("attributes", {}) | {name: bounded(constant(link))}
    fields = failure["fields"] | {EXCEPTION_DATA: {"attributes": attributes}}
    origin, first = field(earlier, "origin"), term("getitem", field(earlier, "classes"), 0)
    if earlier.function != "dict":  # otherwise the workflow has raised it, and its origin is complete
        named = term("setitem", origin, "exception", term("get", origin, "exception", first))
        origin = term("if", term("is_none", origin), None, named)
    return failure | {"fields": fields, "origin": origin}
