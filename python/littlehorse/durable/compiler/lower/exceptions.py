"""Lowers `try`, `raise` and `assert`, and what a workflow can do with an exception."""

from __future__ import annotations

import ast
import contextlib
import inspect
import types
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from littlehorse.definitions.spec_extensions import class_name
from littlehorse.durable.compiler.expression import Expr, call, literal, variable
from littlehorse.durable.compiler.graph import Line
from littlehorse.durable.compiler.lower import hooks, variables
from littlehorse.durable.compiler.lower.conversion import constant, declared_type
from littlehorse.durable.compiler.lower.flow import Catch, Cleanup, Handling, Path
from littlehorse.durable.compiler.lower.jumps import fatal, innermost, throw, throw_unless, unbind
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import Operation, compute
from littlehorse.durable.compiler.lower.value import UNKNOWN, Value
from littlehorse.durable.compiler.parse.source import source_of
from littlehorse.durable.values.failures import failure_of, failure_of_class
from littlehorse.durable.values.types import SCALARS, STR, Kind, Type, is_plain
from littlehorse.exceptions import LHTaskException
from littlehorse.values.converter.codec_builder import hints_of
from littlehorse.worker.task_definition import resolved_signature


def error_type(cls: type = BaseException) -> Type:
    """Returns the type of the instances of an exception class and of its subclasses."""
    return Type(Kind.ERROR, cls=cls)


def field(error: Expr, key: str) -> Expr:
    """Returns a key of the object that describes a failure."""
    return call("getitem", error, literal(key))._replace(may_fail=False)


def is_instance(error: Expr, classes: Sequence[type]) -> Expr:
    """Returns whether a failure is an instance of one of the classes."""
    result = literal(False)
    for cls in reversed(classes):
        test = call("contains", field(error, "classes"), literal(class_name(cls)))._replace(may_fail=False)
        result = test if result.op == "literal" else call("if", test, literal(True), result)
    return result


def classes_of(code: Lowering, node: ast.expr) -> list[type]:
    """Returns the classes of `A`, `(A, B)` or `A | B`."""
    if isinstance(node, ast.Tuple) or (isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr)):
        parts = node.elts if isinstance(node, ast.Tuple) else (node.left, node.right)
        return [cls for part in parts for cls in classes_of(code, part)]
    found = code.static(node)
    classes = found.__args__ if isinstance(found, types.UnionType) else found if isinstance(found, tuple) else (found,)
    if not all(cls is None or isinstance(cls, type) for cls in classes):
        raise code.refusal("the class must be known when the workflow is deployed: write its name", node)
    return [cls or type(None) for cls in classes]


def catching(code: Lowering, body: Callable[[], None]) -> tuple[Path, Value]:
    """Lowers code and continues at its end. Returns the place that its exceptions reach, and the exception."""
    with code.within(Catch(code.temporary("error"))) as catch:
        body()
    ended = code.take()
    code.join(*catch.paths)
    return code.switch(ended), Value(variable(catch.variable), error_type())


def protect(code: Lowering, body: Callable[[], None], cleanup: Callable[[], None]) -> None:
    """Lowers `try: body() finally: cleanup()`. Each way out gets its own copy of the cleanup, the normal one first."""
    frame, lines = code.frame, list(code.lines)

    def lower_cleanup() -> None:
        outer, code.lines = code.lines, list(lines)
        with code.inside(frame):
            cleanup()
        code.lines = outer

    with code.within(Cleanup(lower_cleanup)):
        failed, error = catching(code, body)
    cleanup()
    ended = code.switch(failed)
    if code.path.edges:
        with code.within(Handling(error)):
            cleanup()
        throw(code, error.expr)
    code.path = ended


@hooks.statement(ast.Try)
def _try(code: Lowering, node: ast.Try) -> None:
    def without_finally() -> None:
        if not node.handlers:
            code.block(node.body)
            return
        failed, error = catching(code, lambda: code.block(node.body))
        code.block(node.orelse)
        ends = [code.switch(failed), *(_except(code, handler, error) for handler in node.handlers)]
        throw(code, error.expr)
        code.join(*ends)

    if node.finalbody:
        protect(code, without_finally, lambda: code.block(node.finalbody))
    else:
        without_finally()


def _except(code: Lowering, handler: ast.ExceptHandler, error: Value) -> Path:
    """Lowers a clause and returns its end. Continues where the exception does not match it."""
    outer, code.lines[-1] = code.lines[-1], Line(code.lines[-1].source, handler.lineno, handler.lineno)
    classes = [BaseException] if handler.type is None else classes_of(code, handler.type)
    if not classes or not all(issubclass(cls, BaseException) for cls in classes):
        raise code.refusal("`except` needs exception classes")
    unmatched = code.branch(is_instance(error.expr, classes))
    common = next(base for base in classes[0].__mro__ if all(issubclass(cls, base) for cls in classes))
    name = variables.local(code, handler.name, handler) if handler.name else None
    if name is not None:
        variables.write(code, name, error._replace(type=error_type(common)), handler)
    with code.within(Handling(error, name)):
        code.block(handler.body)
    if name is not None:
        unbind(code, name)
    code.lines[-1] = outer
    return code.switch(unmatched)


