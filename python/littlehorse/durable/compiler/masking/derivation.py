"""Finds from which inputs and outcomes each value that leaves a run can derive, so that masks follow it (03/E-1136).

The frozen code is interpreted on sets of `Datum`s, without regard to the order of statements or to conditions, until no
set grows. A function has its own variables for each chain of calls that leads to it. What is not frozen gives a result
that derives from all its arguments.
"""

from __future__ import annotations

import ast
import inspect
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from littlehorse.definitions.workflow_source import shown_path
from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit
from littlehorse.durable.compiler.masking.derived_calls import (
    ANY,
    Arguments,
    Call,
    Calls,
    Closure,
    Datum,
    Value,
    parts_of,
    sources_of,
)
from littlehorse.durable.compiler.masking.library_effects import effect_of_method
from littlehorse.durable.compiler.syntax.names import (
    FUNCTIONS,
    UNKNOWN,
    defaults_of,
    loop_variables,
    own_nodes,
    parameter_names,
    static_value,
)
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.compiler.syntax.trees import children, walk
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.machine.operations import DEADLINE, SLEEP
from littlehorse.worker.calling.exception_data import is_installed

_DISPLAYS = (ast.List, ast.Set, ast.Dict, ast.ListComp, ast.SetComp, ast.DictComp)


