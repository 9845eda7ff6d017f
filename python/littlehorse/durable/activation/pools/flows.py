"""Reads from frozen code which variables get the items of a queue, and which pass their content on.

    batch.append(await queue.get())     # ITEM flows into `batch`
    await send(", ".join(batch))        # `batch` flows into OUTPUT
    batch.clear()                       # this statement empties `batch`

A *place* is a variable, the name of an attribute, or a mutable collection, which may have several names. The order of
the statements is ignored. Whatever is computed from an item counts as that item, except for a test or a length.
Whatever changes a part of a variable, such as `groups.setdefault(key, [])` or `groups[key].items`, changes it too.
"""

from __future__ import annotations

import ast
import functools
from collections import ChainMap, defaultdict, deque
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import CellType, FunctionType, MethodType, ModuleType
from typing import Any

from littlehorse.durable.activation.pools import effects
from littlehorse.durable.activation.pools.effects import Names, is_of_library, is_queue, unwrapped, value_of
from littlehorse.durable.activation.pools.paths import Definitions, Paths, definitions_in, is_hidden
from littlehorse.durable.activation.program import Program
from littlehorse.durable.format.functions import STEP_NAME
from littlehorse.durable.format.handlers import blocks_of
from littlehorse.durable.machine.operations import Definition
from littlehorse.durable.machine.tracking import Tracked

Place = Hashable

ITEM: Place = "the items that branches take"
OUTPUT: Place = "the arguments of steps and of `put`"

COLLECTIONS = (list, dict, set, deque, bytearray)

REMOVALS = frozenset(("clear", "pop", "popleft", "popitem", "remove", "heappop", "truncate"))


@dataclass
class Use:
    """The places that a statement uses, also in the functions that it calls."""

    reads: set[Place] = field(default_factory=set)
    writes: set[Place] = field(default_factory=set)
    empties: set[Place] = field(default_factory=set)


@dataclass(frozen=True)
class _Scope:
    """A call of a function, at one of its statements."""

    names: Names
    cells: Mapping[str, CellType]
    call: Hashable
    """What tells its other variables from those of other calls."""
    result: Place
    use: Use
    definitions: Definitions = field(default_factory=dict)
    depth: int = 0


def places_of(variable: Place, value: object) -> set[Place]:
    """Returns the places for which a variable or an attribute stands while it has a value."""
    return {variable, id(value)} if isinstance(value, COLLECTIONS) else {variable}


def is_reset(value: ast.expr) -> bool:
    """Returns whether an assignment of this value empties a variable, or leaves only a part of it."""
    match unwrapped(value):
        case ast.Constant(constant):
            return not constant
        case ast.List([]) | ast.Tuple([]) | ast.Dict([]) | ast.Subscript(slice=ast.Slice()):
            return True
        case ast.Call(ast.Name(), [], []):
            return True
    return False