@hooks.entered(contextlib.suppress)
def _suppress(code: Lowering, node: ast.Call, target: ast.expr | None, body: Callable[[], None]) -> None:
    if target is not None:
        raise code.refusal("suppress() has no value: remove `as`")
    classes = [cls for argument in node.args for cls in classes_of(code, argument)]
    failed, error = catching(code, body)
    ended = code.switch(failed)
    unmatched = code.branch(is_instance(error.expr, classes))
    suppressed = code.switch(unmatched)
    throw(code, error.expr)
    code.join(ended, suppressed)


@hooks.statement(ast.Raise)
def _raise(code: Lowering, node: ast.Raise) -> None:
    if node.exc is None:
        at = innermost(code, Handling)
        if at < 0:
            raise code.refusal("no exception is being handled here: name the one to raise")
        handling = code.blocks[at]
        assert isinstance(handling, Handling)
        throw(code, handling.error.expr)
        return
    error = code.values([node.exc, *([node.cause] if node.cause else [])])[0]
    if isinstance(error.static, type) and issubclass(error.static, BaseException):
        error = construct(code, error.static, [], {})
    if error.type.kind not in (Kind.ERROR, Kind.NEVER, Kind.NONE):
        raise code.refusal("this is not an exception that the workflow has created or caught: write `raise Class(...)`")
    if error.type.may_be_none:
        throw_unless(code, call("bool", error.expr), TypeError("exceptions must derive from BaseException"))
    throw(code, error.expr)


def construct(code: Lowering, cls: type[BaseException], arguments: list[Value], keywords: Mapping[str, Value]) -> Value:
    """Returns a new exception."""
    values = [*arguments, *keywords.values()]
    is_standard = not any(inspect.isfunction(getattr(cls, name)) for name in ("__new__", "__init__", "__str__"))
    if is_standard and all(value.static is not UNKNOWN for value in values):
        with contextlib.suppress(TypeError):  # the step raises it
            error = cls(*(each.static for each in arguments), **{name: it.static for name, it in keywords.items()})
            return Value(literal(failure_of(error)), error_type(cls))
    prints_argument = is_standard and (cls.__str__ is BaseException.__str__ or issubclass(cls, OSError))
    if prints_argument and len(values) == len(arguments) == 1 and (text := _text_of(values[0])) is not None:
        return Value(call("setitem", literal(failure_of_class(cls)), literal("text"), text), error_type(cls))
    return compute(code, Operation("code", code.user_code.name_of(cls)), arguments, error_type(cls), keywords)


def _text_of(value: Value) -> Expr | None:
    if value.type.kind is Kind.ERROR and not value.type.is_optional:
        return field(value.expr, "text")
    return call("str", value.expr) if value.type.kind in SCALARS else None


def attribute(code: Lowering, error: Value, name: str) -> Value:
    """Returns an attribute of an exception. Those with a type of JSON travel with the failure."""
    cls = error.type.cls
    if issubclass(cls, LHTaskException) and name in ("exception_name", "message"):
        return Value(field(error.expr, "name" if name == "exception_name" else "text"), STR)
    if issubclass(cls, BaseExceptionGroup) and name in ("exceptions", "message"):
        type = STR if name == "message" else Type(Kind.TUPLE, (error_type(Exception),))
        return Value(call("getitem", field(error.expr, "fields"), literal(name)), type)
    annotations: dict[str, Any] = {}
    if inspect.isfunction(cls.__init__):
        annotations = {each.name: each.annotation for each in resolved_signature(cls.__init__).parameters.values()}
    annotations |= hints_of(cls)
    fields = field(error.expr, "fields")
    if name not in annotations and _is_assigned(cls, name):
        annotations[name] = Any
    if name in annotations and not name.startswith("_") and not isinstance(getattr(cls, name, None), property):
        type = declared_type(code, annotations[name], f"{cls.__name__}.{name}")
        if is_plain(type) and not hasattr(cls, name):
            missing = code.branch(call("contains", fields, literal(name))._replace(may_fail=False))
            present = code.switch(missing)
            throw(code, fatal(f"The run has not kept {cls.__name__}.{name}: it keeps up to 8 KiB of JSON data"))
            code.path = present
            return Value(call("getitem", fields, literal(name)), type)
        if is_plain(type) and not any(name in vars(each) for each in _subclasses(cls)):
            return Value(call("get", fields, literal(name), constant(code, getattr(cls, name)).expr), type)
    raise code.refusal(
        f"a run does not keep {cls.__name__}.{name}: use str(error), or an attribute that holds JSON data"
    )


def _is_assigned(cls: type, name: str) -> bool:
    """Returns whether a constructor of the class assigns an attribute."""
    sources = (source_of(vars(base).get("__init__")) for base in cls.__mro__)
    nodes = (node for source in sources if source is not None for node in ast.walk(source.tree))
    return any(isinstance(it, ast.Attribute) and isinstance(it.ctx, ast.Store) and it.attr == name for it in nodes)


def _subclasses(cls: type) -> list[type]:
    children: list[type] = cls.__subclasses__()
    return [each for child in children for each in (child, *_subclasses(child))]
