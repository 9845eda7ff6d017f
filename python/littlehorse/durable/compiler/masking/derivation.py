"""Finds from which inputs and outcomes each value that leaves a run can derive.

This is a flow-insensitive abstract interpretation. The frozen code is executed on sets of `Datum`s, without regard to
the order of statements or to conditions, and that is repeated until no set grows. An assignment adds to a variable
instead of replacing it:

    note = "none"
    await log(note)             # derives from `pin`, although the next line comes later
    note = f"tried {pin}"

That masks more than necessary, but needs no model of loops, handlers or concurrent branches. The result of code that is
not frozen is assumed to derive from all its arguments.

A *source* is where data enters a run, such as a parameter or the outcome of a task (`format/flows.py`). A *datum*
stands for all objects that one expression creates (`derived_values.py`).

Interpreting a call does not enter the callee. It only adds the arguments to the variables of a `Call`, and returns the
result that is known so far (`derived_calls.py`). In each round, `run` interprets the body of every `Call`, including
those that the round itself finds. Any change sets `_has_grown`, which asks for a further round. `flows` then follows
each recorded value back to its sources.

`_raised` collects the exceptions of the current `try` body or function. Its `parts` are the exception objects, and its
`inputs` are the values that the message of a library's exception may quote.
"""

from __future__ import annotations

import ast
import inspect
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace

from littlehorse._definitions.workflow_source import shown_path
from littlehorse._text.class_names import has_library_folder
from littlehorse.durable import primitives
from littlehorse.durable.analysis.names import (
    Comprehension,
    Definition,
    Function,
    NamedFunction,
    defaults_of,
    loop_variables,
    parameter_names,
    targets_of,
)
from littlehorse.durable.analysis.trees import children, line_of, walk
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.masking.derived_calls import Calls
from littlehorse.durable.compiler.masking.derived_values import (
    ANY,
    Arguments,
    Call,
    Closure,
    Datum,
    Value,
    union,
)
from littlehorse.durable.compiler.masking.library_effects import effect_of_method
from littlehorse.durable.compiler.masking.sources import SourceIndex
from littlehorse.durable.compiler.spec.call_sites import CallSite
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_callee, static_value
from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.durable.format.flows import Flows, Source, shown_argument
from littlehorse.durable.format.nodes import DEADLINE, SLEEP

_DISPLAYS = (ast.List, ast.Set, ast.Dict, ast.ListComp, ast.SetComp, ast.DictComp)

_EXPRESSION_STEPS = 12
"""Number of operations on small sets that take as long as the visit of an expression."""


