"""Executes the statements of the workflow function symbolically."""

from __future__ import annotations

import ast
import copy
from dataclasses import dataclass, field
from types import GenericAlias, NoneType
from typing import Any, NamedTuple, get_args, get_origin

from littlehorse.durable.compiler.lowering.blocks import Handlers
from littlehorse.durable.compiler.names import UNKNOWN, static_value
from littlehorse.durable.compiler.shortcuts.expressions import SHARED, Expressions, Value
from littlehorse.durable.compiler.shortcuts.terms import (
    Term,
    Unsupported,
    constant,
    is_immutable,
    plain,
    term,
    variable,
)


@dataclass
class Locals:
    """What all paths know about the variables of the function."""

    stored: dict[str, str]
    """The names in the WfSpec, by those in the function."""
    annotations: dict[str, Any]
    """By which a worker reads them. Until they are settled, assignments add what the source does not show."""
    parameters: set[str]
    masked: frozenset[str]
    unbound: set[str]
    """Those that may be read before they have a value, which the server cannot tell from None."""
    captured: set[str]
    """Those that inner functions use."""
    computed: set[str]
    """The constants that a deployment computes. They may be secrets, and differ from those of a worker."""
    is_standalone: bool
    """Whether the workflow can do without a worker, which justifies shortcuts that cost more than an activation."""
    loops: dict[ast.AST, Loop] = field(default_factory=dict)
    is_settled: bool = False


@dataclass(eq=False)
class Loop:
    """A `for` statement. The server has its cursor in the variables `name` and `name-end`."""

    name: str
    step: int | None
    """That of a range, for which they have the next number and the stop. Otherwise they have an index and a list."""
    item: Any = int
    origin: tuple[Any, ...] = ()
    target: str = ""
    """The variable that is the same object as the current item."""


class Cursor(NamedTuple):
    """The state of a loop."""

    loop: Loop
    next: Term
    end: Term


class Kept(NamedTuple):
    """Where the server has a temporary across an await: in a hidden variable, or in the variable that it copies."""

    name: str
    annotation: Any
    is_copy: bool


@dataclass(eq=False)
class Point:
    """The start of a block. At those with a `node`, shortcuts begin and end."""

    pc: int
    slots: dict[str, Loop | Kept | Value | None]
    """The temporaries that are in use. None stands for one that only a worker has."""
    node: str = ""
    handlers: Handlers = ()
    result: Any = None
    """Returns the value of the await on a path, if the server has it."""


def indexed(items: Value) -> Term:
    """Returns a list to store. Reading an item of an Array takes constant time, but its ints may become floats."""
    return items.term if get_args(items.annotation)[0] is float else term("array", items.term)


