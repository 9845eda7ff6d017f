"""Evaluates the expressions of frozen code whose values are known now, and that no remaining code changes.

    await asyncio.sleep(DAY)
    if not paid.is_set():       # False if the event is set, and nothing may clear it
        await escalate()

It executes none of the user's code. Whatever would need that is `UNKNOWN`.
"""

from __future__ import annotations

import ast
import contextlib
import enum
import functools
import inspect
import itertools
import operator
from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from types import CellType, FunctionType, MemberDescriptorType, MethodType
from typing import Any, Final

from littlehorse.durable.activation.checked_calls import without_checks
from littlehorse.durable.activation.pools.effects import CALL_DEPTH_MAX, is_of_library, is_queue, unwrapped
from littlehorse.durable.activation.pools.paths import is_hidden
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.cursors import END, Cursor
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Future

UNKNOWN: Final = object()

CONTAINERS = (list, dict, set, deque, defaultdict, tuple, frozenset)

_SCALARS = (type(None), bool, int, float, str, bytes)

_COMPARISONS: dict[type, Callable[[Any, Any], object]] = {
    ast.Eq: operator.eq, ast.NotEq: operator.ne, ast.Lt: operator.lt, ast.LtE: operator.le, ast.Gt: operator.gt,
    ast.GtE: operator.ge, ast.In: lambda item, items: item in items, ast.NotIn: lambda item, items: item not in items,
}  # fmt: skip

Function = ast.FunctionDef | ast.Lambda


@dataclass
class Namespace:
    """The variables of a call, which may have begun or lie ahead."""

    cells: Mapping[str, CellType]
    globals: Mapping[str, object]
    variables: dict[str, object]
    """The arguments of a later call, the definitions of its inner functions, and `UNKNOWN` for what it assigns."""
    hidden: dict[str, object] = field(default_factory=dict)
    """The hidden variables on the path that is being read."""


@dataclass
class Changes:
    """What some code may change."""

    variables: set[int | str] = field(default_factory=set)
    """The ids of cells, and the names of attributes."""
    methods: defaultdict[int | None, set[str]] = field(default_factory=lambda: defaultdict(set))
    """The methods that it may call, by the ids of their objects. None stands for an unknown object."""

    def count(self) -> int:
        """Returns a number that grows with each new change."""
        return len(self.variables) + sum(map(len, self.methods.values()))

    def methods_of(self, value: object) -> set[str]:
        """Returns the methods that it may call on an object."""
        possible = {name for name in self.methods.get(None, ()) if hasattr(type(value), name)}
        return possible.union(self.methods.get(id(value), ()))


@functools.lru_cache(maxsize=1024)
def _bound_names(function: Function) -> frozenset[str]:
    """Returns the names that a function or its inner functions bind, other than its own parameters."""
    names = set[str | None]()
    for node in itertools.chain(*map(ast.walk, [function.body] if isinstance(function, ast.Lambda) else function.body)):
        match node:
            case ast.Name(name, ast.Store() | ast.Del()) | ast.arg(name) | ast.FunctionDef(name):
                names.add(name)
            case ast.MatchAs(name=captured) | ast.MatchStar(captured) | ast.ExceptHandler(name=captured):
                names.add(captured)
    return frozenset(filter(None, names))


def namespace_of_frame(program: Program, frame: Frame) -> Namespace:
    """Returns the variables of a call that has a frame."""
    cells = frame.cells()
    unknown = _bound_names(program.definition(frame.step.__code__)) - cells.keys()
    hidden = {name: content_of(cell) for name, cell in cells.items() if is_hidden(name)}
    return Namespace(cells, frame.step.__globals__, dict.fromkeys(unknown, UNKNOWN), hidden)


