"""Executes the statements of the workflow function symbolically."""

from __future__ import annotations

import ast
import copy
import enum
import functools
import operator
from dataclasses import dataclass, field
from types import GenericAlias, NoneType
from typing import Any, NamedTuple, Self, get_args, get_origin

from littlehorse.definitions.spec_extensions import ERROR_VARIABLE
from littlehorse.durable.compiler.lowering.blocks import Handlers
from littlehorse.durable.compiler.shortcuts.annotations import Opaque, is_immutable, plain
from littlehorse.durable.compiler.shortcuts.conversions import CONTAINING, SHARED, Value
from littlehorse.durable.compiler.shortcuts.expressions import Expressions
from littlehorse.durable.compiler.shortcuts.terms import NONE, Term, Unsupported, constant, is_present, term, variable
from littlehorse.durable.compiler.syntax.names import UNKNOWN, static_value
from littlehorse.values.converter.json_values import is_pydantic_model
from littlehorse.values.converter.reflection import field_annotations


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
    errors: set[str]
    """The names in `except` clauses."""
    moved: set[str]
    """As in `Expansion`."""
    aliased: set[str] = field(default_factory=set)
    """Those whose objects may have another name or holder; with a dot, whose fields may. The server copies these, so
    they must not be changed."""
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
    actions: dict[int, set[tuple[Any, ...]]] = field(default_factory=dict)
    """What each running handler may have interrupted, without an exception or a result, by its place in `handlers`."""


def indexed(items: Value) -> Term:
    """Returns a list to store. Reading an item of an Array takes constant time, but its ints may become floats."""
    return items.term if get_args(items.annotation)[0] is float else term("array", items.term)