class Flows:
    """The flows of data in the code of some branches. `queues` are those whose items are work."""

    def __init__(self, program: Program, queues: Collection[object]) -> None:
        self._program = program
        self._queues = queues
        self._sources = defaultdict[Place, set[Place]](set)
        self._targets = defaultdict[Place, set[Place]](set)
        self._wholes = defaultdict[Place, set[Place]](set)
        """For each place, those from which it has been assigned a part."""
        self._arguments = defaultdict[object, set[Place]](set)
        self._followed: dict[Hashable, Use] = {}
        self._uses: dict[tuple[Paths, ast.stmt], Use] = {}
        self._branch: object = None

    def add(self, branch: object, calls: Sequence[Paths]) -> None:
        """Reads the code of a branch."""
        self._branch = branch
        self._join({OUTPUT}, {(OUTPUT, branch)})
        for call in calls:
            step, cells = call.frame.step.__code__, call.frame.cells()
            function = self._program.definition(step).lineno
            for name, cell in cells.items():  # the argument has come from a caller, or from the creator of the branch
                argument = ("started" if call is calls[0] else branch, function, name)
                self._join({id(cell)}, {argument})
                if call is calls[0]:
                    self._arguments[branch].add(argument)
            scope = _Scope(call.names, cells, call, (branch, function), Use())
            for statement, definitions in call.definitions.items():
                self._uses[call, statement] = use = Use()
                self._read_lowered(statement, replace(scope, use=use), definitions)

    def add_statements(
        self, branch: object, statements: Mapping[ast.stmt, Definitions], names: Names, cells: Mapping[str, CellType]
    ) -> None:
        """Reads some statements of a branch that has no frame any more."""
        self._branch = branch
        for statement, definitions in statements.items():
            self._read_lowered(statement, _Scope(names, cells, branch, branch, Use()), definitions)

    def use(self, call: Paths, statement: ast.stmt) -> Use:
        """Returns what a statement of an added branch uses."""
        return self._uses[call, statement]

    @functools.cached_property
    def filled(self) -> set[Place]:
        """The places that may get an item."""
        return _reached(ITEM, self._targets)

    @functools.cached_property
    def passed(self) -> set[Place]:
        """The places whose content may reach a step or a queue."""
        return _reached(OUTPUT, self._sources)

    def given(self, branch: object) -> set[Place]:
        """Returns the places that may have an item with which a branch was started."""
        return set[Place]().union(*(_reached(it, self._targets) for it in self._arguments[branch] & self.filled))

    def passed_by(self, branch: object) -> set[Place]:
        """Returns those of `passed` that one branch may pass on."""
        return _reached((OUTPUT, branch), self._sources)

    def _join(self, targets: Iterable[Place], sources: set[Place]) -> None:
        for target in targets:
            self._sources[target] |= sources
            for source in sources:
                self._targets[source].add(target)

    def _read_lowered(self, statement: ast.stmt, scope: _Scope, definitions: Definitions) -> None:
        names = scope.names.new_child()
        for name, values in definitions.items():
            names[name] = value_of(next(iter(values)), scope.names) if len(values) == 1 else None
        self._read(statement, replace(scope, names=names, definitions=definitions))

    def _read(self, node: ast.AST, scope: _Scope) -> None:
        """Records the flows of a statement."""
        match node:
            case ast.FunctionDef(name, body=body) if name == STEP_NAME:
                for statement, definitions in definitions_in(blocks_of(body)).items():
                    self._read_lowered(statement, scope, definitions)
            case ast.FunctionDef() | ast.AnnAssign(value=None):
                pass
            case ast.Return(ast.Tuple([ast.Constant("await"), operand, _])):
                self._join({(scope.call, operand)}, self._evaluate(operand, scope, is_awaited=True))
            case ast.Return(ast.expr() as value):
                self._join({scope.result}, self._evaluate(value, scope))
            case ast.Assign(targets, value):
                for target in targets:
                    self._assign(target, value, scope)
            case ast.AnnAssign(target, _, ast.expr() as value):
                self._assign(target, value, scope)
            case ast.AugAssign(target, _, value):
                self._evaluate(target, scope)
                self._write(self._changed(target, scope), self._evaluate(value, scope), scope)
            case ast.Delete(targets):
                scope.use.empties.update(*(self._changed(target, scope) for target in targets))
            case ast.Expr(ast.Call(callee, arguments, keywords) as call) if unwrapped(call) is call:
                # A call whose result is ignored may store its arguments, as `batch.append` and `heappush` do.
                self._evaluate(call, scope)
                holder = _receiver_of(call, scope)
                if holder is not None and not is_queue(value_of(holder, scope.names)):
                    is_followed = self._frozen(value_of(callee, scope.names)) is not None
                    places = self._wholes_of(holder, scope) if is_followed else self._changed(holder, scope)
                    stored = (self._evaluate(it, scope) for it in (*arguments, *keywords) if it is not holder)
                    self._write(places, set[Place]().union(*stored), scope)
            case ast.expr():
                self._evaluate(node, scope)
            case _:
                if isinstance(node, ast.For):
                    self._assign(node.target, node.iter, scope)
                elif isinstance(node, ast.Match):
                    captures = (getattr(it, "name", None) for case in node.cases for it in ast.walk(case.pattern))
                    for name in filter(None, captures):
                        self._assign(ast.Name(name), node.subject, scope)
                for part in ast.iter_child_nodes(node):
                    self._read(part, scope)

    def _assign(self, target: ast.expr, value: ast.expr, scope: _Scope) -> None:
        match target, value:
            case ast.Tuple(targets), ast.Tuple(values) if len(targets) == len(values):
                for pair in zip(targets, values, strict=True):
                    self._assign(*pair, scope)
                return
            case ast.Tuple(targets) | ast.List(targets), _:
                for part in targets:
                    self._assign(part.value if isinstance(part, ast.Starred) else part, value, scope)
                return
            case ast.Name(name), _:
                places = {(scope.call, value) if is_hidden(name) else _variable(name, scope)}
            case ast.Attribute(base, name), _:
                places = {name, *self._wholes_of(base, scope)}
            case _:
                places = self._changed(target, scope)
        sources = self._evaluate(value, scope)
        if isinstance(target, ast.Subscript):
            sources |= self._evaluate(target.slice, scope)
        elif isinstance(target, ast.Name):
            self._wholes[next(iter(places))] |= self._wholes_of(value, scope)
        self._write(places, sources, scope)
        if is_reset(value):
            if not isinstance(value, ast.Constant) or isinstance(target, ast.Name):
                scope.use.empties.update(places)
            elif isinstance(target, ast.Attribute):  # a flag or a count does not empty what it is a part of
                scope.use.empties.add(target.attr)

    def _write(self, places: set[Place], sources: set[Place], scope: _Scope) -> None:
        self._join(places, sources)
        if sources:
            scope.use.writes.update(places)

    def _changed(self, node: ast.AST, scope: _Scope) -> set[Place]:
        """Returns the places that change with the object of an expression."""
        return self._holders(node, scope) | self._wholes_of(node, scope)

    def _wholes_of(self, node: ast.AST, scope: _Scope) -> set[Place]:
        """Returns the places from which a subscript or a method has got the object of an expression, or its owner."""
        match node := unwrapped(node):
            case ast.Name():
                return set[Place]().union(*(self._wholes[it] for it in self._holders(node, scope)))
            case ast.Attribute(base):
                return self._wholes_of(base, scope)
            case ast.Subscript(slice=ast.Slice()) | ast.Call(ast.Attribute(attr="copy")):
                pass
            case ast.Subscript(base) | ast.Call(ast.Attribute(base)) if not is_queue(value_of(base, scope.names)):
                return self._changed(base, scope)
        return set()

    def _holders(self, node: ast.AST, scope: _Scope) -> set[Place]:
        """Returns the places that an expression names."""
        match node := unwrapped(node):
            case ast.Name(name) if is_hidden(name):
                values = scope.definitions.get(name, ())
                outer = replace(scope, definitions={})
                return set[Place]().union(*({(scope.call, it), *self._holders(it, outer)} for it in values))
            case ast.Name(name) if name in scope.cells or name not in scope.names.maps[-1]:
                return places_of(_variable(name, scope), scope.names.get(name))
            case ast.Attribute(_, name):
                return places_of(name, value_of(node, scope.names))
            case ast.Subscript(base) | ast.Call(ast.Attribute(base)):
                return self._holders(base, scope)
        return set()

    def _evaluate(self, node: ast.AST, scope: _Scope, is_awaited: bool = False) -> set[Place]:
        """Records the flows inside an expression, and returns the places from which its value comes."""
        found = set[Place]()
        match node := unwrapped(node):
            case ast.Name() | ast.Attribute():
                found = self._holders(node, scope)
                if isinstance(node, ast.Attribute):
                    found |= self._evaluate_owner(node.value, scope)
                value = value_of(node, scope.names)
                found.update(attributes_of(value))
                scope.use.reads.update(found)
            case ast.Call():
                found = self._evaluate_call(node, scope, is_awaited)
            case ast.NamedExpr(target, value) | ast.comprehension(target, value):
                self._assign(target, value, scope)
                found = self._evaluate(value, scope) if isinstance(node, ast.NamedExpr) else found
            case _:
                found = found.union(*(self._evaluate(part, scope) for part in ast.iter_child_nodes(node)))
        return set() if isinstance(node, ast.Compare) else found

    def _evaluate_owner(self, node: ast.AST, scope: _Scope) -> set[Place]:
        """As `_evaluate`, for an object of which only one attribute is used."""
        attributes = attributes_of(value_of(node, scope.names))
        return self._evaluate(node, replace(scope, use=Use()) if attributes else scope) - attributes.keys()

    def _evaluate_call(self, call: ast.Call, scope: _Scope, is_awaited: bool) -> set[Place]:
        callee, name = value_of(call.func, scope.names), _name_of(call.func, scope)
        operands = [*call.args, *(it.value for it in call.keywords)]
        inputs = [self._evaluate(it, scope) for it in operands]
        found = set[Place]().union(*inputs)
        owner = call.func.value if isinstance(call.func, ast.Attribute) else None
        receiver = callee.__self__ if isinstance(callee, MethodType) else owner and value_of(owner, scope.names)
        if name in ("get", "get_nowait") and not operands:
            return {ITEM} if receiver is None or any(receiver is it for it in self._queues) else set()
        if name == "len":
            return set()
        if self._frozen(callee) is not None:
            keys: list[int | str | None] = [*range(len(call.args)), *(it.arg for it in call.keywords)]
            if not any(isinstance(it, ast.Starred) for it in operands) and None not in keys:
                values = {key: value_of(it, scope.names) for key, it in zip(keys, operands, strict=True)}
                given = dict(zip(keys, inputs, strict=True))
                return self._follow(
                    callee, values, lambda *ways: [given.get(it, set()) for it in ways], scope, is_awaited
                )
            return self._follow(callee, {}, lambda *_: [found], scope, is_awaited)
        if name in REMOVALS and (holder := _receiver_of(call, scope)) is not None:
            scope.use.empties.update(self._changed(holder, scope))
        functions = [value_of(it, scope.names) for it in operands]  # as in `map(send, batch)`
        is_put = name in ("put", "put_nowait") and (receiver is None or any(receiver is it for it in self._queues))
        is_step = name in effects.STEPS_OF_LIBRARY or any(
            isinstance(it, Definition) for it in (callee, receiver, *functions)
        )
        if is_put or is_step or (is_awaited and callee is None):
            self._join({(OUTPUT, self._branch)}, found)
        shared = set(found)
        for function in functions:
            if self._frozen(function) is not None:
                found |= self._follow(function, {}, lambda *_: [shared], scope, is_awaited=False)
        return found | self._evaluate(owner or call.func, scope)

    def _frozen(self, value: object) -> FunctionType | None:
        """Returns the function of the user's code that a call of a value executes, if any."""
        function = value.__func__ if isinstance(value, MethodType) else value
        if isinstance(function, FunctionType) and not is_of_library(function):
            return function if self._program.function(function.__code__) is not None else None
        return None

    def _follow(
        self,
        callee: object,
        values: Mapping[Any, object],
        inputs: Callable[[int, str], list[set[Place]]],
        scope: _Scope,
        is_awaited: bool,
    ) -> set[Place]:
        """Reads a function whose arguments have `values` and `inputs`, by position or name. Returns its result."""
        function = self._frozen(callee)
        assert function is not None
        code, definition = function.__code__, self._program.definition(function.__code__)
        cells = dict(zip(code.co_freevars, function.__closure__ or (), strict=True))
        bound = [callee.__self__] if isinstance(callee, MethodType) else []
        parameters = [it.arg for it in ast.walk(definition.args) if isinstance(it, ast.arg)]
        given = {it: values.get(at, values.get(it)) for at, it in enumerate(parameters, -len(bound))}
        variables = effects.contents(cells.items()) | given | dict(zip(parameters, bound, strict=False))
        call = (self._branch, code, *map(id, variables.values()))
        body = definition.body if isinstance(definition, ast.FunctionDef) else [ast.Return(definition.body)]
        step = next((it for it in body if isinstance(it, ast.FunctionDef) and it.name == STEP_NAME), definition)
        for position, name in enumerate(parameters, -len(bound)):
            waiting = [(self._branch, step.lineno, name), *([] if is_awaited else [("started", step.lineno, name)])]
            self._join([(call, name), *waiting], set[Place]().union(*inputs(position, name)))
        result = (self._branch, step.lineno)
        if call not in self._followed and scope.depth < effects.CALL_DEPTH_MAX:
            self._followed[call] = use = Use()
            inner = _Scope(ChainMap(variables, function.__globals__), cells, call, result, use, depth=scope.depth + 1)
            for statement in body:
                self._read(statement, inner)
        for kind, places in vars(self._followed.get(call, Use())).items():
            vars(scope.use)[kind].update(places)
        return {result}


def attributes_of(value: object) -> dict[str, object]:
    """Returns the attributes of an instance that holds data."""
    if callable(value) or isinstance(value, ModuleType | Tracked) or is_queue(value):
        return {}
    names = (*(vars(value) if type(value).__dictoffset__ else ()), *getattr(type(value), "__slots__", ()))
    return {name: effects.attribute(value, name) for name in names}


def _variable(name: str, scope: _Scope) -> Place:
    return id(scope.cells[name]) if name in scope.cells else (scope.call, name)


def _name_of(callee: ast.expr, scope: _Scope) -> str:
    if isinstance(callee, ast.Attribute):
        return callee.attr
    return str(getattr(value_of(callee, scope.names), "__name__", ""))


def _receiver_of(call: ast.Call, scope: _Scope) -> ast.expr | None:
    """Returns the expression whose object a call may change."""
    if call.args and _name_of(call.func, scope).startswith("heap"):
        return call.args[0]
    return call.func.value if isinstance(call.func, ast.Attribute) else None


def _reached(start: Place, edges: Mapping[Place, set[Place]]) -> set[Place]:
    found, pending = {start}, [start]
    while pending:
        pending += (new := edges.get(pending.pop(), set()) - found)
        found |= new
    return found