class Derivation(Calls):
    """The sources of one workflow's values. Create it before the code is lowered.

    A source is the name of a variable, `TARGET#PLACE` for the result of an operation, or that after `!` for a failure.
    """

    def __init__(self, freezer: Freezer, function: Any, variables: Iterable[str]) -> None:
        super().__init__(freezer)
        self._lines: defaultdict[str, Value] = defaultdict(set)
        self._line, self._file = 0, ""
        self._returns: defaultdict[str, Value] = defaultdict(set)
        """What the workflow function returns, by line."""
        self._scopes: dict[tuple[Call, Any], Call] = {}
        for unit in (each for each in self._units.values() if each.tree and each.statement):
            self._add_methods(unit.tree.body[0], unit, unit.value)
        start, main = self._call, freezer.main.tree
        self._main = main
        inputs: Arguments = [(name, {self._source(name)}) for name in inspect.signature(function).parameters]
        while self._has_grown:
            self._has_grown, self._call = False, start
            self._result = self._apply(main, self._constant(main, function), inputs)
            self._variables = {}
            for call in (calls := list(self._calls.values())):
                if call.function.node is main and not call.chain:
                    self._variables = {name: call.variables[name] for name in variables if name in call.variables}
                    for name, value in self._variables.items():
                        self._add(value, {self._source(name)})
                self._execute_call(call)
                calls += list(self._calls.values())[len(calls) :]

    def data(self) -> dict[str, Any]:
        """Returns the sources of the result, the variables, the arguments, and all that each line computes with.

        `unnamed` are the operations whose results a shortcut may keep outside the variables.
        """
        arguments: dict[str, Any] = {}
        for (source, line, name), value in sorted(self._arguments.items(), key=lambda it: it[0]):
            arguments.setdefault(source, {}).setdefault(line, {})[name] = sources_of(value)
        variables = {name: sources_of(value) for name, value in self._variables.items()}
        lines = {line: sources_of(self._lines[line]) for line in sorted(self._lines)}
        results = {line: sources_of(value) for line, value in sorted(self._returns.items())}
        return {
            "results": results | {"": sources_of(self._result)},
            "variables": variables,
            "arguments": arguments,
            "lines": lines,
            "unnamed": sorted(self._unnamed),
        }

    def returned_sources(self) -> set[str]:
        """Returns the sources that the result is or contains, as opposed to those that it is computed from."""
        held: Value = set()
        while more := (self._result | parts_of(held)) - held:
            held |= more
        return {each.source for each in held}

    def _add_methods(self, tree: ast.ClassDef, unit: Unit, owner: type | None, outer: Call | None = None) -> None:
        for node in tree.body:
            if isinstance(node, ast.ClassDef):
                self._add_methods(node, unit, None, outer)
            elif isinstance(node, FUNCTIONS) and (node, outer) not in self._methods[node.name]:
                self._methods[node.name][node, outer], self._has_grown = Closure(node, unit, outer, owner), True

    def _execute_call(self, call: Call) -> None:
        self._call, self._raised, node = call, call.raised, call.function.node
        self._file = shown_path(call.function.unit.file)
        if isinstance(node, ast.Lambda):
            self._line = node.lineno
            self._add(call.result, self._value(node.body))
        else:
            self._execute(node.body)
        if call.chain:
            self._raise(call.raised, self._raised_elsewhere)

    def _variable(self, name: str) -> Value:
        call: Call | None = self._call
        while call is not None and name not in call.variables:
            call = call.function.outer
        return (call or self._call).variables.setdefault(name, set())

    def _execute(self, statements: Iterable[Any]) -> None:
        for node in statements:
            self._line = getattr(node, "lineno", self._line)
            self._lines[f"{self._file}:{self._line}"] |= set()
            if isinstance(node, (ast.Try, ast.TryStar)):
                self._try(node)
                continue
            self._statement(node)
            if not isinstance(node, (*FUNCTIONS, ast.ClassDef)):
                self._execute(it for it in children(node) if isinstance(it, (ast.stmt, ast.match_case)))

    def _statement(self, node: Any) -> None:
        """Interprets a statement without those inside it."""
        if isinstance(node, (ast.Assign, ast.AnnAssign, ast.Expr)) and isinstance(node.value, ast.Await):
            self._named.add(node.value.value)
        match node:
            case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)) if not any(
                isinstance(each, ast.Starred) for each in (*targets, *values)
            ):
                for target, each in zip(targets, values, strict=False):
                    self._assign(target, self._value(each))
            case ast.Assign() | ast.AnnAssign():
                for target in getattr(node, "targets", None) or [node.target]:  # type: ignore[union-attr]
                    self._assign(target, self._value(node.value))
            case ast.AugAssign():
                old, value = self._value(node.target), self._value(node.value)
                is_container = isinstance(node.value, _DISPLAYS)
                self._store({it for it in old if is_container or it.cls is not None}, parts_of(value), value)
                self._assign(node.target, {self._datum(node, (old, value), is_opaque=True)})
            case ast.For() | ast.AsyncFor():
                self._assign(node.target, self._read(node, self._value(node.iter)))
            case ast.With() | ast.AsyncWith():
                for item in node.items:
                    value = self._value(item.context_expr)
                    self._assign(item.optional_vars, value | self._read(item, value, name=""))
            case ast.Return():
                call, value = self._call, self._value(node.value)
                self._add(call.generator.parts[ANY] if call.generator else call.result, value)
                if call.function.node is self._main and not call.chain:
                    self._returns[str(node.lineno)] |= value
            case ast.Raise() | ast.Assert():
                self._add(self._raised.parts[ANY], self._value(node.exc if isinstance(node, ast.Raise) else node.msg))
                self._value(getattr(node, "test", None))
            case ast.Match():
                subject = self._value(node.subject)
                for pattern in (it for case in node.cases for it in walk(case.pattern)):
                    subject |= self._read(pattern, subject)
                    self._add(self._variable(getattr(pattern, "name", "") or getattr(pattern, "rest", "")), subject)
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                value = self._value(node)
                for decorator in reversed(node.decorator_list):
                    value = self._apply(decorator, self._value(decorator), [(0, value)])
                self._add(self._variable(node.name), value)
            case ast.ClassDef():
                self._add_methods(node, self._call.function.unit, None, self._call)
                self._add(self._variable(node.name), {self._datum(node, code=object)})
            case _:
                self._children(node)

    def _try(self, node: ast.Try | ast.TryStar) -> None:
        """Interprets a `try` statement. Only the project's code raises its own exceptions."""
        outer, self._raised = self._raised, self._datum(node)
        self._execute(node.body)
        raised, self._raised = self._raised, outer
        self._raise(raised)
        for handler in node.handlers:
            classes = [static_value(it) for it in getattr(handler.type, "elts", [handler.type])]
            is_own = all(isinstance(cls, type) and not is_installed(cls) for cls in classes)
            self._add(
                self._variable(handler.name or ""),
                raised.parts[ANY] | (set() if is_own else {self._datum(handler, [raised.inputs])}),
            )
            self._execute(handler.body)
        self._execute((*node.orelse, *node.finalbody))

    def _assign(self, target: Any, value: Value) -> None:
        match target:
            case ast.Name():
                self._add(self._variable(target.id), value)
            case ast.Tuple() | ast.List():
                for each in target.elts:
                    self._assign(each, self._read(target, value))
            case ast.Starred():
                self._store(rest := {self._datum(target)}, value)
                self._assign(target.value, rest)
            case ast.Attribute():
                self._store(self._value(target.value), value, name=ANY if self._methods[target.attr] else target.attr)
            case ast.Subscript():
                self._store(self._value(target.value), value, self._value(target.slice))

    def _children(self, node: ast.AST) -> list[Value]:
        return [self._value(it) for it in children(node) if isinstance(it, ast.expr)]

    def _value(self, node: Any) -> Value:
        if node is None or isinstance(node, ast.Constant):
            return set()
        known, owner = static_value(node), static_value(node.value) if isinstance(node, ast.Attribute) else None
        is_frozen = isinstance(owner, type) and not is_installed(owner)
        if known is UNKNOWN or (inspect.isroutine(known) and is_frozen and self._methods[node.attr]):
            value = self._expression(node)
        else:
            value = self._constant(node, known)
        for line in {self._line, getattr(node, "lineno", self._line)}:
            self._lines[f"{self._file}:{line}"] |= value
        return value

    def _expression(self, node: Any) -> Value:
        match node:
            case ast.Name(id="_live_"):
                return {self._datum(node, is_opaque=True)}
            case ast.Name():
                return set(self._variable(node.id))
            case ast.Attribute():
                owner = self._value(node.value)
                return self._read(node, owner, name=node.attr) | self._bound(node, owner, node.attr)
            case ast.Subscript():
                self._add(self._raised.inputs, index := self._value(node.slice))
                return self._read(node, self._value(node.value), index)
            case ast.Starred():
                return self._read(node, self._value(node.value))
            case ast.Call():
                return self._call_value(node)
            case ast.Lambda() | ast.FunctionDef() | ast.AsyncFunctionDef():
                datum = self._datum(node, code=Closure(node, self._call.function.unit, self._call))
                for name, default in defaults_of(node.args).items():
                    for call in [it for it in self._calls.values() if it.function.node is node]:
                        self._add(call.variables[name], self._value(default))
                return {datum}
            case ast.NamedExpr():
                self._assign(node.target, value := self._value(node.value))
                return value
            case ast.IfExp():
                self._value(node.test)
                return self._value(node.body) | self._value(node.orelse)
            case ast.Await() | ast.BoolOp():
                operand = getattr(node, "value", None)
                callee = static_value(operand.func) if isinstance(operand, ast.Call) else UNKNOWN
                if (
                    operand is not None
                    and not hasattr(operand, "place_")
                    and not getattr(self._units.get(id(callee)), "tree", None)
                ):
                    self._raise(self._raised_elsewhere)
                return set().union(*self._children(node))
            case ast.Yield() | ast.YieldFrom():
                generator, value = {self._call.generator or Datum()}, self._value(node.value)
                self._store(generator, value if isinstance(node, ast.Yield) else self._read(node.value, value))
                return self._read(node, generator)
            case ast.ListComp() | ast.SetComp() | ast.DictComp() | ast.GeneratorExp():
                return self._comprehension(node)
        return self._composed(node)

    def _comprehension(self, node: Any) -> Value:
        """Interprets a comprehension, which has variables of its own."""
        outer, first = self._call, self._value(node.generators[0].iter)
        scope = Call(replace(outer.function, outer=outer), outer.chain, {name: set() for name in loop_variables(node)})
        self._call = self._scopes.setdefault((outer, node), scope)
        for loop in node.generators:
            self._assign(loop.target, self._read(loop, first if loop is node.generators[0] else self._value(loop.iter)))
            for condition in loop.ifs:
                self._value(condition)
        value, self._call = self._composed(node), outer
        return value

    def _composed(self, node: Any) -> Value:
        """Returns the value of a display or an operator."""
        operands = set().union(*self._children(node))
        if isinstance(node, (ast.Dict, ast.DictComp)):
            entries = (
                zip(node.keys, node.values, strict=True) if isinstance(node, ast.Dict) else [(node.key, node.value)]
            )
            datum = self._datum(node, cls=dict)
            for key, each in entries:
                self._store(
                    {datum}, self._value(each) if key else self._read(each, self._value(each)), self._value(key)
                )
        elif isinstance(node, (*_DISPLAYS, ast.Tuple, ast.GeneratorExp)):
            self._store({datum := self._datum(node, cls=list)}, operands)
        else:
            datum = self._datum(node, [operands], is_opaque=True)
        return {datum}

    def _call_value(self, node: ast.Call) -> Value:
        arguments: Arguments = []
        for at, each in enumerate(node.args):
            is_shifted = any(isinstance(it, ast.Starred) for it in node.args[: at + 1])
            arguments.append((ANY if is_shifted else at, self._value(each)))
        for keyword in node.keywords:
            value = self._value(keyword.value)
            arguments.append((keyword.arg, value) if keyword.arg else (ANY, self._read(keyword, value)))
        callee, place = static_value(node.func), getattr(node, "place_", None)
        if place is not None and place.kind not in (SLEEP, DEADLINE) and inspect.isfunction(callee):
            outcome = self._operation(node, callee, arguments, set())
            return {self._datum(node, [outcome], is_opaque=True)}  # `on` gives it to a handler
        if (callee is any or callee is all) and isinstance(next(iter(node.args), None), ast.GeneratorExp):
            return set()  # like a loop with a condition
        if callee is super:
            return set(self._variable(next(iter(parameter_names(self._call.function.node.args)), "")))
        if callee is not UNKNOWN or not isinstance(node.func, ast.Attribute):
            return self._apply(node, self._value(node.func), arguments)
        receiver, name = self._value(node.func.value), node.func.attr
        definitions = {it for it in receiver if isinstance(it.code, (TaskDefinition, WorkflowDefinition))}
        if definitions and name == "with_options":
            options = [value for _, value in arguments]
            return {self._datum((node, it), [it.inputs, *options], code=it.code) for it in definitions}
        effect = effect_of_method(name)
        held = set() if effect.is_known else {it for it in self._read(node.func, receiver, name=name) if it.code}
        result = self._apply(node, definitions | held | self._bound(node.func, receiver, name), arguments)
        if (effect.is_known or not self._methods[name]) and not definitions:
            plain = {it for it in receiver if effect.is_known or it.cls is None or not held}
            result |= self._library(node, plain, arguments, effect)
        return result


def mark_returns(function: Any) -> None:
    """Lets a lowered workflow function tell which of several `return` statements ends it."""
    blocks = function.blocks_.blocks if hasattr(function, "blocks_") else []
    actions = (
        it.value for it in own_nodes(*(each for block in blocks for each in block)) if isinstance(it, ast.Return)
    )
    returns = [it for it in actions if isinstance(it, ast.Tuple) and static_value(it.elts[0]) == "return"]
    if sum(static_value(it.elts[1]) is not None for it in returns) > 1:
        for each in returns:
            each.elts[0] = expression("_rt_.returning()", each)