class Path(Expressions):
    """One way from a point. Its terms read the variables as they are at that point."""

    def __init__(self, variables: Locals, start: Point) -> None:
        super().__init__(variables.is_standalone)
        self.variables, self.start, self.handlers = variables, start, start.handlers
        self.values: dict[str, Any] = {}
        self.visited: set[int] = set()
        self.changed: set[str] = set()
        """The variables whose objects it changes."""
        self.line = 0

    def fork(self) -> Self:
        """Returns a copy that continues by itself."""
        other = copy.copy(self)
        vars(other).update((name, it.copy()) for name, it in vars(self).items() if isinstance(it, (list, dict, set)))
        return other

    def read(self, name: str) -> Value:
        """Returns a variable or a temporary."""
        slot, is_named = self.start.slots.get(name), name in self.variables.stored
        if isinstance(value := self.values.get(name, slot), Value):
            return value._replace(origin=(name,), parts=()) if is_named else value
        if name == "_v_" and self.start.result is not None:
            return self.start.result(self)  # type: ignore[no-any-return]
        if isinstance(slot, Kept) and not slot.is_copy:
            return Value(variable(slot.name), slot.annotation)
        if name in self.variables.errors and self.is_standalone:
            self.require(is_present(found := variable(ERROR_VARIABLE + name)))
            return Value(found, BaseException)
        if isinstance(slot, Kept):
            name = slot.name
        elif not is_named:
            raise Unsupported
        found = variable(self.variables.stored[name])
        if name in self.variables.unbound:
            self.require(is_present(found))
        return Value(found, self.held_as(self.variables.annotations.get(name, Any)), (name,))

    def known(self, node: Any) -> Any:
        """Returns a constant that the WfSpec may contain; UNKNOWN for any other expression."""
        value = static_value(node)
        is_hidden = getattr(node, "id", "") in self.variables.computed and not self.is_standalone
        is_frozen = isinstance(node, (ast.Constant, ast.Name)) or isinstance(value, enum.Enum) or self.is_standalone
        return value if is_frozen and not is_hidden else UNKNOWN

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
        found, origin = term("getitem", source, index), loop.origin and (loop,)
        with self.only_if(has_item := term("lt", index, term("len", source))):
            is_pair = get_origin(loop.item) is tuple
            self.values[item] = Value(found, Opaque((loop.item,))) if is_pair else self.part(found, loop.item, origin)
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
        if items.origin[:1] in (SHARED, (CONTAINING,)) and not self.is_standalone:
            raise Unsupported
        loop = self.variables.loops.setdefault(source, Loop(name, None, get_args(items.annotation)[0], items.origin))
        return Cursor(loop, constant(0), indexed(items))

    def execute(self, statement: ast.stmt) -> None:
        """Executes a statement that does not branch."""
        match statement:
            case ast.Pass() | ast.Expr(ast.Name()):
                pass
            case ast.Delete([ast.Name(name)]) if name in self.variables.errors:
                pass
            case ast.AugAssign(ast.Attribute(ast.Name("_f_"), "blocks"), _, opened):
                self.handlers += ast.literal_eval(opened)
            case ast.AugAssign(ast.Name(name), ast.Add(), value) if get_origin(self.read(name).annotation) is list:
                self._change_list(self.read(name), "extend", [value])
            case ast.AugAssign(target, op, value):
                if getattr(statement, "is_sum_", False):  # `sum` adds floats more exactly
                    self.require(constant(self.evaluate(value).annotation in (int, bool)))
                self.assign(target, self.evaluate(ast.BinOp(target, op, value)))
            case ast.Assign([ast.Name(name)], ast.Call(ast.Attribute(ast.Name("_rt_"), "iterate"), [source])):
                self.values[name] = self._begin_loop(source)
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(elements)) if len(targets) == len(elements):
                for target, each in [*zip(targets, map(self._value_for, targets, elements), strict=True)]:
                    self.assign(target, each)
            case ast.Assign([target], ast.Call(ast.Attribute(holder, "pop"), arguments, [])):
                self.assign(target, self._change_list(self.items(holder), "pop", arguments))
            case ast.Assign([target], value):
                self.assign(target, self._value_for(target, value))
            case ast.Expr(ast.Attribute(ast.Call(ast.Attribute(ast.Name("_rt_"), "inspected"), [holder]), _)):
                self.require(is_present(self.items(holder).term))
            case ast.Expr(ast.Call(ast.Attribute(holder, method), arguments, [])):
                self._change_list(self.evaluate(holder), method, arguments)
            case _:
                raise Unsupported

    def _value_for(self, target: ast.expr, node: ast.expr) -> Value:
        return self.evaluate(node, self.held_as(self.variables.annotations.get(getattr(target, "id", ""), Any)))

    def _change_list(self, whole: Value, method: str, arguments: list[ast.expr]) -> Value:
        """Calls a method of a list, and returns its result."""
        match get_origin(whole.annotation) is list and method, arguments:
            case "append", [node]:
                item = self.evaluate(node, get_args(whole.annotation)[0])
                self._change(whole, term("append", whole.term, self._item_for(whole, item)))
            case "extend", [node]:
                added = self.evaluate(node, whole.annotation)
                self._infer(self._name_of(whole), added.annotation)
                self.variables.aliased.update(added.variables if len(added.origin) > 1 else ())
                self._change(whole, term("concat", whole.json, self.converted(added, whole.annotation).term))
            case "pop", [] | [ast.Constant(0)]:
                at, rest = (0, (1, None)) if arguments else (-1, (None, -1))
                self._change(whole, term("slice", whole.json, *rest))
                return self.part(term("getitem", whole.term, at), get_args(whole.annotation)[0], SHARED)
            case _:
                raise Unsupported
        return Value(NONE, NoneType)

    def _name_of(self, whole: Value) -> str:
        if len(whole.origin) not in (1, 2) or whole.origin[0] not in self.variables.stored or not self.is_standalone:
            raise Unsupported
        return str(whole.origin[0])

    def _item_for(self, whole: Value, item: Value) -> Term:
        """Returns an item that the list or the dict of a variable gets."""
        name, kind = self._name_of(whole), Any if item.annotation is NoneType else item.annotation
        self._infer(name, GenericAlias(get_origin(whole.annotation), (*get_args(whole.annotation)[:-1], kind)))
        self.variables.aliased.update(item.variables)
        annotation = whole.annotation if whole.origin[1:] else plain(self.variables.annotations[name])
        return self.converted(item, get_args(annotation)[-1]).term

    def _change(self, whole: Value, changed: Term) -> None:
        """Binds a variable to a changed copy of its object. That is exact only if no worker has seen the object."""
        name = self._name_of(whole)
        if {name, name + "." * len(whole.origin[1:])} & self.variables.aliased:
            raise Unsupported
        if whole.origin[1:]:  # it is a field
            record = self.read(name)
            return self._change(record, term("setitem", record.term, whole.origin[1], changed))
        self.require(term("ok", changed))
        self.values[name] = whole._replace(term=term("masked", changed) if name in self.variables.masked else changed)
        self.changed.add(name)
        for temporary, (loop, index, _) in self._cursors().items():
            if loop.origin == (name,):
                self.values[temporary] = Cursor(loop, index, indexed(self.values[name]))
            elif name in loop.origin:
                raise Unsupported
        return None

    def enter(self, pc: int, live: set[str]) -> None:
        """Continues at a block, from which on some variables may be read. It may be outside of the current loops."""
        self.visited.add(pc)
        self.values |= dict.fromkeys(self._cursors().keys() - live if self.is_standalone else (), Value(NONE, NoneType))

    def _cursors(self) -> dict[str, Cursor]:
        states = self.start.slots | self.values
        return {name: self.cursor(name) for name, each in states.items() if isinstance(each, (Cursor, Loop))}

    def _infer(self, name: str, annotation: Any) -> None:
        known = self.variables.annotations.get(name)
        is_open = known is None or (known is get_origin(annotation) and get_args(annotation)[-1] is not Any)
        is_open &= not self.variables.is_settled and name not in self.variables.parameters
        if is_open and isinstance(annotation, Opaque):
            self.variables.annotations[name] = functools.reduce(operator.or_, annotation.members)
        elif is_open and annotation not in (NoneType, Any, tuple, BaseException):
            is_bare = self.is_standalone and get_args(annotation)[-1:] == (Any,)  # a later item may show more
            self.variables.annotations[name] = get_origin(annotation) if is_bare else annotation

    def assign(self, target: Any, value: Value) -> None:
        """Assigns a value to a variable, or to an item or a field of its object."""
        match target:
            case ast.Tuple(targets) if len(targets) == len(parts := self.unpacked(value)) > 0:
                for each, part in zip(targets, parts, strict=True):
                    self.assign(each, part)
            case ast.Subscript(holder, key):
                whole = self.mapping(holder)
                self._change(whole, term("setitem", whole.json, self.text(key), self._item_for(whole, value)))
            case ast.Attribute(holder, name) if _is_settable((whole := self.evaluate(holder)).annotation, name):
                self.variables.aliased.update(value.variables, [f"{self._name_of(whole)}."] * value.is_shared)
                part = self.converted(value, plain(field_annotations(whole.annotation)[name]), True)
                self._change(whole, term("setitem", whole.term, name, part.term))
            case ast.Name(name) if name not in self.variables.errors or value.annotation in (BaseException, NoneType):
                value = self._stored_in(name, value) if name in self.variables.stored else value
                if value.term.depth:
                    self.require(term("ok", value.term))
                self.values[name] = value
            case _:
                raise Unsupported

    def _stored_in(self, name: str, value: Value) -> Value:
        """Returns what a variable gets. If a worker may change objects, only the item of a loop may be shared."""
        self._infer(name, value.annotation)
        owner = value.origin[0] if len(value.origin) == 1 and isinstance(value.origin[0], Loop) else None
        if any(it is not owner and name in (it.target, *it.origin[:1]) for it, _, _ in self._cursors().values()):
            raise Unsupported
        if self.is_standalone:
            aliased, (source, *path) = self.variables.aliased, value.origin or SHARED
            is_only = not path and source in self.variables.stored.keys() - aliased
            if value.is_shared and not (is_only and {name, source} & self.variables.moved):
                aliased.update(value.variables, [name + "." * (source == CONTAINING)])
            aliased.update([f"{name}."] * (f"{source}." in aliased))
        elif owner is not None and not is_immutable(value.annotation):
            owner.target = name
        elif value.is_shared:
            value = self.scalar(value)
        declared = self.variables.annotations.get(name, Any)
        found, annotation = self.storable(value, declared), self.held_as(declared)
        found = term("masked", found) if name in self.variables.masked else found
        return Value(found, value.annotation if annotation is Any else annotation)

    def storable(self, value: Value, annotation: Any) -> Term:
        """Returns what a variable with an annotation must hold for a value."""
        if self.held_as(annotation) not in (NoneType, bool, int, str):  # these are read as they are stored
            return self.converted(value, annotation).term
        self.check(value.term, annotation)
        return self.scalar(value).term


def _is_settable(cls: Any, name: str) -> bool:
    """Returns whether an assignment to a field of a plain record does nothing else."""
    return name in field_annotations(cls) and not is_pydantic_model(cls) and cls.__setattr__ is object.__setattr__
