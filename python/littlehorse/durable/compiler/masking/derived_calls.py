"""Interprets the calls of frozen code on sets of `Datum`s, for `derivation.py`."""

from __future__ import annotations

import ast
import contextvars
import inspect
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit
from littlehorse.durable.compiler.masking.library_effects import effect_of_function
from littlehorse.durable.compiler.syntax.names import FUNCTIONS, body_of, local_names, own_nodes, parameter_names
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.worker.calling.exception_data import is_record

ANY = "*"
"""The key of an argument whose position is unknown, and of the parts that any attribute may give."""


@dataclass(eq=False)
class Datum:
    """All objects that one expression creates. They contain `parts`, and are computed from `inputs`."""

    parts: defaultdict[str, Value] = field(default_factory=lambda: defaultdict(set))
    inputs: Value = field(default_factory=set)
    source: str = ""
    code: Any = None
    """What calling it does: a `Closure`, a frozen class, a task or a workflow, or any object of a library."""
    cls: type | None = None
    """Its class, if that is frozen or it is a list, dict or set."""


Value = set[Datum]
Arguments = list[tuple[int | str, Value]]


@dataclass(eq=False)
class Closure:
    """A function, with the call in which it was defined, and for a bound method its object."""

    node: Any
    unit: Unit
    outer: Call | None = None
    owner: type | None = None
    receiver: Value | None = None


@dataclass(eq=False)
class Call:
    """The calls of a function through a `chain` of others. Its exceptions are the parts and inputs of `raised`."""

    function: Closure
    chain: tuple[Any, ...]
    variables: dict[str, Value]
    result: Value = field(default_factory=set)
    raised: Datum = field(default_factory=Datum)
    generator: Datum | None = None


def parts_of(value: Value) -> Value:
    """Returns what indexing or iterating can give."""
    return {part for each in value for parts in each.parts.values() for part in parts}


def sources_of(value: Iterable[Datum]) -> list[str]:
    """Returns the sources from which a value or any part of it derives."""
    seen = set(pending := list(value))
    while pending:
        each = pending.pop()
        new = each.inputs.union(*each.parts.values()) - seen
        seen |= new
        pending += new
    return sorted({each.source for each in seen} - {""})