class Interpreter(Calls):
    """Interprets the statements and expressions of one workflow."""

    def __init__(
        self, table: UnitTable, call_sites: Mapping[ast.AST, CallSite], main: NamedFunction, budget: int, is_exact: bool
    ) -> None:
        super().__init__(table, call_sites, budget, is_exact)
        self._index = SourceIndex()
        self._main = main
        self._result: Value = set()
        self._variables: dict[str, Value] = {}
        """The values of the workflow function's variables."""
        self._returns: defaultdict[str, Value] = defaultdict(set)
        """What the workflow function returns, by line."""
        self._lines: defaultdict[str, Value] = defaultdict(set)
        """All values that each `FILE:LINE` computes with. An exception from that line may quote any of them."""
        self._comprehensions: dict[tuple[Call, Comprehension], Call] = {}
        self._shown_paths: dict[tuple[ast.Call, str], ast.expr] = {}
        self._shown_files = {unit.file: shown_path(unit.file) for unit in table.own_trees()}
        self._file = ""
        self._line = 0
        for unit in self._units.values():
            if unit.statement and isinstance(unit.tree, ast.Module) and isinstance(unit.value, type):
                statement = unit.tree.body[0]
                assert isinstance(statement, ast.ClassDef)
                self._add_methods(statement, unit, unit.value)

    def run(self, function: Callable[..., object], variables: Collection[str]) -> None:
        """Interprets all calls until no set grows. Raises OverBudget."""
        inputs: Arguments = [(name, {self._source(name)}) for name in inspect.signature(function).parameters]
        while self._has_grown:
            self._has_grown = False
            self._call = None
            self._result = self._apply(self._main, self._constant(self._main, function), inputs)
            calls = list(self._calls.values())
            for call in calls:
                if self._is_main(call):  # a correction may give any variable a masked value
                    self._variables = {name: call.variables[name] for name in variables if name in call.variables}
                    for name, value in self._variables.items():
                        self._add(value, {self._source(name)})
                self._execute_call(call)
                if len(calls) < len(self._calls):
                    calls += list(self._calls.values())[len(calls) :]

    def flows(self) -> Flows:
        """Returns the sources of all values that leave a run."""
        arguments: dict[Source, dict[str, dict[str, list[Source]]]] = {}
        for argument in sorted(self._arguments):
            by_parameter = arguments.setdefault(argument.operation, {}).setdefault(argument.line, {})
            by_parameter[argument.parameter] = self._sources_of(self._arguments[argument])
        results = {line: self._sources_of(self._returns[line]) for line in sorted(self._returns)}
        return Flows(
            results=results | {"": self._sources_of(self._result)},
            variables={name: self._sources_of(value) for name, value in self._variables.items()},
            arguments=arguments,
            lines={line: self._sources_of(self._lines[line]) for line in sorted(self._lines)},
            unnamed=sorted(self._unnamed),
        )

    def _sources_of(self, value: Value) -> list[Source]:
        return self._index.sources_of(value)

    def parameter_sources(self, name: str) -> set[Source]:
        """Returns the sources of all parameters with this name, in all functions except the workflow function."""
        calls = (call for call in self._calls.values() if not self._is_main(call))
        values = [call.variables[name] for call in calls if name in parameter_names(call.function.node.args)]
        return set(self._index.sources_of(union(values)))

    def returned_sources(self) -> set[Source]:
        """Returns the sources that the workflow's result is or contains."""
        held: Value = set()
        more = self._result
        while more:
            held |= more
            more = self._parts_of(more) - held
        return {datum.source for datum in held}

    @property
    def _current(self) -> Call:
        assert self._call is not None
        return self._call

    def _is_main(self, call: Call) -> bool:
        return call.function.node is self._main and not call.chain

    def _add_methods(self, tree: ast.ClassDef, unit: Unit, owner: type | None, outer: Call | None = None) -> None:
        for node in tree.body:
            if isinstance(node, ast.ClassDef):
                self._add_methods(node, unit, None, outer)
            elif isinstance(node, NamedFunction) and (node, outer) not in self._methods[node.name]:
                self._methods[node.name][node, outer] = Closure(node, unit, outer, owner)
                self._has_grown = True

    def _execute_call(self, call: Call) -> None:
        node = call.function.node
        self._call = call
        self._raised = call.raised
        self._file = self._shown_files[call.function.unit.file]
        if isinstance(node, ast.Lambda):
            self._line = node.lineno
            self._add(call.result, self._value(node.body))
        else:
            self._execute(node.body)
        if call.chain:  # it may be the function of a branch
            self._raise(call.raised, self._raised_in_branches)

    def _variable(self, name: str) -> Value:
        """Returns the value of a variable, which may belong to an enclosing function. Callers add to this set."""
        call: Call | None = self._current
        while call is not None and name not in call.variables:
            call = call.function.outer
        return (call or self._current).variables.setdefault(name, set())

    def _execute(self, statements: Iterable[ast.AST]) -> None:
        for node in statements:
            self._line = line_of(node) or self._line
            self._lines.setdefault(f"{self._file}:{self._line}", set())
            if isinstance(node, (ast.Try, ast.TryStar)):
                self._try(node)
                continue
            self._statement(node)
            if not isinstance(node, Definition):
                self._execute(child for child in children(node) if isinstance(child, (ast.stmt, ast.match_case)))

    def _statement(self, node: ast.AST) -> None:
        """Interprets a statement without those inside it."""
        if isinstance(node, (ast.Assign, ast.AnnAssign, ast.Expr)) and isinstance(node.value, ast.Await):
            self._named_calls.add(node.value.value)
        match node:
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)) if not _has_star(*targets, *values):
                for target, item in zip(targets, values, strict=False):
                    self._assign(target, self._value(item))
            case ast.Assign() | ast.AnnAssign():
                for target in targets_of(node):
                    self._assign(target, self._value(node.value))
            case ast.AugAssign():
                self._augmented_assignment(node)
            case ast.For() | ast.AsyncFor():
                self._assign(node.target, self._read(node, self._value(node.iter)))
            case ast.With() | ast.AsyncWith():
                for context in node.items:
                    manager = self._value(context.context_expr)
                    self._assign(context.optional_vars, manager | self._read(context, manager, name=""))
            case ast.Return():
                self._return(node)
            case ast.Raise():
                self._add(self._raised.parts[ANY], self._value(node.exc))
            case ast.Assert():
                self._add(self._raised.parts[ANY], self._value(node.msg))
                self._value(node.test)
            case ast.Match():
                self._match(node)
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                function = self._value(node)
                for decorator in reversed(node.decorator_list):
                    function = self._apply(decorator, self._value(decorator), [(0, function)])
                self._add(self._variable(node.name), function)
            case ast.ClassDef():
                self._add_methods(node, self._current.function.unit, None, self._current)
                self._add(self._variable(node.name), {self._datum(node, code=object)})
            case _:
                self._operands(node)

    def _augmented_assignment(self, node: ast.AugAssign) -> None:
        """Interprets `x += y`, which changes a container in place, and otherwise computes a new value."""
        old = self._value(node.target)
        added = self._value(node.value)
        containers = {datum for datum in old if isinstance(node.value, _DISPLAYS) or datum.cls is not None}
        self._store(containers, self._parts_of(added), added)
        self._assign(node.target, {self._datum(node, (old, added), is_opaque=True)})

    def _return(self, node: ast.Return) -> None:
        call = self._current
        value = self._value(node.value)
        self._add(call.generator.parts[ANY] if call.generator else call.result, value)
        if self._is_main(call):
            self._returns[str(node.lineno)] |= value

    def _match(self, node: ast.Match) -> None:
        """Gives each name in a pattern the subject, and its parts at any depth."""
        subject = self._value(node.subject)
        for case in node.cases:
            for pattern in walk(case.pattern):
                subject |= self._read(pattern, subject)
                if isinstance(pattern, (ast.MatchAs, ast.MatchStar)) and pattern.name:
                    self._add(self._variable(pattern.name), subject)
                elif isinstance(pattern, ast.MatchMapping) and pattern.rest:
                    self._add(self._variable(pattern.rest), subject)

    def _try(self, node: ast.Try | ast.TryStar) -> None:
        """Interprets a `try` statement.

        A clause that names only the project's classes catches only what was raised explicitly or by an operation. Any
        other clause may catch the exception of a library, whose message may quote the library's arguments.
        """
        outer = self._raised
        raised = self._raised = self._datum(node)
        self._execute(node.body)
        self._raised = outer
        self._raise(raised)
        for handler in node.handlers:
            named = handler.type.elts if isinstance(handler.type, (ast.Tuple, ast.List)) else [handler.type]
            caught = set(raised.parts[ANY])
            # The clause may catch a library's exception, whose message may quote the library's arguments.
            if not all(map(_is_own_class, map(static_value, named))):
                caught.add(self._datum(handler, [raised.inputs]))
            if handler.name:
                self._add(self._variable(handler.name), caught)
            self._execute(handler.body)
        self._execute((*node.orelse, *node.finalbody))

    def _assign(self, target: ast.expr | None, value: Value) -> None:
        match target:
            case ast.Name():
                self._add(self._variable(target.id), value)
            case ast.Tuple() | ast.List():
                for item in target.elts:
                    self._assign(item, self._read(target, value))
            case ast.Starred():
                rest = {self._datum(target)}
                self._store(rest, value)
                self._assign(target.value, rest)
            case ast.Attribute():
                may_be_property = bool(self._methods[target.attr])
                self._store(self._value(target.value), value, name=ANY if may_be_property else target.attr)
            case ast.Subscript():
                self._store(self._value(target.value), value, self._value(target.slice))

    def _operands(self, node: ast.AST) -> Value:
        return union([self._value(child) for child in children(node) if isinstance(child, ast.expr)])

    def _value(self, node: ast.expr | NamedFunction | None) -> Value:
        """Interprets an expression, and records its value for its line and that of its statement."""
        if node is None or isinstance(node, ast.Constant):
            return set()
        known = static_value(node)
        if known is UNKNOWN or self._is_frozen_method(node, known):
            value = self._expression(node)
        else:
            value = self._constant(node, known)
        self._spend(_EXPRESSION_STEPS, len(value))
        for line in {self._line, line_of(node) or self._line}:
            self._lines[f"{self._file}:{line}"] |= value
        return value

    def _is_frozen_method(self, node: ast.AST, value: object) -> bool:
        """Returns whether an expression is `Class.method` of the project."""
        if not isinstance(node, ast.Attribute) or not _is_own_class(static_value(node.value)):
            return False
        return inspect.isroutine(value) and bool(self._methods[node.attr])

    def _expression(self, node: ast.expr | NamedFunction) -> Value:
        match node:
            case ast.Name(id="_live_"):
                return {self._datum(node, is_opaque=True)}
            case ast.Name():
                return set(self._variable(node.id))
            case ast.Attribute():
                owner = self._value(node.value)
                return self._read(node, owner, name=node.attr) | self._bound(node, owner, node.attr)
            case ast.Subscript():
                index = self._value(node.slice)
                self._add(self._raised.inputs, index)  # a KeyError quotes it
                return self._read(node, self._value(node.value), index)
            case ast.Starred():
                return self._read(node, self._value(node.value))
            case ast.Call():
                return self._call_value(node)
            case ast.Lambda() | ast.FunctionDef() | ast.AsyncFunctionDef():
                return self._closure(node)
            case ast.NamedExpr():
                value = self._value(node.value)
                self._assign(node.target, value)
                return value
            case ast.IfExp():
                self._value(node.test)
                return self._value(node.body) | self._value(node.orelse)
            case ast.BoolOp():
                return self._operands(node)
            case ast.Await():
                if node.value not in self._call_sites and not self._is_frozen(static_callee(node.value)):
                    self._raise(self._raised_in_branches)  # it may be a future
                return self._operands(node)
            case ast.Yield() | ast.YieldFrom():
                return self._yield(node)
            case ast.ListComp() | ast.SetComp() | ast.DictComp() | ast.GeneratorExp():
                return self._comprehension(node)
        return self._composed(node)

    def _closure(self, node: Function) -> Value:
        """Returns an inner function, and gives its calls their defaults."""
        datum = self._datum(node, code=Closure(node, self._current.function.unit, self._current))
        for name, default in defaults_of(node.args).items():
            self._spend(len(self._calls) // 8)
            for call in [call for call in self._calls.values() if call.function.node is node]:
                self._add(call.variables[name], self._value(default))
        return {datum}

    def _yield(self, node: ast.Yield | ast.YieldFrom) -> Value:
        generator = {self._current.generator or Datum()}
        value = self._value(node.value)
        if isinstance(node, ast.YieldFrom):
            value = self._read(node.value, value)
        self._store(generator, value)
        return self._read(node, generator)

    def _comprehension(self, node: Comprehension) -> Value:
        """Interprets a comprehension, which has variables of its own."""
        outer = self._current
        first_items = self._value(node.generators[0].iter)
        if (outer, node) not in self._comprehensions:
            variables: dict[str, Value] = {name: set() for name in loop_variables(node)}
            self._comprehensions[outer, node] = Call(replace(outer.function, outer=outer), outer.chain, variables)
        self._call = self._comprehensions[outer, node]
        for loop in node.generators:
            items = first_items if loop is node.generators[0] else self._value(loop.iter)
            self._assign(loop.target, self._read(loop, items))
            for condition in loop.ifs:
                self._value(condition)
        value = self._composed(node)
        self._call = outer
        return value

    def _composed(self, node: ast.AST) -> Value:
        """Returns the value of a display or an operator."""
        operands = self._operands(node)
        if isinstance(node, ast.Dict):
            return self._dict(node, zip(node.keys, node.values, strict=True))
        if isinstance(node, ast.DictComp):
            return self._dict(node, [(node.key, node.value)])
        if isinstance(node, (*_DISPLAYS, ast.Tuple, ast.GeneratorExp)):
            container = {self._datum(node, cls=list)}
            self._store(container, operands)
            return container
        return {self._datum(node, [operands], is_opaque=True)}

    def _dict(self, node: ast.AST, items: Iterable[tuple[ast.expr | None, ast.expr]]) -> Value:
        container = {self._datum(node, cls=dict)}
        for key, item in items:
            value = self._value(item)
            if key is None:  # `**other`
                value = self._read(item, value)
            self._store(container, value, self._value(key))
        return container

    def _arguments_of(self, call: ast.Call) -> Arguments:
        arguments: Arguments = []
        for position, node in enumerate(call.args):
            is_shifted = _has_star(*call.args[: position + 1])
            arguments.append((ANY if is_shifted else position, self._value(node)))
        for keyword in call.keywords:
            value = self._value(keyword.value)
            arguments.append((keyword.arg, value) if keyword.arg else (ANY, self._read(keyword, value)))
        return arguments

    def _call_value(self, node: ast.Call) -> Value:
        arguments = self._arguments_of(node)
        callee = static_value(node.func)
        if node in self._table.policy_expressions:
            self._note_retry_callbacks(arguments)
        call_site = self._call_sites.get(node)
        if call_site is not None and call_site.kind not in (SLEEP, DEADLINE) and inspect.isfunction(callee):
            arguments += [(shown_argument(path), self._value(self._shown(node, path))) for path in call_site.shows]
            outcome = self._result_of_primitive(node, self._operation(node, callee, arguments, options=set()))
            if callee is primitives.on_request:
                self._requests |= {datum: list(map(str, call_site.targets)) for datum in outcome}
            return outcome
        if (callee is any or callee is all) and node.args and isinstance(node.args[0], ast.GeneratorExp):
            return set()  # like a loop with a condition
        if callee is super:
            return union(self._variable(name) for name in parameter_names(self._current.function.node.args)[:1])
        if callee is UNKNOWN and isinstance(node.func, ast.Attribute):
            return self._method_call(node, node.func, arguments)
        result = self._apply(node, self._value(node.func), arguments)
        match node.func:
            # `freezing/references.py` wraps each method with the name of a task, such as the `update` of a dict.
            case ast.Call(ast.Lambda(ast.arguments(args=[ast.arg("_member_")])), [ast.Attribute() as method]):
                result |= self._method_call(node, method, arguments)
        return result

    def _shown(self, call: ast.Call, path: str) -> ast.expr:
        """Returns the expression that a path in the `shows=` of a call stands for."""
        if (call, path) not in self._shown_paths:
            name, *fields = path.split(".")
            node: ast.expr = ast.copy_location(ast.Name(name), call)
            for field in fields:
                node = ast.copy_location(ast.Attribute(node, field), call)
            self._shown_paths[call, path] = node
        return self._shown_paths[call, path]

    def _result_of_primitive(self, node: ast.Call, outcome: Value) -> Value:
        return {self._datum(node, [outcome], is_opaque=True)}  # `on` gives it to a handler

    def _method_call(self, node: ast.Call, method: ast.Attribute, arguments: Arguments) -> Value:
        """Interprets `x.name(...)`, and returns the union of the results of all possible callees.

        These are a method of a task, a frozen method, a function in the attribute `name`, and a method of a library.
        """
        receiver = self._value(method.value)
        name = method.attr
        definitions = {datum for datum in receiver if isinstance(datum.code, DEFINITION_CLASSES)}
        if definitions and name == "with_options":
            options = [value for _, value in arguments]
            return {self._datum((node, datum), [datum.inputs, *options], code=datum.code) for datum in definitions}
        effect = effect_of_method(name)
        stored: Value = set()
        if not effect.is_known:
            stored = {datum for datum in self._read(method, receiver, name=name) if datum.code}
        result = self._apply(node, definitions | stored | self._bound(method, receiver, name), arguments)
        if (effect.is_known or not self._methods[name]) and not definitions:
            objects = {datum for datum in receiver if effect.is_known or datum.cls is None or not stored}
            result |= self._library(node, objects, arguments, effect)
        return result


def _has_star(*nodes: ast.expr) -> bool:
    return any(isinstance(node, ast.Starred) for node in nodes)


def _is_own_class(value: object) -> bool:
    return isinstance(value, type) and not has_library_folder(value)
