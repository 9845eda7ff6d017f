"""Finds the calls that may lead to a signed form, and lets frozen code tell the run of their variables (06/E-8100).

    for tranche in tranches:
        _rt_.next_round({"tranche": lambda: tranche}, ("tranche",))
        await _rt_.handing(release(tranche), {"tranche": lambda: tranche})

`machine/watches.py` has these functions. A workflow without such calls stays as it is.
"""

from __future__ import annotations

import ast
import gc
import inspect
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from types import FunctionType, ModuleType
from typing import NamedTuple, cast

from littlehorse._values.classes import is_installed
from littlehorse.durable import primitives
from littlehorse.durable.analysis.names import Comprehension, NamedFunction, names_in_code, own_nodes
from littlehorse.durable.analysis.trees import children, last_name, path_of, walk
from littlehorse.durable.compiler.spec.call_sites import CallSite, CallSites
from littlehorse.durable.compiler.spec.flow import Stop
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_callee
from littlehorse.durable.compiler.syntax.scopes import ScopedTransformer
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.format.nodes import CHILD

Loop = ast.For | ast.AsyncFor | ast.While


class Variable(NamedTuple):
    """A path such as `invoice.iban`, and the function or comprehension that binds its first name, if any does."""

    path: str
    owner: ast.AST | None

    def getter(self) -> str:
        """Returns a lambda with the cell of the variable. Each item of a comprehension gets a cell of its own."""
        name = self.path.partition(".")[0]
        return (
            f"(lambda {name}: lambda: {name})({name})" if isinstance(self.owner, Comprehension) else f"lambda: {name}"
        )


@dataclass
class SigningCalls:
    """The calls of one workflow that the run must know of."""

    variables: dict[ast.Call, list[Variable]] = field(default_factory=dict)
    """What each of them shows or passes, and what the loop of each call of `next_round` assigns."""
    loops: dict[Loop, None] = field(default_factory=dict)
    """The loops around them."""
    forms: set[ast.Call] = field(default_factory=set)
    reads_values: bool = False
    """Whether the code may read the `values` of a `Signed`."""
    loop_headers: dict[ast.AST, list[str]] = field(default_factory=dict)
    """For each call in loops: what the headers of these loops read of the values that forms show."""
    _rounds: dict[ast.Call, tuple[str, ...]] = field(default_factory=dict)
    """For each call of `next_round`: all variables that its loop assigns, or whose fields it assigns."""

    def mark_rounds(self, titles: Sequence[str]) -> None:
        """Begins the body of each loop with a call of `next_round`, if the loop assigns what a form may show."""
        watched = self._watched(titles)
        for loop in self.loops:
            stored = (it for it in own_nodes(loop) if isinstance(getattr(it, "ctx", None), ast.Store))
            assigned = [path for path in map(path_of, stored) if path]
            paths = sorted({".".join(path) for path in assigned if path[0] in watched})
            # The targets of a comprehension are no variables of the loop.
            inner = {name for it in own_nodes(loop) if isinstance(it, ast.comprehension) for name in _targets(it)}
            outer = {name for it in own_nodes(loop) if isinstance(it, ast.stmt) for name in _targets(it)}
            if paths := [path for path in paths if path not in inner - outer]:
                call = expression("_rt_.next_round()", loop.body[0])
                assert isinstance(call, ast.Call)
                self.variables[call] = [Variable(path, None) for path in paths]
                self._rounds[call] = tuple(sorted({path[0] for path in assigned} - (inner - outer)))
                loop.body.insert(0, ast.copy_location(ast.Expr(call), call))

    def _watched(self, titles: Sequence[str]) -> set[str]:
        paths = (*titles, *(it.path for variables in self.variables.values() for it in variables))
        return {path.partition(".")[0] for path in paths}

    def read_loop_headers(self, function: ast.AST, titles: Sequence[str]) -> None:
        """Fills `loop_headers` for the workflow function."""
        watched = self._watched(titles)
        found: dict[ast.AST, set[str]] = {}
        for loop in walk(function) if self.variables else ():
            if isinstance(loop, Comprehension):
                headers, body = [it.iter for it in loop.generators], list(children(loop))
            elif isinstance(loop, Loop):
                headers, body = [loop.test if isinstance(loop, ast.While) else loop.iter], list(loop.body)
            else:
                continue
            # Items that reach a call are checked as its arguments, so only a computed header counts.
            read = (path for it in headers if not path_of(it) for path in _mentioned_paths(it))
            if paths := {path for path in read if path.partition(".")[0] in watched}:
                for call in (it for part in body for it in walk(part) if isinstance(it, ast.Call)):
                    found.setdefault(call, set()).update(paths)
        self.loop_headers = {call: sorted(paths) for call, paths in found.items()}

    def with_getters(self, call: ast.Call, numbered: ast.expr) -> ast.expr:
        """Returns what frozen code has for a call, which is `numbered` without this pass."""
        if call not in self.variables:
            return numbered
        getters = ", ".join(f"{it.path!r}: {it.getter()}" for it in self.variables[call])
        if call in self._rounds:
            return expression(f"_rt_.next_round({{{getters}}}, {self._rounds[call]!r})", call)
        return expression(f"_rt_.{'showing' if call in self.forms else 'handing'}(V, {{{getters}}})", call, V=numbered)


