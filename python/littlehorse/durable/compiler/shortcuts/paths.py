"""Executes the statements of a block symbolically.

    count += 1                  values: count = add(count, 1)
    total = count * 2           values: total = mul(add(count, 1), 2)

All terms read the variables as they are at the start of the path, so its edge can assign them in one step.

The server changes a list by assigning a changed copy to its variable. That equals Python's behaviour only if the object
has no second name, and no worker has seen it. So only standalone workflows change objects, and only in variables that
are not in `Locals.aliased`. The item `a` in that set says that the object of `a` may have a second name, as after
`b = a`. The item `a.` says the same of its fields or items, as after `a.lines = lines`.

Executing a statement changes more than the path. All paths share `variables`, in which they record the aliases, the
loops and the annotations that they infer.

A *path* is one way through the code from an await to the next, and a *term* is an expression that the server evaluates
(`terms.py`). A *temporary* is a local variable that lowering has added, and a *cursor* is the position of a `for` loop.
"""

from __future__ import annotations

import ast
import copy
import functools
import operator
from types import GenericAlias, NoneType
from typing import NamedTuple, Self, get_args, get_origin

from littlehorse._definitions.spec_extensions import ERROR_VARIABLE
from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.converter.reflection import field_annotations
from littlehorse.durable.compiler.shortcuts.annotations import (
    UNKNOWN_SCALAR,
    UNKNOWN_TYPE,
    Opaque,
    is_immutable,
    item_of,
    plain,
)
from littlehorse.durable.compiler.shortcuts.expressions import Expressions
from littlehorse.durable.compiler.shortcuts.points import HIDDEN, Cursor, Kept, Locals, Point
from littlehorse.durable.compiler.shortcuts.terms import Term, Unsupported, constant, is_present, term, variable
from littlehorse.durable.compiler.shortcuts.values import CONTAINING, NO_VALUE, SHARED, Loop, Value
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import static_callee


def indexed(items: Value) -> Term:
    """Returns the term by which a list is stored for a loop or a fan-out.

    That is an Array, whose items are read in constant time. A list of floats stays as it is, because an Array might
    turn the ints among them into floats.
    """
    return items.term if item_of(items.annotation) is float else term("array", items.term)


class _Range(NamedTuple):
    """The arguments of a `range`."""

    start: Term
    stop: Term
    step: int = 1


