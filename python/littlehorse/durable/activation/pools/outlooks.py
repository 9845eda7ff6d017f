"""Reads what frozen code may do from some blocks on, following its helpers and leaving out the paths that guards close.

A call counts where the code names its function, so `create_task(send(x))` and `map(send, items)` are steps like
`await send(x)`. So is an awaited call whose function is unknown.
"""

from __future__ import annotations

import ast
import asyncio
import functools
import gc
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import FunctionType, MethodType

from littlehorse.durable.activation.pools.effects import (
    HOLDER_DEPTH_MAX,
    STEPS_OF_LIBRARY,
    is_of_library,
    unwrapped,
)
from littlehorse.durable.activation.pools.flows import REMOVALS, is_reset
from littlehorse.durable.activation.pools.known_values import (
    CONTAINERS,
    UNKNOWN,
    Function,
    KnownValues,
    Namespace,
    closure_of,
    content_of,
    is_scalar,
    namespace_of_call,
    namespace_of_frame,
)
from littlehorse.durable.activation.pools.paths import is_hidden
from littlehorse.durable.activation.program import Program
from littlehorse.durable.analysis.trees import last_name
from littlehorse.durable.format.functions import STEP_NAME
from littlehorse.durable.format.handlers import Blocks, blocks_of
from littlehorse.durable.machine.frames import Coroutine, Frame
from littlehorse.durable.machine.futures import Future
from littlehorse.durable.machine.operations import RECEIVE, SLEEP, Call, Definition

_HELPER_DEPTH_MAX = 16
"""Number of nested calls that are followed, since a recursion may never repeat. A deeper call counts as a step."""

_STARTERS = frozenset(("create_task", "ensure_future", "gather", "wait_for", "shield", "each", "as_completed"))
"""The functions that await their arguments."""

_TIMEOUTS = frozenset(("wait_for", "timeout", "timeout_at"))

_PAUSES = frozenset(("sleep", "acquire", "__aenter__", "get"))
"""The waits that bring a branch no work. The items of a queue have their own rules (`members.py`)."""

_ASYNCIO_METHODS = frozenset(
    name for cls in (asyncio.Queue, asyncio.Event, asyncio.Condition, asyncio.Barrier) for name in dir(cls)
) | {"__anext__"}

_READING_METHODS = frozenset(
    ("wait", "wait_for", "is_set", "empty", "qsize", "full", "join", "task_done", "locked", "acquire", "release",
     "__aenter__", "done", "result", "copy", "count", "index", "items", "keys", "values", "__aexit__")
)  # fmt: skip
"""The methods that change nothing that a guard can test."""


@dataclass
class Outlook:
    """What a block, or a call of a function, may do."""

    has_step: bool = False
    has_input: bool = False
    """Whether it waits for something that may bring it work, such as an event."""
    waits: set[ast.AST] = field(default_factory=set)
    """Its awaits, other than those of steps and helpers."""
    returns: bool = False
    successors: dict[int, dict[str, object]] = field(default_factory=dict)
    """The blocks that may follow, each with the hidden variables."""

    def include(self, called: Outlook) -> None:
        """Adds what a called function may do."""
        self.has_step |= called.has_step
        self.has_input |= called.has_input
        self.waits |= called.waits


