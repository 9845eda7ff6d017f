"""Interprets the calls of frozen code, for `derivation.py`.

| Callee | Result |
|---|---|
| a frozen function or method | what its body returns, with variables of its own for each chain of calls |
| a frozen class | a new datum, which its `__init__` or its arguments fill |
| a task, a workflow or a primitive | a new source; the arguments are recorded |
| anything else | a datum that derives from all arguments, as `library_effects.py` says |

The class of an object is often unknown, so a call of a method may lead to each frozen method of that name.

A *source* is where data enters a run, such as a parameter or the outcome of a task (`format/flows.py`). A *datum*
stands for all objects that one expression creates (`derived_values.py`).
"""

from __future__ import annotations

import ast
import contextvars
import inspect
from collections import defaultdict
from collections.abc import Hashable, Mapping
from types import FunctionType
from typing import NamedTuple

from littlehorse._values.classes import is_record_type
from littlehorse.durable.analysis.names import Function, body_of, local_names, parameter_names, yields
from littlehorse.durable.analysis.trees import last_name
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.masking.derived_values import (
    ANY,
    Arguments,
    Call,
    Closure,
    Datum,
    Value,
    Values,
    in_order,
    union,
)
from littlehorse.durable.compiler.masking.library_effects import Effect, effect_of_function
from littlehorse.durable.compiler.spec.call_sites import CallSite
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyDefinition
from littlehorse.durable.format.flows import OPTIONS, Source, reply_to
from littlehorse.durable.format.units import UNIT_PREFIX

_CHAIN_START = 2
"""Number of calls, counted from the workflow function, by which two chains are told apart, besides their last call."""


class Argument(NamedTuple):
    """Identifies one parameter of an operation, as it is called from one line of the workflow function."""

    operation: Source
    line: str
    """The line of the workflow function that calls the helper with the operation. It is empty without a helper."""
    parameter: str


class _CallKey(NamedTuple):
    """What distinguishes the calls that are interpreted separately."""

    function: Function
    outer: Call | None
    chain: tuple[Hashable, ...]