class Path(Expressions):
    """The symbolic state of one path through the blocks, starting at a point."""

    def __init__(self, variables: Locals, start: Point) -> None:
        super().__init__(variables)
        self.start = start
        self.handlers = start.handlers
        self.values: dict[str, Value | Cursor] = {}
        """The values of the variables and temporaries that the path has assigned."""
        self.changed: set[str] = set()
        """The variables whose objects the path changes in place, as by `append`."""
        self.visited: set[int] = set()
        """The blocks that the path has entered."""
        self.line = 0

    def fork(self) -> Self:
        """Returns an independent copy of the path."""
        other = copy.copy(self)
        other.conditions = self.conditions.copy()
        other.values = self.values.copy()
        other.changed = self.changed.copy()
        other.visited = self.visited.copy()
        return other

    def enter(self, pc: int, live: set[str]) -> None:
        """Continues at block `pc`, where the variables in `live` may still be read.

        In a standalone workflow, it drops the cursors of the loops that the path has left.
        """
        self.visited.add(pc)
        if self.is_standalone:
            self.values |= dict.fromkeys(self._cursors().keys() - live, NO_VALUE)

    def read(self, name: str) -> Value:
        """Returns a variable or a temporary.

        What the path has assigned takes precedence. Otherwise the value is that from the start of the path: the result
        of the await, a temporary that the server keeps, a caught exception, or a variable of the WfSpec.
        """
        slot = self.start.slots.get(name)
        value = self.values.get(name, slot)
        if isinstance(value, Value):
            return value._replace(origin=(name,), parts=()) if name in self.variables.stored else value
        # Lowered code receives the result of the last await in `_v_`.
        if name == "_v_" and self.start.result is not None:
            return self.start.result(self)
        if isinstance(slot, Kept):
            return self._read_stored(slot.name) if slot.is_copy else Value(variable(slot.name), slot.annotation)
        if name in self.variables.errors and self.is_standalone:
            error = variable(ERROR_VARIABLE + name)
            self.require(is_present(error))
            return Value(error, BaseException)
        return self._read_stored(name)

    def _read_stored(self, name: str) -> Value:
        """Returns the value that a variable has on the server at the start of the path."""
        if name not in self.variables.stored:
            raise Unsupported
        stored = variable(self.variables.stored[name])
        if name in self.variables.unbound:
            self.require(is_present(stored))
        return Value(stored, self.retained_as(self.variables.annotation_of(name)), (name,))

    def cursor(self, name: str) -> Cursor:
        """Returns the state of the loop whose iterator is in the temporary `name`."""
        state = self.values.get(name, self.start.slots.get(name))
        if isinstance(state, Loop):
            return Cursor(state, variable(state.name), variable(state.end_name))
        if not isinstance(state, Cursor):
            raise Unsupported
        return state

    def _cursors(self) -> dict[str, Cursor]:
        states = {**self.start.slots, **self.values}
        return {name: self.cursor(name) for name, state in states.items() if isinstance(state, (Cursor, Loop))}

    def test(self, node: ast.expr) -> Term:
        """Evaluates a test, or the head of a lowered `for`: `(item := _rt_.next(cursor, END)) is not END`."""
        match node:
            case ast.Compare(ast.NamedExpr(ast.Name(item), ast.Call(ast.Attribute(_, "next"), [ast.Name(name), _]))):
                return self._advance(name, item)
        return super().test(node)

    def _advance(self, name: str, item: str) -> Term:
        """Advances the cursor `name`, assigns the temporary `item`, and returns the test whether there is an item.

        Both temporaries are assigned in any case, because no code reads them after the loop has ended.
        """
        loop, index, end = self.cursor(name)
        self.values[name] = Cursor(loop, term("add", index, loop.step or 1), end)
        if loop.step is not None:
            self.values[item] = Value(index, int)
            return term("lt", index, end) if loop.step > 0 else term("lt", end, index)
        items = end.arguments[0] if end.function == "array" else end
        has_item = term("lt", index, term("len", items))
        current = term("getitem", items, index)
        if get_origin(loop.item) is tuple:  # an item of `dict.items()`
            self.values[item] = Value(current, Opaque((loop.item,)))
        else:
            with self.only_if(has_item):
                self.values[item] = self.part(current, loop.item, (loop,) if loop.origin else ())
        return has_item

    def _begin_loop(self, source: ast.expr) -> Cursor:
        name = f"{HIDDEN}loop{len(self.variables.loops)}"
        if isinstance(source, ast.Call) and static_callee(source) is range and not source.keywords:
            first, end, step = self._range(source.args)
            self.require(term("ok", term("sub", end, first)))
            return Cursor(self.variables.loops.setdefault(source, Loop(name, step)), first, end)
        items = self.items(source)
        if items.origin[:1] in (SHARED, (CONTAINING,)) and not self.is_standalone:
            raise Unsupported
        loop = self.variables.loops.setdefault(source, Loop(name, None, item_of(items.annotation), items.origin))
        return Cursor(loop, constant(0), indexed(items))

    def _range(self, arguments: list[ast.expr]) -> _Range:
        """Reads the arguments of a range. The step must be a constant."""
        match [self.passed(argument, int).term for argument in arguments]:
            case [stop]:
                return _Range(constant(0), stop)
            case [start, stop]:
                return _Range(start, stop)
            case [start, stop, Term(value=int(step), is_constant=True)] if step:
                return _Range(start, stop, step)
        raise Unsupported

    def execute(self, statement: ast.stmt) -> None:
        """Executes a statement that does not branch."""
        match statement:
            case ast.Pass() | ast.Expr(ast.Name()):
                pass
            case ast.Delete([ast.Name(name)]) if name in self.variables.errors:
                pass
            # Lowered code enters a `try` statement by adding its handlers to the frame `_f_`.
            case ast.AugAssign(ast.Attribute(ast.Name("_f_"), "blocks"), _, opened):
                self.handlers += ast.literal_eval(opened)
            case ast.AugAssign(ast.Name(name), ast.Add(), value) if get_origin(self.read(name).annotation) is list:
                self._call_list_method(self.read(name), "extend", [value])
            case ast.AugAssign(target, operation, value):
                if statement in self.variables.sums:  # `sum` adds floats more exactly
                    self.require(constant(self.evaluate(value).annotation in (int, bool)))
                self.assign(target, self.evaluate(ast.BinOp(target, operation, value)))
            case ast.Assign([ast.Name(name)], ast.Call(ast.Attribute(ast.Name("_rt_"), "iterate"), [source])):
                self.values[name] = self._begin_loop(source)
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(elements)) if len(targets) == len(elements):
                parts = list(map(self._value_for, targets, elements))
                for part_target, part in zip(targets, parts, strict=True):
                    self.assign(part_target, part)
            case ast.Assign([single], ast.Call(ast.Attribute(holder, "pop"), arguments, [])):
                self.assign(single, self._call_list_method(self.items(holder), "pop", arguments))
            case ast.Assign([single], value):
                self.assign(single, self._value_for(single, value))
            # Before the await in `items.append(await f())`, lowered code looks the method up, which fails for None.
            case ast.Expr(ast.Attribute(ast.Call(ast.Attribute(ast.Name("_rt_"), "inspected"), [holder]), _)):
                self.require(is_present(self.items(holder).term))
            case ast.Expr(ast.Call(ast.Attribute(holder, method), arguments, [])):
                self._call_list_method(self.evaluate(holder), method, arguments)
            case _:
                raise Unsupported

    def _value_for(self, target: ast.expr, node: ast.expr) -> Value:
        expected = self.variables.annotation_of(target.id) if isinstance(target, ast.Name) else UNKNOWN_TYPE
        return self.evaluate(node, self.retained_as(expected))

    def _call_list_method(self, whole: Value, method: str, arguments: list[ast.expr]) -> Value:
        """Changes a list, and returns the result of the method."""
        if get_origin(whole.annotation) is not list:
            raise Unsupported
        match method, arguments:
            case "append", [node]:
                item = self.evaluate(node, item_of(whole.annotation))
                self._change(whole, term("append", whole.term, self._item_for(whole, item)))
            case "extend", [node]:
                added = self.evaluate(node, whole.annotation)
                self._infer(self._variable_with(whole), added.annotation)
                if len(added.origin) > 1:
                    self.variables.aliased.update(added.holders)
                self._change(whole, term("concat", whole.json, self.converted(added, whole.annotation).term))
            case "pop", []:
                self._change(whole, term("slice", whole.json, None, -1))
                return self.part(term("getitem", whole.term, -1), item_of(whole.annotation), SHARED)
            case "pop", [ast.Constant(0)]:
                self._change(whole, term("slice", whole.json, 1, None))
                return self.part(term("getitem", whole.term, 0), item_of(whole.annotation), SHARED)
            case _:
                raise Unsupported
        return NO_VALUE

    def _variable_with(self, whole: Value) -> str:
        """Returns the variable that holds an object directly or in a field, so that the object can be changed."""
        if not self.is_standalone or len(whole.origin) not in (1, 2) or whole.origin[0] not in self.variables.stored:
            raise Unsupported
        return str(whole.origin[0])

    def _item_for(self, whole: Value, item: Value) -> Term:
        """Returns the term for an item that is added to a list or a dict, and records that its object is shared."""
        name = self._variable_with(whole)
        keys = get_args(whole.annotation)[:-1]
        shown = UNKNOWN_TYPE if item.annotation is UNKNOWN_SCALAR else item.annotation
        self._infer(name, GenericAlias(dict if keys else list, (*keys, shown)))
        self.variables.aliased.update(item.holders)
        is_field = len(whole.origin) > 1
        container = whole.annotation if is_field else plain(self.variables.annotations[name])
        return self.converted(item, item_of(container)).term

    def _change(self, whole: Value, changed: Term) -> None:
        """Changes the object `whole` by assigning a changed copy to its variable."""
        name = self._variable_with(whole)
        is_field = len(whole.origin) > 1
        # `NAME.` in `aliased` says that the fields of that variable may be shared.
        if name in self.variables.aliased or (is_field and f"{name}." in self.variables.aliased):
            raise Unsupported
        if is_field:
            record = self.read(name)
            self._change(record, term("setitem", record.term, whole.origin[1], changed))
            return
        self.require(term("ok", changed))
        self.values[name] = value = whole._replace(term=self._masked(name, changed))
        self.changed.add(name)
        for temporary, cursor in self._cursors().items():  # a loop over the list sees the change
            if cursor.loop.origin == (name,):
                self.values[temporary] = cursor._replace(end=indexed(value))
            elif name in cursor.loop.origin:
                raise Unsupported

    def _masked(self, name: str, value: Term) -> Term:
        return term("masked", value) if name in self.variables.masked else value

    def _infer(self, name: str, annotation: Annotation) -> None:
        """Gives a local variable the annotation of a value that it gets.

        This applies only if the variable has no annotation yet, or only a bare `list` or `dict` without an item type.
        """
        variables = self.variables
        known = variables.annotations.get(name)
        adds_items = known is get_origin(annotation) and item_of(annotation) is not UNKNOWN_TYPE
        if variables.is_final or name in variables.parameters or not (known is None or adds_items):
            return
        if isinstance(annotation, Opaque):
            variables.annotations[name] = functools.reduce(operator.or_, annotation.members)
        elif annotation not in (NoneType, UNKNOWN_TYPE, tuple, BaseException):
            is_bare = self.is_standalone and get_args(annotation)[-1:] == (UNKNOWN_TYPE,)  # a later item may show more
            variables.annotations[name] = get_origin(annotation) if is_bare else annotation

    def assign(self, target: ast.expr, value: Value) -> None:
        """Assigns a value to a variable, or to an item or a field of its object."""
        match target:
            case ast.Tuple(targets):
                parts = self.unpacked(value)
                if not parts or len(parts) != len(targets):
                    raise Unsupported
                for part_target, part in zip(targets, parts, strict=True):
                    self.assign(part_target, part)
            case ast.Subscript(holder, key):
                whole = self.mapping(holder)
                self._change(whole, term("setitem", whole.json, self.text(key), self._item_for(whole, value)))
            case ast.Attribute(holder, name):
                self._assign_field(self.evaluate(holder), name, value)
            case ast.Name(name) if name not in self.variables.errors or value.annotation in (BaseException, NoneType):
                if name in self.variables.stored:
                    value = self._stored_in(name, value)
                if value.term.depth:
                    self.require(term("ok", value.term))
                self.values[name] = value
            case _:
                raise Unsupported

    def _assign_field(self, record: Value, name: str, value: Value) -> None:
        cls = record.annotation
        fields = field_annotations(cls)
        if name not in fields or is_pydantic_model(cls) or getattr(cls, "__setattr__") is not object.__setattr__:  # noqa: B009
            raise Unsupported
        owner = self._variable_with(record)
        self.variables.aliased.update(value.holders)
        if value.is_shared:
            self.variables.aliased.add(f"{owner}.")
        field = self.converted(value, plain(fields[name]), accepts_int=True)
        self._change(record, term("setitem", record.term, name, field.term))

    def _stored_in(self, name: str, value: Value) -> Value:
        """Returns the value that the variable `name` has after `value` is assigned to it.

        The server copies an object where Python shares it, and a worker may later change the object. So unless the
        workflow is standalone, the only shared object that can be assigned is the current item of a loop, whose
        identity a worker restores.
        """
        self._infer(name, value.annotation)
        item_of_loop = value.origin[0] if len(value.origin) == 1 and isinstance(value.origin[0], Loop) else None
        for loop, _, _ in self._cursors().values():  # a worker rebuilds a loop from its variables
            if loop is not item_of_loop and name in (loop.target, *loop.origin[:1]):
                raise Unsupported
        if self.is_standalone:
            self._note_aliases(name, value)
        elif item_of_loop is not None and not is_immutable(value.annotation):
            item_of_loop.target = name
        elif value.is_shared:
            value = self.scalar(value)
        declared = self.variables.annotation_of(name)
        stored = self._masked(name, self.storable(value, declared))
        annotation = self.retained_as(declared)
        return Value(stored, value.annotation if annotation is UNKNOWN_TYPE else annotation)

    def _note_aliases(self, name: str, value: Value) -> None:
        """Records which variables share an object after `value` is assigned to the variable `name`."""
        aliased = self.variables.aliased
        source, *fields = value.origin or SHARED
        # `source` is the variable that the value comes from, or a marker of `values.py`. An assignment from or to a
        # variable in `moved` only hands the object on, so it creates no alias if the object had a single name.
        is_only_holder = not fields and source in self.variables.stored and source not in aliased
        is_moved = is_only_holder and (name in self.variables.moved or source in self.variables.moved)
        if value.is_shared and not is_moved:
            aliased.update(value.holders)
            aliased.add(f"{name}." if source == CONTAINING else name)
        if f"{source}." in aliased:
            aliased.add(f"{name}.")

    def storable(self, value: Value, annotation: Annotation) -> Term:
        """Returns the term that the server must store for a value in a variable with this annotation."""
        if self.retained_as(annotation) not in (NoneType, bool, int, str):  # these are read as they are stored
            return self.converted(value, annotation).term
        self.require_literal(value.term, annotation)
        return self.scalar(value).term