def namespace_of_call(function: Function, outer: Namespace, arguments: Mapping[int | str, object]) -> Namespace:
    """Returns the variables of a later call. `arguments` has the known ones, by position or by name."""
    variables = outer.variables | {it.arg: UNKNOWN for it in ast.walk(function.args) if isinstance(it, ast.arg)}
    for position, parameter in enumerate((*function.args.posonlyargs, *function.args.args)):
        variables[parameter.arg] = arguments.get(position, arguments.get(parameter.arg, UNKNOWN))
    variables.update((it.arg, arguments.get(it.arg, UNKNOWN)) for it in function.args.kwonlyargs)
    variables.update(dict.fromkeys(_bound_names(function) - (outer.cells.keys() - variables.keys()), UNKNOWN))
    return Namespace(outer.cells, outer.globals, variables)


def closure_of(function: FunctionType) -> Namespace:
    """Returns the variables around a function."""
    cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
    return Namespace(cells, function.__globals__, {})


def content_of(cell: CellType) -> object:
    """Returns the present value of a variable."""
    try:
        return cell.cell_contents
    except ValueError:  # the variable is unbound
        return UNKNOWN


def is_scalar(value: object) -> bool:
    """Returns whether a value never changes, and can be compared without the user's code."""
    return type(value) in _SCALARS or isinstance(value, enum.Enum)


def _library_class_of(value: object) -> str:
    """Returns the name of a class of `library/`, of which each version has its own, or else an empty text."""
    method = inspect.getattr_static(type(value), "__init__", None)
    return method.__qualname__.partition(".")[0] if type(method) is FunctionType and is_of_library(method) else ""