class Calls(Values):
    """Interprets calls. The key `at` of most methods identifies the expression, and is usually its node."""

    def __init__(self, table: UnitTable, call_sites: Mapping[ast.AST, CallSite], budget: int, is_exact: bool) -> None:
        super().__init__(budget)
        self.is_exact = is_exact
        """Whether a function has variables of its own for each chain of calls."""
        self._table = table
        self._call_sites = call_sites
        self._units = {id(unit.value): unit for unit in table.units if not unit.is_library}
        self._calls: dict[_CallKey, Call] = {}
        self._methods: defaultdict[str, dict[tuple[Function, Call | None], Closure]] = defaultdict(dict)
        """The methods of all frozen classes, by their names."""
        self._arguments: defaultdict[Argument, Value] = defaultdict(set)
        self._named_calls: set[ast.AST] = set()
        """The awaited calls whose result a statement directly assigns or ignores."""
        self._unnamed: set[Source] = set()
        """The other operations of the workflow function, whose results a shortcut may keep in hidden variables."""
        self._requests: dict[Datum, list[str]] = {}
        """The decorators that `on_request` returns, with the names of their events."""
        self._retry_callbacks = {self._units[id(code)].tree for unit in table.policies for code in self._code_in(unit)}
        """The functions in the options of a library's decorator."""
        self._retry_state = self._datum("retry state", is_opaque=True)
        """The argument of these functions. It has an attempt's arguments and outcome, so it derives from any source."""

    def _is_frozen(self, value: object) -> bool:
        unit = self._units.get(id(value))
        return unit is not None and unit.tree is not None

    def _constant(self, at: Hashable, value: object) -> Value:
        """Returns the value of a global name."""
        unit = self._units.get(id(value))
        shared_key = str(id(value))
        if unit is not None and isinstance(unit.tree, Function):
            return {self._datum(shared_key, code=Closure(unit.tree, unit))}
        if isinstance(value, DEFINITION_CLASSES) or self._is_frozen(value):
            return {self._datum(shared_key, code=value)}
        if isinstance(value, contextvars.ContextVar):
            return {self._datum(shared_key, is_opaque=True)}
        code = union(self._constant(at, held) for held in self._code_in(unit)) if unit else set()
        is_library_code = callable(value) and (not code or unit in self._table.policies)
        datum = self._datum((at, id(value)), code=value if is_library_code else None)
        self._add(datum.parts[ANY], code)
        return code | {datum}

    def _code_in(self, constant: Unit) -> list[object]:
        """Returns the tasks and the user's definitions that a constant holds, also through other constants."""
        reached = [constant]
        for unit in reached:
            if unit.tree is None:
                used = [self._table.unit(entry) for entry in unit.uses if entry.startswith(UNIT_PREFIX)]
                reached += [other for other in used if other not in reached]
        return [
            unit.value
            for unit in reached[1:]
            if unit.entry in self._table.definitions or (unit.tree is not None and not unit.is_library)
        ]

    def _bound(self, at: Hashable, receiver: Value, name: str) -> Value:
        """Returns the frozen methods that `receiver.name` may stand for. For a property, it returns the result."""
        found: Value = set()
        for method in list(self._methods[name].values()):
            assert not isinstance(method.node, ast.Lambda)
            self._spend(4 + len(receiver) // 2)
            decorators = set(map(last_name, method.node.decorator_list))
            objects = {datum for datum in receiver if datum.code is None and _may_have(datum.cls, method)}
            classes = {datum for datum in receiver if isinstance(datum.code, type) and _may_have(datum.code, method)}
            if not (objects or classes) or decorators & {"setter", "deleter"}:
                continue
            key = at, method.node, method.outer
            datum = self._datum(key, code=Closure(method.node, method.unit, method.outer, method.owner))
            assert isinstance(datum.code, Closure)
            if "classmethod" in decorators:
                objects |= classes
                if method.owner is not None:
                    objects |= self._constant(at, method.owner)
            if "staticmethod" not in decorators:
                self._add(datum.code.receiver, objects)
            if decorators & {"property", "cached_property"}:
                found |= self._enter(at, datum.code, [])
            else:
                found.add(datum)
        return found

    def _enter(self, at: Hashable, function: Closure, arguments: Arguments) -> Value:
        """Gives a frozen function its arguments, and returns its result as far as it is known."""
        call = self._call_of(at, function)
        if function.node in self._retry_callbacks and isinstance(function.node, ast.AsyncFunctionDef):
            self._add(self._retry_state.inputs, {datum for datum in self._data.values() if datum.source})
            arguments = [*arguments, (ANY, {self._retry_state})]
        self._pass_arguments(at, call, function.receiver, arguments)
        self._raise(call.raised)
        if isinstance(function.node, ast.AsyncFunctionDef):
            return set(call.result)
        # A plain function counts as one computation, so its conditions matter too.
        records = {datum for datum in function.receiver if datum.cls is None or is_record_type(datum.cls)}
        return call.result | {self._datum((at, "plain"), (records, *_values_of(arguments)))}

    def _note_retry_callbacks(self, arguments: Arguments) -> None:
        options = union(_values_of(arguments))
        callbacks = {datum.code.node for datum in options | self._parts_of(options) if isinstance(datum.code, Closure)}
        self._has_grown |= not callbacks <= self._retry_callbacks
        self._retry_callbacks |= callbacks

    def _call_of(self, at: Hashable, function: Closure) -> Call:
        """Returns the `Call` that an expression makes, and creates it if needed. `run` interprets its body later."""
        chain: tuple[Hashable, ...] = ()
        if self._call is not None:
            chain = (*self._call.chain[:_CHAIN_START], at) if self.is_exact else (None,)
        key = _CallKey(function.node, function.outer, chain)
        if key not in self._calls:
            call = self._calls[key] = Call(function, chain, {name: set() for name in local_names(function.node)})
            if yields(*body_of(function.node)):
                call.generator = Datum()
                call.result.add(call.generator)
            self._has_grown = True
        return self._calls[key]

    def _pass_arguments(self, at: Hashable, call: Call, receiver: Value, arguments: Arguments) -> None:
        declared = call.function.node.args
        names = parameter_names(declared)
        positional = [parameter.arg for parameter in (*declared.posonlyargs, *declared.args)]
        variadic = [parameter.arg for parameter in (declared.vararg, declared.kwarg) if parameter is not None]
        if receiver and positional:
            self._add(call.variables[positional.pop(0)], receiver)
            del names[0]
        for key, value in arguments:
            name = positional[key] if isinstance(key, int) and key < len(positional) else str(key)
            if name == ANY:
                takers = names
            else:
                takers = [name] if name in names and name not in variadic else variadic
            for taker in takers:
                if taker in variadic:
                    packed = {self._datum((at, taker))}
                    self._store(packed, value)
                    self._add(call.variables[taker], packed)
                else:
                    self._add(call.variables[taker], value)

    def _apply(self, at: Hashable, callees: Value, arguments: Arguments) -> Value:
        """Returns the result of calling any of the callees."""
        self._spend(len(callees))
        result: Value = set()
        # Callees that are not frozen are called together, as far as they do the same.
        unfrozen: defaultdict[tuple[int, frozenset[Datum]], list[Datum]] = defaultdict(list)
        for callee in in_order(callees):
            code = callee.code
            if isinstance(code, Closure):
                result |= self._enter(at, code, arguments)
            elif isinstance(code, DEFINITION_CLASSES):
                result |= self._operation(at, code, arguments, options=set(callee.inputs))
            elif isinstance(code, type) and self._is_frozen(code):
                result |= self._construct(at, code, arguments)
            elif callee.cls is not None:
                result |= self._apply(at, self._bound(at, {callee}, "__call__"), arguments)
                result.add(self._datum(at, _values_of(arguments)))
            # An opaque datum is its own part. It may be any function, unless it is data that has entered the run.
            elif code is not None or (callee in callee.parts[ANY] and not callee.source):
                unfrozen[id(code), frozenset(self._parts_of({callee}) & self._callbacks)].append(callee)
        for group in unfrozen.values():
            result |= self._library(at, set(group), arguments, effect_of_function(group[0].code))
        return result

    def _construct(self, at: Hashable, cls: type, arguments: Arguments) -> Value:
        datum = self._datum((at, cls), cls=cls)
        instance = {datum}
        constructors = self._bound(at, instance, "__init__")
        self._apply(at, constructors, arguments)
        if not constructors or is_record_type(cls) or issubclass(cls, BaseException):
            self._store(instance, union(_values_of(arguments)))
        for name in list(self._methods):
            if name.startswith("__") and name not in ("__init__", "__call__"):  # Python calls these by itself
                given = self._apply((at, name), self._bound((at, name), instance, name), [(ANY, instance)])
                self._add(datum.parts[""], given | self._parts_of(given - instance))
        return instance

    def _library(self, at: Hashable, receiver: Value, arguments: Arguments, effect: Effect) -> Value:
        """Returns the result of code that is not frozen. It may call the functions that it gets."""
        # `given` has all arguments, and `passed` those that the callee may keep, which excludes a key to look up.
        # `items` collects the existing objects that the result may contain, or may be.
        given = union(_values_of(arguments))
        passed = union(value for key, value in arguments if key != 0 or not effect.has_key)
        items = (passed | self._parts_of(passed) | self._parts_of(receiver)) if effect.shares else set()
        held = set() if effect.is_method else self._parts_of(receiver)  # as by `partial`
        callbacks = (given | held) & self._callbacks
        others = (given | receiver | held) - callbacks
        for callback in in_order(callbacks):
            returned = self._apply((at, "callback"), {callback}, [(ANY, others | self._parts_of(others))])
            items |= returned
            for request in (name for datum in receiver for name in self._requests.get(datum, ())):
                self._add(self._arguments[Argument(reply_to(request), "", OPTIONS)], returned)
        if effect.is_changing:
            changed = receiver if effect.is_method else next(iter(_values_of(arguments)), set())
            self._store(changed, (passed | self._parts_of(passed)) - changed, given - changed)
        if effect.may_quote:
            self._add(self._raised.inputs, given | receiver)
        if effect.may_give_errors or any(key == "return_exceptions" for key, _ in arguments):
            items.add(self._raised_in_branches)
        result = self._datum(at, (given, receiver), is_opaque=True, cls=list if effect.makes_container else None)
        self._add(result.parts[ANY], items)
        return {result} if effect.is_new else {result} | items

    def _operation(
        self, at: Hashable, target: AnyDefinition | FunctionType, arguments: Arguments, options: Value
    ) -> Value:
        """Records the arguments of a task, a workflow or a primitive, and returns its outcome."""
        call_site = self._call_sites.get(at) if isinstance(at, ast.AST) else None
        number = "" if call_site is None else call_site.number
        if isinstance(target, DEFINITION_CLASSES):
            source = f"{target.name}#{number}"
            parameters = list(target.signature.parameters)
        else:
            source = f"#{number}"
            # A timeout is no argument of the operation, but a timer around it.
            parameters = [name for name in inspect.signature(target).parameters if name != "timeout"]
        chain = self._call.chain if self._call else ()
        if not chain and at not in self._named_calls:
            self._unnamed.add(source)
        line = str(getattr(chain[0], "lineno", "")) if chain else ""
        for name in parameters:
            self._arguments.setdefault(Argument(source, line, name), set())
        self._add(self._arguments[Argument(source, line, ANY)], options)
        for key, value in arguments:
            name = parameters[key] if isinstance(key, int) and key < len(parameters) else str(key)
            for taker in parameters if name == ANY and parameters else [name]:
                self._add(self._arguments[Argument(source, line, taker)], value)
        failure = {self._source(f"!{source}")}
        self._add(self._raised.parts[ANY], failure)
        self._add(self._raised_in_branches.parts[ANY], failure)
        return {self._source(source)}


def _values_of(arguments: Arguments) -> list[Value]:
    return [value for _, value in arguments]


def _may_have(cls: type | None, method: Closure) -> bool:
    """Returns whether a class may inherit a method. `issubclass` would ask the metaclass, and a protocol refuses."""
    return cls is None or method.owner is None or method.owner in cls.__mro__