def _targets(node: ast.AST) -> Iterator[str]:
    targets = [*getattr(node, "targets", ()), *filter(None, [getattr(node, "target", None)])]
    return (inner.id for target in targets for inner in walk(target) if isinstance(inner, ast.Name))


def find_signing_calls(call_sites: CallSites) -> SigningCalls:
    """Returns the calls of `ask_signed`, and of the helpers and children that may lead to one. Marks the children."""
    calls: set[ast.AST] = set()
    for call, site in call_sites.of_calls.items():
        site.may_sign = static_callee(call) is primitives.ask_signed or (
            site.kind == CHILD and any(map(_may_sign, site.targets))
        )
        if site.may_sign:
            calls.add(call)
    found = SigningCalls(
        forms={it for it in calls if isinstance(it, ast.Call) and call_sites.of_calls[it].kind != CHILD}
    )
    if calls:
        finder = _Finder(found, _with_callers(calls, call_sites), call_sites)
        for tree in call_sites.trees.values():
            finder.visit(tree)
        found.reads_values = _reads_values(call_sites.trees.values())
    return found


def _with_callers(calls: set[ast.AST], call_sites: CallSites) -> set[ast.AST]:
    """Adds the calls of the functions that contain these calls. Functions are matched by their names."""
    nodes = [node for tree in call_sites.trees.values() for node in walk(tree)]
    others = [node for node in nodes if isinstance(node, ast.Call) and node not in call_sites.of_calls]
    functions = [node for node in nodes if isinstance(node, NamedFunction)]
    while True:
        names = {it.name.rpartition("__")[2] for it in functions if not calls.isdisjoint(own_nodes(*it.body))}
        more = {call for call in others if last_name(call.func).rpartition("__")[2] in names - {""}}
        if more <= calls:
            return calls
        calls = calls | more


def _may_sign(child: object) -> bool:
    """Returns whether the names in the code of a workflow lead to `ask_signed`."""
    found, seen = [child], {id(child)}
    for value in found:
        if value is primitives.ask_signed:
            return True
        for used in _used_by(value):
            if id(used) not in seen:
                seen.add(id(used))
                found.append(used)
    return False


def _used_by(value: object) -> Iterator[object]:
    if isinstance(value, WorkflowDefinition):
        yield from () if value.is_external else (inspect.unwrap(value.function),)
    elif issubclass(type(value), type) and not is_installed(cast(type, value)):  # `isinstance` sets up a lazy object
        yield from (getattr(member, "__func__", member) for member in vars(value).values() if callable(member))
    elif type(value) is FunctionType and not is_installed(value):
        names = set(names_in_code(value.__code__))
        used = [value.__globals__[name] for name in names & value.__globals__.keys()]
        used += gc.get_referents(*value.__closure__ or ())
        yield from used
        for module in (it for it in used if type(it) is ModuleType):
            yield from (vars(module)[name] for name in names & vars(module).keys())


class _Finder(ScopedTransformer):
    def __init__(self, found: SigningCalls, calls: set[ast.AST], call_sites: CallSites) -> None:
        super().__init__()
        self._found, self._calls, self._call_sites = found, calls, call_sites

    def visit_Call(self, node: ast.Call) -> ast.expr:
        if node in self._found.forms:
            paths: Iterable[str] = self._call_sites.of_calls[node].shows
            self._found.variables[node] = [self._variable(path) for path in paths]
        elif node in self._calls:
            variables = map(self._variable, dict.fromkeys(_mentioned_paths(node)))
            self._found.variables[node] = [it for it in variables if it.owner is not None]
        self.generic_visit(node)
        return node

    def _variable(self, path: str) -> Variable:
        return Variable(path, self.owner_of(path.partition(".")[0]))

    def visit_While(self, node: Loop) -> ast.stmt:
        if not self._calls.isdisjoint(own_nodes(node)):
            self._found.loops[node] = None
        self.generic_visit(node)
        return node

    visit_For = visit_AsyncFor = visit_While


def _mentioned_paths(node: ast.AST) -> Iterator[str]:
    """Yields the variables and their fields that an expression reads. Of a method, that is its object."""
    if is_resolved(node) or isinstance(node, ast.Lambda):
        return
    if path := path_of(node):
        yield ".".join(path)
        return
    for child in children(node):
        is_method = isinstance(node, ast.Call) and child is node.func and isinstance(child, ast.Attribute)
        yield from _mentioned_paths(child.value if is_method and isinstance(child, ast.Attribute) else child)


def call_sites_before_forms(flow: Iterable[tuple[Stop, Stop]]) -> set[CallSite]:
    """Returns the call sites from which a run may still come to a signed form."""
    edges = list(flow)
    found: set[Stop] = {sink for _, sink in edges if isinstance(sink, CallSite) and sink.may_sign}
    while more := {source for source, sink in edges if sink in found} - found:
        found |= more
    return {stop for stop in found if isinstance(stop, CallSite)}


def _reads_values(trees: Iterable[ast.AST]) -> bool:
    """Returns whether some code reads an attribute `values` other than to call it, as it would of a `Signed`."""
    nodes = [node for tree in trees for node in walk(tree)]
    called = {node.func for node in nodes if isinstance(node, ast.Call)}
    return any(isinstance(node, ast.Attribute) and node.attr == "values" and node not in called for node in nodes)