class ProgramCode:
    """The functions and the calls that the code can reach without naming them."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self._contents: dict[int, tuple[object, list[object]]] = {}

    def is_helper(self, value: object) -> bool:
        """Returns whether a value is a coroutine function of the user."""
        if type(value) is not FunctionType or is_of_library(value):
            return False
        stored = self.program.function(value.__code__)
        return stored is not None and stored["kind"] == "Coroutine"

    def methods_named(self, name: str) -> list[object]:
        """Returns what the classes of the program define under a name."""
        found = (vars(cls)[name] for cls in self.program.classes.values() if name in vars(cls))
        return [it.fget if isinstance(it, property) else getattr(it, "__wrapped__", it) for it in found]

    def callees_in(self, value: object) -> list[object]:
        """Returns the functions and the calls in a collection or an iterator."""
        if id(value) not in self._contents:
            self._contents[id(value)] = value, list(_callees_in(value, HOLDER_DEPTH_MAX))
        return self._contents[id(value)][1]


def _callees_in(value: object, depth: int) -> Iterator[object]:
    if depth and (type(value) in CONTAINERS or hasattr(type(value), "__next__")):
        for part in gc.get_referents(value):
            if isinstance(part, FunctionType | MethodType | functools.partial | Definition | Call | Frame):
                yield part
            else:
                yield from _callees_in(part, depth - 1)


def _callee_name(node: ast.AST, values: KnownValues, names: Namespace) -> str:
    """Returns the name of the method, or of the function of `library/`, that an expression calls."""
    match unwrapped(node):
        case ast.Call(ast.Attribute(attr=name)):
            return name
        case ast.Call(callee) if type(function := values.value(callee, names)) is FunctionType:
            return function.__name__ if is_of_library(function) else ""
    return ""


class OutlookReader:
    """One pass over some code. It adds what that code may change to `values.changes`, so passes must be repeated."""

    def __init__(self, code: ProgramCode, values: KnownValues, *, may_raise: bool = False) -> None:
        self.may_raise = may_raise
        """Whether it has met a `raise` or a timeout, and therefore enters `except` clauses."""
        self.emptied: list[tuple[object, str]] = []
        """The set flags and the filled collections that the code resets or takes from, each with the method."""
        self.reset: set[str] = set()
        """The other values that it sets to zero or None although they are not, by their expressions."""
        self.refilled: set[str] = set()
        """The targets to which it assigns anything else."""
        self._code = code
        self._values = values
        self._followed: dict[tuple[object, ...], tuple[Outlook, object]] = {}
        self._depth = 0
        self._read_names = set[str]()
        """The variables and attributes that it has seen being read. The others may hold only an outdated value."""

    def walk(
        self, blocks: Blocks, names: Namespace, starts: Iterable[int], within: Collection[int] | None = None
    ) -> dict[int, Outlook]:
        """Returns the blocks that some blocks lead to, with these. It only continues at those `within` a part."""
        entries = dict.fromkeys(starts, names.hidden)
        found, pending = {}, list(entries)
        for number in pending:
            found[number] = outlook = Outlook()
            self._read_all(blocks.get(number, ()), replace(names, hidden=dict(entries[number])), outlook)
            for successor, hidden in outlook.successors.items():
                before = entries.get(successor, hidden)
                merged = {name: it for name, it in before.items() if hidden.get(name, UNKNOWN) is it}
                if (within is None or successor in within) and (successor not in entries or len(merged) < len(before)):
                    entries[successor] = merged
                    pending.append(successor)
        return found

    def _decide(self, statement: ast.If, names: Namespace) -> bool | None:
        """Returns whether the body of an `if` is executed; None if it may be."""
        match statement.test:
            case ast.UnaryOp(_, ast.Call(ast.Attribute(ast.Name("_rt_"), "is_caught"), [classes])):
                return True if self._values.value(classes, names) is asyncio.CancelledError else None
        return self._values.truth(statement.test, names)

    def _continues_after(self, operand: ast.AST) -> bool:
        """Returns whether the paths after an `await` are followed."""
        return True

    def _read_all(self, statements: Sequence[ast.stmt], names: Namespace, outlook: Outlook) -> bool:
        """Reads statements until one ends every path. Returns whether none does."""
        return all(self._read_statement(it, names, outlook) for it in statements)

    def _read_statement(self, statement: ast.stmt, names: Namespace, outlook: Outlook) -> bool:
        match statement:
            case ast.If(test, body, orelse):
                truth = self._decide(statement, names)
                self._read(test, names, outlook if truth is None else Outlook())
                arms = [body, orelse] if truth is None else [body if truth else orelse]
                return True in [self._read_all(arm, names, outlook) for arm in arms]
            case ast.Return(ast.Tuple([ast.Constant("jump"), ast.Constant(int(number)), _])):
                outlook.successors[number] = dict(names.hidden)
            case ast.Return(ast.Tuple([ast.Constant("await" | "yield" | "yieldfrom" as action), operand, following])):
                self._read(operand, names, outlook, is_awaited=action == "await")
                if action == "await":
                    self._read_wait(operand, names, outlook)
                if isinstance(following, ast.Constant) and self._continues_after(operand):
                    outlook.successors[int(str(following.value))] = dict(names.hidden)
            case ast.Return(ast.Call(ast.Attribute(ast.Name("_f_")))):  # a handler ends
                pass
            case ast.Return() | ast.Raise():
                self._read(statement, names, outlook)
                outlook.returns |= isinstance(statement, ast.Return)
                self.may_raise |= isinstance(statement, ast.Raise) and statement.exc is not None
            case ast.AugAssign(value=ast.Tuple([ast.Tuple([ast.Constant("except" | "finally" as kind), handler])])):
                if isinstance(handler, ast.Constant) and (kind == "finally" or self.may_raise):
                    outlook.successors[int(str(handler.value))] = dict(names.hidden)
                return True
            case ast.FunctionDef(name):
                names.variables[name] = statement
                for decorator in statement.decorator_list:
                    self._read(decorator, names, outlook)
                return True
            case _:
                self._read(statement, names, outlook)
                return True
        return False

    def _read_wait(self, operand: ast.AST, names: Namespace, outlook: Outlook) -> None:
        """Records an `await`, unless it only enters a helper or leaves an `async with`."""
        match call := unwrapped(operand):
            case ast.Call(ast.Name(name)) if is_hidden(name):
                return
            case ast.Call(callee):
                function = self._values.value(callee, names)
                function = function.__func__ if isinstance(function, MethodType) else function
                if isinstance(function, Definition) or self._code.is_helper(function):
                    return
        outlook.waits.add(call)
        outlook.has_input |= _callee_name(call, self._values, names) not in _PAUSES

    def _read(self, node: ast.AST, names: Namespace, outlook: Outlook, is_awaited: bool = False) -> None:
        match node:
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "exit_method"), [_, ast.Constant(prefix)]):
                self.follow_all(self._code.methods_named(f"__{prefix!s}exit__"), outlook)
                return
            case ast.Call() if unwrapped(node) is node:
                self._read_call(node, names, outlook, is_awaited)
                return
            case ast.Call():
                self._read(unwrapped(node), names, outlook, is_awaited)
                return
            case ast.Assign(targets, value):
                self._read(value, names, outlook)
                for target in targets:
                    self._assign(target, value, names)
                return
            case ast.AugAssign(target):
                self._note_call(self._values.value(target, names), "__iadd__")
            case ast.MatchAs(name=str(name)) | ast.MatchStar(str(name)):
                self._assign(ast.Name(name), None, names)
            case ast.Lambda():
                self._follow(node, {}, names, outlook)
                return
        if isinstance(node, ast.Name | ast.Attribute | ast.Subscript):
            self._read_names.add(last_name(node))
            if not isinstance(node.ctx, ast.Load):
                self._assign(node, None, names)
            elif (value := self._values.value(node, names)) is not UNKNOWN:
                self._follow(value, {}, names, outlook)
                return
            elif isinstance(node, ast.Attribute):
                self._read_method(node, names, outlook)
                return
        elements = (
            [node.value] if isinstance(node, ast.Starred) else getattr(node, "elts", [getattr(node, "elt", None)])
        )
        for part in ast.iter_child_nodes(node):
            if isinstance(part, ast.stmt):
                self._read_statement(part, names, outlook)
            else:
                self._read(part, names, outlook, is_awaited and part in elements)

    def _read_call(self, call: ast.Call, names: Namespace, outlook: Outlook, is_awaited: bool) -> None:
        callee, name = self._values.value(call.func, names), _callee_name(call, self._values, names)
        self.may_raise |= name in _TIMEOUTS or any(it.arg == "timeout" for it in call.keywords)
        for argument in (*call.args, *call.keywords):
            self._read(argument, names, outlook, name in _STARTERS and argument not in call.keywords)
        if callee is not UNKNOWN and callee is not None:  # other code may put a function in the place of None
            is_spread = any(isinstance(it, ast.Starred) for it in call.args)
            nodes: dict[int | str, ast.expr] = {} if is_spread else dict(enumerate(call.args))
            nodes.update((it.arg, it.value) for it in call.keywords if it.arg)
            arguments = {key: self._values.value(it, names) for key, it in nodes.items()}
            if callee is setattr or getattr(callee, "__module__", "") == "_heapq":
                self._note_call(arguments.get(0, UNKNOWN), "__setattr__" if callee is setattr else "__setitem__")
            self._follow(callee, arguments, names, outlook)
        elif isinstance(call.func, ast.Attribute):
            is_read_only = name == "get" and bool(call.args)  # the `get` of a queue has no arguments
            self._read_method(call.func, names, outlook, is_read_only)
            outlook.has_step |= is_awaited and name not in _ASYNCIO_METHODS and not self._code.methods_named(name)
        else:
            self._read(call.func, names, outlook)
            outlook.has_step |= is_awaited and not is_hidden(getattr(unwrapped(call.func), "id", ""))

    def _read_method(self, node: ast.Attribute, names: Namespace, outlook: Outlook, is_read_only: bool = False) -> None:
        """Reads an attribute whose value is unknown."""
        owner = self._values.value(node.value, names)
        if not is_read_only:
            self._note_call(owner, node.attr)
        if type(owner) not in CONTAINERS or node.attr not in ("append", "add"):
            self._read(node.value, names, outlook)
        if type(owner) not in CONTAINERS and not is_scalar(owner):
            self.follow_all(self._code.methods_named(node.attr), outlook)

    def _note_call(self, owner: object, method: str) -> None:
        if method not in _READING_METHODS and not is_scalar(owner):
            self._values.changes.methods[None if owner is UNKNOWN else id(owner)].add(method)
        if type(owner) in CONTAINERS and owner and method in (*REMOVALS, "__delitem__"):
            self.emptied.append((owner, method))

    def _assign(self, target: ast.expr, source: ast.expr | None, names: Namespace) -> None:
        """Records an assignment. `source` is None if the value is unknown."""
        value = UNKNOWN if source is None else self._values.value(source, names)
        match target:
            case ast.Name(name) if is_hidden(name):
                names.hidden[name] = value
            case ast.Tuple(parts) | ast.List(parts):
                sources = source.elts if isinstance(source, ast.Tuple) and len(source.elts) == len(parts) else None
                for position, part in enumerate(parts):
                    self._assign(part, sources[position] if sources else None, names)
            case ast.Starred(rest):
                self._assign(rest, None, names)
            case ast.Subscript(owner, _, context):
                self._note_value(target, source, names)
                method = "__delitem__" if isinstance(context, ast.Del) else "__setitem__"
                self._note_call(self._values.value(owner, names), method)
            case ast.Name() | ast.Attribute():
                before = self._values.value(target, names)
                if is_scalar(value) and type(before) is type(value) and before == value:
                    return
                is_filled = before is True or (type(before) in CONTAINERS and before)
                if source and is_reset(source) and is_filled and last_name(target) in self._read_names:
                    self.emptied.append((before, "clear"))
                self._note_value(target, source, names)
                if isinstance(target, ast.Attribute):
                    self._values.changes.variables.add(target.attr)
                elif target.id in names.cells:
                    self._values.changes.variables.add(id(names.cells[target.id]))

    def _note_value(self, target: ast.expr, source: ast.expr | None, names: Namespace) -> None:
        """Records whether an assignment consumes a value, as `total = 0` does, or produces one."""
        if source is None or not is_reset(source):
            self.refilled.add(ast.unparse(target))
        elif last_name(target) in self._read_names and self._values.truth(target, names):
            self.reset.add(ast.unparse(target))

    def follow_all(self, values: Iterable[object], outlook: Outlook) -> None:
        """Adds to an outlook what some functions or calls may do, with any arguments."""
        for value in values:
            self._follow(value, {}, None, outlook)

    def _follow(
        self, value: object, arguments: Mapping[int | str, object], names: Namespace | None, outlook: Outlook
    ) -> None:
        """Reads the code of a value that the code calls or passes on. An inner function has its `names`."""
        program = self._code.program
        if isinstance(value, functools.partial):
            self.follow_all([*value.args, *value.keywords.values()], outlook)
            self._follow(value.func, dict(enumerate(value.args)), None, outlook)
        elif isinstance(value, MethodType):
            outlook.has_step |= isinstance(value.__self__, Definition)
            method = value.__func__
            if type(method) is FunctionType and (is_of_library(method) or isinstance(value.__self__, Future)):
                self._note_call(value.__self__, method.__name__)
            shifted = {key + 1 if isinstance(key, int) else key: it for key, it in arguments.items()}
            self._follow(method, {0: value.__self__, **shifted}, None, outlook)
        elif isinstance(value, Definition):
            outlook.has_step = True
        elif isinstance(value, Call):
            outlook.has_step |= value.is_unstarted() and value.kind not in (SLEEP, RECEIVE)
        elif isinstance(value, type):
            self.follow_all((vars(value).get(it) for it in ("__init__", "__post_init__")), outlook)
        elif isinstance(value, ast.FunctionDef | ast.Lambda) and names is not None:
            self._follow_code(value, value, names, arguments, outlook)
        elif type(value) is FunctionType and program.function(value.__code__) is not None:
            self._follow_code(value, program.definition(value.__code__), closure_of(value), arguments, outlook)
        elif isinstance(value, Frame):
            if value.pc is not None and not (type(value) is Coroutine and value.pc):  # another branch awaits such a one
                step = value.step
                self._follow_code(value, program.definition(step.__code__), closure_of(step), {}, outlook)
        elif not is_scalar(value):
            self.follow_all(self._code.callees_in(value), outlook)

    def _follow_code(
        self,
        value: object,
        function: Function,
        outer: Namespace,
        arguments: Mapping[int | str, object],
        outlook: Outlook,
    ) -> None:
        known = (*outer.variables.items(), *arguments.items())
        key = (id(value), *((name, id(it)) for name, it in known))
        if key not in self._followed:
            called = Outlook()
            self._followed[key] = called, (value, known)  # which keeps their ids from being reused
            self._depth += 1
            code = value.step if isinstance(value, Frame) else value
            if self._depth > _HELPER_DEPTH_MAX:
                called.has_step = True
            elif type(code) is FunctionType and is_of_library(code):  # it may wrap a task or a helper
                called.has_step = code.__code__.co_name in STEPS_OF_LIBRARY
                self.follow_all(map(content_of, outer.cells.values()), called)
            elif isinstance(value, Frame):
                blocks, names = self._code.program.blocks(value), namespace_of_frame(self._code.program, value)
                for block in self.walk(blocks, names, [value.pc or 0]).values():
                    called.include(block)
            else:
                self._read_function(function, namespace_of_call(function, outer, arguments), called)
            self._depth -= 1
        outlook.include(self._followed[key][0])

    def _read_function(self, function: Function, names: Namespace, outlook: Outlook) -> None:
        if isinstance(function, ast.Lambda):
            self._read(function.body, names, outlook)
        elif step := next((it for it in function.body if getattr(it, "name", "") == STEP_NAME), None):
            assert isinstance(step, ast.FunctionDef)
            for block in self.walk(blocks_of(step.body), names, [0]).values():
                outlook.include(block)
        else:
            self._read_all(function.body, names, outlook)