class Path(Expressions):
    """One way from a point. Its terms read the variables as they are at that point."""

    def __init__(self, variables: Locals, start: Point) -> None:
        super().__init__()
        self.variables, self.start, self.handlers = variables, start, start.handlers
        self.values: dict[str, Any] = {}
        self.visited: set[int] = set()
        self.appended: set[str] = set()

    def fork(self) -> Path:
        """Returns an independent copy."""
        other = copy.copy(self)
        for name in ("conditions", "values", "visited", "appended"):
            setattr(other, name, copy.copy(getattr(self, name)))
        return other

    def read(self, name: str) -> Value:
        """Returns a variable or a temporary."""
        slot, is_named = self.start.slots.get(name), name in self.variables.stored
        if isinstance(value := self.values.get(name, slot), Value):
            return value._replace(origin=(name,), parts=()) if is_named else value
        if name == "_v_" and self.start.result is not None:
            return self.start.result(self)  # type: ignore[no-any-return]
        if isinstance(slot, Kept) and not slot.is_copy:
            return self.stored(variable(slot.name), slot.annotation)
        if isinstance(slot, Kept):
            name = slot.name
        elif not is_named:
            raise Unsupported
        found = variable(self.variables.stored[name])
        if name in self.variables.unbound:
            self.require(term("not", term("is_none", found)))
        return self.stored(found, self.variables.annotations.get(name, Any), (name,))

    def known(self, node: Any) -> Any:
        """Returns a constant that the WfSpec may contain; UNKNOWN for any other expression."""
        is_hidden = getattr(node, "id", "") in self.variables.computed and not self.variables.is_standalone
        return static_value(node) if isinstance(node, (ast.Constant, ast.Name)) and not is_hidden else UNKNOWN

    def cursor(self, name: str) -> Cursor:
        """Returns the state of the loop that a temporary has."""
        found = self.values.get(name, self.start.slots.get(name))
        if isinstance(found, Loop):
            return Cursor(found, variable(found.name), variable(f"{found.name}-end"))
        if not isinstance(found, Cursor):
            raise Unsupported
        return found

    def test(self, node: Any) -> Term:
        """Also advances a loop. Its cursor and its item are not used if it has ended."""
        match node:
            case ast.Compare(ast.NamedExpr(ast.Name(item), ast.Call(ast.Attribute(_, "next"), [ast.Name(name), _]))):
                loop, index, end = self.cursor(name)
            case _:
                return super().test(node)
        self.values[name] = Cursor(loop, term("add", index, loop.step or 1), end)
        if loop.step is not None:
            self.values[item] = Value(index, int)
            return term("lt", index, end) if loop.step > 0 else term("lt", end, index)
        source = end.arguments[0] if end.function == "array" else end
        with self._only_if(has_item := term("lt", index, term("len", source))):
            self.values[item] = self.part(term("getitem", source, index), loop.item, loop.origin and (loop,))
        return has_item

    def _begin_loop(self, source: ast.expr) -> Cursor:
        name = f"_@loop{len(self.variables.loops)}"
        if isinstance(source, ast.Call) and static_value(source.func) is range and not source.keywords:
            bounds = [self.passed(each, int).term for each in source.args]
            first, end, step = (*[constant(0)] * (len(bounds) < 2), *bounds, constant(1), constant(0))[:3]
            if len(bounds) > 3 or step.function != "@constant" or not step.arguments[0]:
                raise Unsupported
            self.require(term("ok", term("sub", end, first)))
            return Cursor(self.variables.loops.setdefault(source, Loop(name, step.arguments[0])), first, end)
        items = self.items(source)
        if items.origin[:1] == SHARED:
            raise Unsupported
        loop = self.variables.loops.setdefault(source, Loop(name, None, get_args(items.annotation)[0], items.origin))
        return Cursor(loop, constant(0), indexed(items))

    def execute(self, statement: ast.stmt) -> None:
        """Executes a statement that does not branch."""
        match statement:
            case ast.Pass() | ast.Expr(ast.Name("_v_")):
                pass
            case ast.AugAssign(ast.Attribute(ast.Name("_f_"), "blocks"), _, opened):
                self.handlers += ast.literal_eval(opened)
            case ast.AugAssign(ast.Name(name) as target, operator, value):
                self._assign(target, self.evaluate(ast.BinOp(ast.Name(name, ast.Load()), operator, value)))
            case ast.Assign([ast.Name(name)], ast.Call(ast.Attribute(ast.Name("_rt_"), "iterate"), [source])):
                self.values[name] = self._begin_loop(source)
            case ast.Assign([target], value):
                expected = self.variables.annotations.get(getattr(target, "id", ""), Any)
                self._assign(target, self.evaluate(value, plain(expected)))
            case ast.Expr(ast.Attribute(ast.Call(ast.Attribute(ast.Name("_rt_"), "inspected"), [holder]), "append")):
                self.require(term("not", term("is_none", self.items(holder).term)))
            case ast.Expr(ast.Call(ast.Attribute(holder, "append"), [item], [])) if self.variables.is_standalone:
                self._append(self.items(holder), item)
            case _:
                raise Unsupported

    def _append(self, whole: Value, node: ast.expr) -> None:
        """Binds a variable to a longer list. That is exact only if no worker has seen the list."""
        item = self.evaluate(node, get_args(whole.annotation)[0])
        if (
            len(whole.origin) != 1
            or whole.origin[0] not in self.variables.stored
            or get_origin(item.annotation) is list
        ):
            raise Unsupported
        self._infer(
            name := whole.origin[0], GenericAlias(list, Any if item.annotation is NoneType else item.annotation)
        )
        annotation = plain(self.variables.annotations[name])
        longer = term("append", whole.term, self.converted(item, get_args(annotation)[0]).term)
        self._assign(ast.Name(name, ast.Store()), Value(longer, annotation))
        self.appended.add(name)

    def _infer(self, name: str, annotation: Any) -> None:
        known = self.variables.annotations.get(name)
        is_open = known is None or (known is get_origin(annotation) and get_args(annotation)[-1] is not Any)
        is_open &= not self.variables.is_settled and name not in self.variables.parameters
        if is_open and annotation not in (NoneType, Any, tuple):
            self.variables.annotations[name] = annotation

    def _assign(self, target: Any, value: Value) -> None:
        if isinstance(target, ast.Tuple) and len(target.elts) == len(value.parts) > 0:
            for each, part in zip(target.elts, value.parts, strict=True):
                self._assign(each, part)
            return
        if not isinstance(target, ast.Name):
            raise Unsupported
        if target.id in self.variables.stored:
            value = self._stored_in(target.id, value)
        if value.term.depth:
            self.require(term("ok", value.term))
        self.values[target.id] = value

    def _stored_in(self, name: str, value: Value) -> Value:
        """Returns what a variable gets. Only the item of a loop may be shared, since a worker can find it again."""
        self._infer(name, value.annotation)
        owner = value.origin[0] if len(value.origin) == 1 and isinstance(value.origin[0], Loop) else None
        states = (self.start.slots | self.values).values()
        loops = [each.loop if isinstance(each, Cursor) else each for each in states if isinstance(each, (Cursor, Loop))]
        if any(loop is not owner and name in (loop.target, *loop.origin[:1]) for loop in loops):
            raise Unsupported
        if owner is not None and not is_immutable(value.annotation):
            owner.target = name
        elif value.is_shared:
            value = self.scalar(value)
        found, annotation = self.storable(value, declared := self.variables.annotations.get(name, Any)), plain(declared)
        found = term("masked", found) if name in self.variables.masked else found
        return Value(found, value.annotation if annotation is Any else annotation)

    def storable(self, value: Value, annotation: Any) -> Term:
        """Returns what a variable with an annotation must hold for a value."""
        if plain(annotation) not in (NoneType, bool, int, str):  # these are read as they are stored
            return self.converted(value, annotation).term
        self.check(value.term, annotation)
        return self.scalar(value).term