class Calls:
    """Interprets calls. `Derivation` adds the rest of the language."""

    def __init__(self, freezer: Freezer) -> None:
        self._freezer, self._has_grown = freezer, True
        self._units = {id(unit.value): unit for unit in freezer.units if not unit.is_library}
        self._data: dict[Any, Datum] = {}
        self._calls: dict[Any, Call] = {}
        self._methods: defaultdict[str, dict[Any, Closure]] = defaultdict(dict)
        self._arguments: defaultdict[tuple[str, str, str], Value] = defaultdict(set)
        """What operations get, by their source, the line of the workflow function that leads there, and the name."""
        self._named: set[ast.AST] = set()
        self._unnamed: set[str] = set()
        self._raised_elsewhere = Datum()
        """What is raised outside the workflow function, and may come out of a future."""
        self._raised, self._call = Datum(), Call(Closure(None, Unit("", None)), (), {})

    def _add(self, target: Value, value: Value) -> None:
        if not value <= target:
            target |= value
            self._has_grown = True

    def _datum(self, key: Any, inputs: Iterable[Value] = (), is_opaque: bool = False, **facts: Any) -> Datum:
        """Returns the datum of an expression in the current call. The parts of an opaque one are itself."""
        key = key if isinstance(key, str) else (self._call, key)
        if (datum := self._data.get(key)) is None:
            datum = self._data[key] = Datum(**facts)
            datum.parts[ANY] |= {datum} if is_opaque else set()
        self._add(datum.inputs, set().union(*inputs))
        return datum

    def _source(self, name: str) -> Datum:
        return self._datum(name, is_opaque=True, source=name)

    def _read(self, key: Any, value: Value, *indexes: Value, name: str | None = None) -> Value:
        """Returns the items of a value, or its attribute with a name."""
        found = parts_of(value) if name is None else {it for each in value for it in each.parts[name] | each.parts[ANY]}
        return found | {self._datum((key, "read"), (*indexes, *(each.inputs for each in value)))}

    def _store(self, value: Value, stored: Value, key: Iterable[Datum] = (), name: str = ANY) -> None:
        for each in value:
            is_plain = each.cls is not None and not is_record(each.cls)
            self._add(each.parts[name if is_plain else ANY], stored)
            self._add(each.inputs, set(key))

    def _raise(self, raised: Datum, into: Datum | None = None) -> None:
        self._add((into or self._raised).parts[ANY], raised.parts[ANY])
        self._add((into or self._raised).inputs, raised.inputs)

    def _constant(self, node: Any, value: Any) -> Value:
        """Returns the value of a global name."""
        unit = self._units.get(id(value))
        if isinstance(value, (TaskDefinition, WorkflowDefinition)) or (unit and unit.tree):
            is_function = unit is not None and isinstance(unit.tree, FUNCTIONS)
            return {self._datum(str(id(value)), code=Closure(unit.tree, unit) if unit and is_function else value)}
        if isinstance(value, contextvars.ContextVar):
            return {self._datum(str(id(value)), is_opaque=True)}
        used, pending = {unit.name} if unit else set(), [unit] if unit else []
        for each in pending:
            more = {it for it in each.uses if it.startswith("u:") and each.tree is None} - used
            used |= more
            pending += map(self._freezer.unit, more)
        held = [
            it.value for it in pending[1:] if it.name in self._freezer.definitions or (it.tree and not it.is_library)
        ]
        code = set().union(*(self._constant(node, each) for each in held))
        datum = self._datum((node, id(value)), code=value if callable(value) and not code else None)
        self._add(datum.parts[ANY], code)
        return code | {datum}

    def _bound(self, node: Any, receiver: Value, name: str) -> Value:
        """Returns the frozen methods with a name that a value may have."""
        found = set()
        for method in list(self._methods[name].values()):
            decorators = {getattr(it, "id", getattr(it, "attr", "")) for it in method.node.decorator_list}
            owners = {it for it in receiver if _may_be(it.cls, method.owner) and it.code is None}
            classes = {it for it in receiver if isinstance(it.code, type) and _may_be(it.code, method.owner)}
            if not (owners or classes) or decorators & {"setter", "deleter"}:
                continue
            closure = Closure(method.node, method.unit, method.outer, method.owner, set())
            datum = self._datum((node, method.node, method.outer), code=closure)
            if "classmethod" in decorators:
                owners |= classes | (self._constant(node, method.owner) if method.owner else set())
            self._add(datum.code.receiver, set() if "staticmethod" in decorators else owners)
            is_property = decorators & {"property", "cached_property"}
            found |= self._enter(node, datum.code, []) if is_property else {datum}
        return found

    def _enter(self, node: Any, function: Closure, arguments: Arguments) -> Value:
        """Gives a frozen function its arguments, and returns its result as far as it is known."""
        chain = (*self._call.chain[:2], node) if self._call.function.node else ()
        key = function.node, function.outer, chain
        if (call := self._calls.get(key)) is None:
            call = self._calls[key] = Call(function, chain, {name: set() for name in local_names(function.node)})
            if any(isinstance(it, (ast.Yield, ast.YieldFrom)) for it in own_nodes(*body_of(function.node))):
                call.result.add(generator := Datum())
                call.generator = generator
            self._has_grown = True
        declared = function.node.args
        positional, names = [it.arg for it in (*declared.posonlyargs, *declared.args)], parameter_names(declared)
        rest = [it.arg for it in (declared.vararg, declared.kwarg) if it is not None]
        if function.receiver and positional:
            self._add(call.variables[names.pop(0)], function.receiver)
            del positional[0]
        for at, value in arguments:
            name = positional[at] if isinstance(at, int) and at < len(positional) else at
            for each in names if name == ANY else [name] if name in names and name not in rest else rest:
                if each in rest:
                    self._store(packed := {self._datum((node, each))}, value)
                self._add(call.variables[str(each)], packed if each in rest else value)
        self._raise(call.raised)
        if isinstance(function.node, ast.AsyncFunctionDef):
            return set(call.result)
        # A plain function counts as one computation, so its conditions matter too.
        records = {it for it in function.receiver or () if it.cls is None or is_record(it.cls)}
        return call.result | {self._datum((node, "plain"), (records, *(value for _, value in arguments)))}

    def _apply(self, node: Any, callees: Value, arguments: Arguments) -> Value:
        """Returns the result of calling any of the callees."""
        result: Value = set()
        for callee in list(callees):
            if isinstance(callee.code, Closure):
                result |= self._enter(node, callee.code, arguments)
            elif isinstance(callee.code, (TaskDefinition, WorkflowDefinition)):
                result |= self._operation(node, callee.code, arguments, set(callee.inputs))
            elif isinstance(callee.code, type) and getattr(self._units.get(id(callee.code)), "tree", None):
                result |= self._construct(node, callee.code, arguments)
            elif callee.cls is not None:
                methods = self._bound(node, {callee}, "__call__")
                result |= self._apply(node, methods, arguments) | {self._datum(node, [it for _, it in arguments])}
            elif callee.code is not None or (callee in callee.parts[ANY] and not callee.source):
                result |= self._library(node, {callee}, arguments, effect_of_function(callee.code))
        return result

    def _construct(self, node: Any, cls: type, arguments: Arguments) -> Value:
        instance = {datum := self._datum((node, cls), cls=cls)}
        constructors = self._bound(node, instance, "__init__")
        self._apply(node, constructors, arguments)
        if not constructors or is_record(cls) or issubclass(cls, BaseException):
            self._store(instance, set().union(*(value for _, value in arguments)))
        for name in [it for it in self._methods if it.startswith("__") and it not in ("__init__", "__call__")]:
            given = self._apply((node, name), self._bound((node, name), instance, name), [(ANY, instance)])
            self._add(datum.parts[""], given | parts_of(given - instance))  # Python calls these by itself
        return instance

    def _library(self, node: Any, receiver: Value, arguments: Arguments, effect: Any) -> Value:
        """Returns the result of code that is not frozen. It may call the functions that it gets."""
        given = set().union(*(value for _, value in arguments))
        passed = set().union(*(value for at, value in arguments if at != 0 or not effect.has_key))
        items = (passed | parts_of(passed) | parts_of(receiver)) if effect.shares else set()
        held = set() if effect.is_method else parts_of(receiver)  # as by `partial`
        callbacks = {it for it in given | held if isinstance(it.code, (Closure, TaskDefinition, WorkflowDefinition))}
        for callback in callbacks:
            others = (given | receiver | held) - callbacks
            items |= self._apply((node, "callback"), {callback}, [(ANY, others | parts_of(others))])
        if effect.is_changing:
            changed = receiver if effect.is_method else next((value for _, value in arguments), set())
            self._store(changed, (passed | parts_of(passed)) - changed, given - changed)
        if effect.may_quote:
            self._add(self._raised.inputs, given | receiver)
        if effect.may_give_errors or any(at == "return_exceptions" for at, _ in arguments):
            items |= {self._raised_elsewhere}
        result = self._datum(node, (given, receiver), is_opaque=True, cls=effect.container)
        self._add(result.parts[ANY], items)
        return {result} if effect.is_new else {result} | items

    def _operation(self, node: Any, target: Any, arguments: Arguments, options: Value) -> Value:
        """Records the arguments of an operation, and returns its outcome."""
        place, name = getattr(node, "place_", None), getattr(target, "name", "")
        source = f"{name}#{place.number if place else ''}"
        names = list(getattr(target, "signature", None).parameters if name else inspect.signature(target).parameters)  # type: ignore[union-attr]
        self._unnamed |= set() if self._call.chain or node in self._named else {source}
        first = self._call.chain[0] if self._call.chain else None
        line = str(getattr(first, "lineno", ""))
        for each in (*names, ANY):
            self._add(self._arguments[source, line, each], options if each == ANY else set())
        for at, value in arguments:
            for each in names if at == ANY else [names[at] if isinstance(at, int) and at < len(names) else str(at)]:
                self._add(self._arguments[source, line, each], value)
        for raised in (self._raised, self._raised_elsewhere):
            self._add(raised.parts[ANY], {self._source(f"!{source}")})
        return {self._source(source)}


def _may_be(cls: type | None, owner: type | None) -> bool:
    return cls is None or owner is None or issubclass(cls, owner)