class KnownValues:
    """The values that outlast some changes. With `has_time_passed`, futures may end and iterators advance too."""

    def __init__(self, program: Program, changes: Changes, *, has_time_passed: bool = True) -> None:
        self.changes = changes
        self._program = program
        self._has_time_passed = has_time_passed
        self._depth = 0

    def truth(self, node: ast.AST, names: Namespace) -> bool | None:
        """Returns the outcome of a test; None if it is unknown."""
        match node := unwrapped(node):
            case ast.UnaryOp(ast.Not(), operand):
                return None if (truth := self.truth(operand, names)) is None else not truth
            case ast.BoolOp(kind, operands):
                truths, deciding = {self.truth(it, names) for it in operands}, isinstance(kind, ast.Or)
                return deciding if deciding in truths else None if None in truths else not deciding
        value = self.value(node, names)
        if is_scalar(value) or self._is_fixed_container(value):
            return bool(value)
        is_plain = not (value is UNKNOWN or hasattr(type(value), "__bool__") or hasattr(type(value), "__len__"))
        return True if is_plain else None

    def value(self, node: ast.AST, names: Namespace) -> Any:
        """Returns the value of an expression, or `UNKNOWN`."""
        match node := unwrapped(node):
            case ast.Constant(constant):
                return constant
            case ast.Name(name):
                return self._variable(name, names)
            case ast.NamedExpr(_, assigned):
                return self.value(assigned, names)
            case ast.Attribute(owner, name) if name not in self.changes.variables:
                return self._attribute(self.value(owner, names), name)
            case ast.Subscript(owner, index):
                items, key = self.value(owner, names), self.value(index, names)
                if is_scalar(key) and self._is_fixed_container(items) and (type(items) is not defaultdict):
                    with contextlib.suppress(LookupError, TypeError):
                        return items[key]
            case ast.Tuple(parts) | ast.List(parts) | ast.Set(parts):
                values = tuple(self.value(it, names) for it in parts)
                return values if isinstance(node, ast.Tuple) and all(map(is_scalar, values)) else UNKNOWN
            case ast.UnaryOp(ast.Not()):
                return UNKNOWN if (truth := self.truth(node, names)) is None else truth
            case ast.Compare(left, [kind], [right]):
                return self._compared(kind, self.value(left, names), self.value(right, names))
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "iterate" | "next" as name), [source, *_]):
                return self._iterated(name, self.value(source, names))
            case ast.Call(callee, arguments, []):
                return self.result(self.value(callee, names), [self.value(it, names) for it in arguments])
        return UNKNOWN

    def result(self, callee: object, arguments: list[Any]) -> object:
        """Returns the result of `len`, of a test of an event, a future or a queue, or of a lone `return`."""
        if isinstance(callee, MethodType):
            arguments, callee = [callee.__self__, *arguments], callee.__func__
            if (state := self._state(arguments[0], getattr(callee, "__name__", ""))) is not UNKNOWN:
                return state
        elif callee is len:
            return len(arguments[0]) if arguments and self._is_fixed_container(arguments[0]) else UNKNOWN
        if type(callee) is not FunctionType or is_of_library(callee) or self._program.function(callee.__code__) is None:
            return UNKNOWN
        match function := self._program.definition(callee.__code__):
            case (
                ast.Lambda(body=ast.expr() as body)
                | ast.FunctionDef(body=[ast.Return(ast.expr() as body)])
                | ast.FunctionDef(body=[ast.Expr(ast.Constant()), ast.Return(ast.expr() as body)])
            ) if self._depth < CALL_DEPTH_MAX:
                self._depth += 1
                value = self.value(body, namespace_of_call(function, closure_of(callee), dict(enumerate(arguments))))
                self._depth -= 1
                return value
        return UNKNOWN

    def _variable(self, name: str, names: Namespace) -> object:
        if is_hidden(name):
            return names.hidden.get(name, UNKNOWN)
        if name in names.variables:
            return names.variables[name]
        if name in names.cells:
            return UNKNOWN if id(names.cells[name]) in self.changes.variables else content_of(names.cells[name])
        return UNKNOWN if name == "_live_" else without_checks(names.globals.get(name, UNKNOWN))

    def _attribute(self, owner: object, name: str) -> object:
        if owner is UNKNOWN or "__setattr__" in self.changes.methods_of(owner):
            return UNKNOWN
        found = inspect.getattr_static(owner, name, UNKNOWN)
        if isinstance(found, staticmethod):
            return found.__func__
        if isinstance(found, classmethod):
            return MethodType(found.__func__, owner if isinstance(owner, type) else type(owner))
        if found is not inspect.getattr_static(type(owner), name, UNKNOWN) or not hasattr(type(found), "__get__"):
            return found
        if isinstance(found, property):
            return self.result(found.fget, [owner])
        with contextlib.suppress(AttributeError):  # an empty slot
            return found.__get__(owner) if type(found) in (FunctionType, MemberDescriptorType) else UNKNOWN
        return UNKNOWN

    def _state(self, owner: Any, method: str) -> object:
        calls = self.changes.methods_of(owner) if method in ("is_set", "empty", "qsize") else set()
        if isinstance(owner, Future) and method in ("done", "cancelled"):
            return getattr(Future, method)(owner) if owner.done() or not self._has_time_passed else UNKNOWN
        if method == "is_set" and _library_class_of(owner) == "Event":
            return UNKNOWN if ("clear" if owner._value else "set") in calls else owner._value
        if method in ("empty", "qsize") and is_queue(owner) and not calls:
            return len(owner._queue) if method == "qsize" else not owner._queue
        return UNKNOWN

    def _compared(self, kind: ast.cmpop, left: object, right: Any) -> object:
        if left is UNKNOWN or right is UNKNOWN:
            return UNKNOWN
        if isinstance(kind, ast.Is | ast.IsNot):
            return (left is right) == isinstance(kind, ast.Is)
        if is_scalar(left) and (is_scalar(right) or (self._is_fixed_container(right) and all(map(is_scalar, right)))):
            with contextlib.suppress(TypeError):
                return _COMPARISONS[type(kind)](left, right)
        return UNKNOWN

    def _iterated(self, function: str, source: Any) -> object:
        """Returns the iterator of a `for` statement, or its next item if that is `END`."""
        if function == "iterate":
            return () if self._is_fixed_container(source) and not source else UNKNOWN
        may_grow = isinstance(source, Cursor) and self.changes.methods.get(id(source.items))
        if not self._has_time_passed or source is UNKNOWN or may_grow:
            return UNKNOWN
        return UNKNOWN if operator.length_hint(source, 1) else END

    def _is_fixed_container(self, value: object) -> bool:
        return type(value) in CONTAINERS and not self.changes.methods_of(value)
