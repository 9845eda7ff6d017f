"""Represents an exception as a term for the JSON object of its failure (03/E-1001).

    {"name": "TASK_FAILURE", "classes": ["KeyError", "LookupError", ...], "text": "'tea'", "fields": {...}}

The server has this object when a node fails, so `except KeyError` is a test of its `classes`. A `raise` statement
builds the object that a worker would report for the same exception. A symbolic `Value` with such a term has the
annotation `BaseException`.

A *term* is an expression that the server evaluates (`terms.py`).
"""

from __future__ import annotations

import ast
import inspect
from asyncio import CancelledError
from typing import Any, cast

from littlehorse._definitions.spec_extensions import EXCEPTION_DATA
from littlehorse._text.class_names import class_name
from littlehorse.durable.compiler.shortcuts.annotations import UNKNOWN_TYPE
from littlehorse.durable.compiler.shortcuts.conversions import Conversions
from littlehorse.durable.compiler.shortcuts.terms import (
    Term,
    Unsupported,
    all_of,
    bounded,
    constant,
    negated,
    term,
    unless_none,
)
from littlehorse.durable.compiler.shortcuts.values import Value
from littlehorse.durable.compiler.syntax.resolution import static_value
from littlehorse.durable.format.handlers import Blocks, catchers_of
from littlehorse.durable.machine.failures import own_failure
from littlehorse.exceptions import LHTaskException
from littlehorse.worker.calling.exception_details import fields_of

Failure = dict[str, object]
"""JSON data that may contain terms."""

_OF_BUSINESS_EXCEPTIONS = {"exception_name": "name", "message": "text"}
"""The attributes of an LHTaskException, with their keys in a failure."""


def field(failure: Term, key: str) -> Term:
    """Returns the term for one key of a failure. If the workflow has built the failure, the key is looked up now."""
    if failure.function != "dict":
        return term("getitem", failure, key)
    parts = dict(zip(failure.arguments[::2], failure.arguments[1::2], strict=True))
    return parts[constant(key)]


def is_instance(failure: Term, node: ast.expr) -> Term:
    """Returns the term that tests whether an exception has one of the classes that `node` names."""
    named = tuple(map(static_value, node.elts)) if isinstance(node, ast.Tuple) else static_value(node)
    classes = named if isinstance(named, tuple) else (named,)
    if not classes or not all(isinstance(cls, type) and issubclass(cls, BaseException) for cls in classes):
        raise Unsupported
    names = [constant(class_name(cls)) for cls in classes]
    own_names = field(failure, "classes")
    if own_names.function == "list":  # the workflow has raised it itself
        return constant(not set(names).isdisjoint(own_names.arguments))
    # There is no term for `any`, so it is written as "not all are absent".
    return negated(all_of([term("not", term("contains", own_names, name)) for name in names]))


def catches_cancellation(blocks: Blocks, handler: int) -> bool:
    """Returns whether a clause of a handler catches a CancelledError."""
    catchers = catchers_of(blocks, handler)
    cancellation = constant(described(CancelledError()))
    return catchers is None or any(is_instance(cancellation, classes) == constant(True) for classes in catchers)


def attribute(path: Conversions, failure: Term, name: str) -> Value:
    """Returns an attribute of an exception, under the condition that the failure has it as plain JSON."""
    if name.startswith("_") or name in ("args", "content", "exceptions") or hasattr(OSError, name):
        raise Unsupported
    fields = field(failure, "fields")
    beyond_json = term("get", term("get", fields, EXCEPTION_DATA, {}), "attributes", {})
    path.require(term("not", term("contains", beyond_json, name)))
    value = term("getitem", fields, name)
    if name in _OF_BUSINESS_EXCEPTIONS:
        is_business = term("contains", field(failure, "classes"), class_name(LHTaskException))
        value = term("if", is_business, term("get", fields, name, field(failure, _OF_BUSINESS_EXCEPTIONS[name])), value)
    return Value(value, UNKNOWN_TYPE)


def described(error: BaseException) -> Failure:
    """Returns the failure with which a worker would raise a new exception."""
    failure: dict[str, Any] = own_failure(error) | {"origin": None}
    failure["fields"] = fields_of(error, failure["fields"], has_causes=True)
    return failure


def created(cls: object, arguments: list[Term]) -> Failure:
    """Returns the failure for the call `cls(*arguments)`. Raises Unsupported if the call executes the user's code."""
    if not isinstance(cls, type) or not issubclass(cls, BaseException):
        raise Unsupported
    has_code = any(inspect.isfunction(getattr(cls, name)) for name in ("__new__", "__init__", "__str__"))
    if all(argument.is_constant for argument in arguments) and (cls is LHTaskException or not has_code):
        try:
            return described(cls(*(argument.value for argument in arguments)))
        except TypeError as error:
            raise Unsupported from error
    if has_code or len(arguments) > 1 or cls.__str__ not in (BaseException.__str__, OSError.__str__):
        raise Unsupported
    data = {"attributes": {"args": ["tuple", *arguments]}}
    return described(cls()) | {"text": term("str", *arguments), "fields": {EXCEPTION_DATA: data}}


def linked(failure: Failure, name: str, earlier: Term) -> Failure:
    """Returns a failure with an earlier failure as its attribute `name`, which is `__cause__` or `__context__`."""
    earlier_data = term("get", field(earlier, "fields"), EXCEPTION_DATA, {})
    link = bounded(constant(["error", field(earlier, "classes"), field(earlier, "text"), earlier_data]))
    fields = cast("dict[str, dict[str, Failure]]", failure["fields"])
    attributes = fields.get(EXCEPTION_DATA, {}).get("attributes", {}) | {name: link}
    origin = field(earlier, "origin")
    if earlier.function != "dict":  # otherwise the workflow has raised it, and its origin is complete
        own_class = term("getitem", field(earlier, "classes"), 0)
        origin = unless_none(origin, term("setitem", origin, "exception", term("get", origin, "exception", own_class)))
    return failure | {"fields": fields | {EXCEPTION_DATA: {"attributes": attributes}}, "origin": origin}
