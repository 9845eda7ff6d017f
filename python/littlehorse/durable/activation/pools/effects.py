"""Reads from frozen code which queues it uses, and whether it executes a step.

    async def work(self):
        while True:
            await send(await self.jobs.get())       # ("get", the object in self.jobs), and STEP

A queue does not record who takes its items, and a worker may not have taken one yet. So this module looks up the names
in the code among the present variables of a frame, and follows the calls of the user's functions. It executes no code.
"""

from __future__ import annotations

import ast
import contextlib
import functools
import inspect
from collections import ChainMap
from collections.abc import Iterable, Iterator
from types import CellType, FunctionType, MemberDescriptorType, MethodType, ModuleType
from typing import Any, NamedTuple

from littlehorse.durable.activation.checked_calls import without_checks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.format.functions import STEP_NAME
from littlehorse.durable.format.handlers import Blocks, blocks_of
from littlehorse.durable.format.host import RUNTIME
from littlehorse.durable.machine.frames import Coroutine, Frame
from littlehorse.durable.machine.operations import Call, Definition

CALL_DEPTH_MAX = 8
"""Number of nested calls that are followed. A recursive function may get a new bound method at each level."""

HOLDER_DEPTH_MAX = 3
"""Number of nested objects inside which a queue is found, as in `self.customers[name].queue`."""

_WRAPPERS = frozenset(("placed", "showing", "handing", *RUNTIME["tracking"]))
"""The functions of `_rt_` that return their first argument."""

STEPS_OF_LIBRARY = frozenset(("ask", "ask_signed", "emit", "send_event"))

_KINDS = {
    "get": "get", "get_nowait": "get", "put": "put", "put_nowait": "put", "empty": "test", "qsize": "test",
    "task_done": "task_done", "shutdown": "shutdown",
}  # fmt: skip
"""The kind of effect that each method of a queue has."""

Names = ChainMap[str, object]


class Effect(NamedTuple):
    """Something that code may do."""

    kind: str
    """One of `_KINDS`, "discard" for a `get` whose result is ignored, "cancel" or "step"."""
    subject: Any = None
    """The queue, or None if the code chooses it later."""
    is_own: bool = True
    """False if it may take place in another branch, as in the argument of `create_task`."""


STEP = Effect("step")
"""A task, a child run, a user task, or an event that is sent."""


def is_queue(value: object) -> bool:
    """Returns whether a value is a queue of asyncio. Each version has its own frozen class for that."""
    return inspect.getattr_static(value, "_getters", None) is not None and not isinstance(value, type)


def queues_in(values: Iterable[object], depth: int = HOLDER_DEPTH_MAX) -> Iterator[Any]:
    """Yields the queues among some values, and among their items and attributes."""
    for value in values:
        if is_queue(value):
            yield value
        elif depth and not (callable(value) or isinstance(value, ModuleType)):
            parts = value if isinstance(value, dict | list | tuple) else getattr(value, "__dict__", ())
            yield from queues_in(parts.values() if isinstance(parts, dict) else parts, depth - 1)


def is_of_library(function: FunctionType) -> bool:
    """Returns whether a function belongs to `library/`."""
    return function.__code__.co_filename.startswith("<littlehorse")


def names_of(frame: Frame) -> Names:
    """Returns the variables of a frame that have values, and its globals."""
    return ChainMap(contents(frame.cells().items()), frame.step.__globals__)


def contents(cells: Iterable[tuple[str, CellType]]) -> dict[str, object]:
    """Returns the values of the variables that have one."""
    values = {}
    for name, cell in cells:
        with contextlib.suppress(ValueError):  # the variable is unbound
            values[name] = cell.cell_contents
    return values


def unwrapped(node: ast.AST) -> ast.AST:
    """Returns an expression without the calls that lowering has put around it."""
    match node:
        case ast.Call(ast.Attribute(ast.Name("_rt_"), name), [wrapped, *_]) if name in _WRAPPERS:
            return unwrapped(wrapped)
    return node


def value_of(node: ast.AST, names: Names) -> Any:
    """Returns the value of a name, or of its attributes and items; None if that would need the execution of code."""
    match unwrapped(node):
        case ast.Constant(value):
            return value
        case ast.Name(name):
            return without_checks(names.get(name))
        case ast.Attribute(base, name) if (owner := value_of(base, names)) is not None:
            return attribute(owner, name)
        case ast.Subscript(base, index):
            items, key = value_of(base, names), value_of(index, names)
            if isinstance(items, dict) and isinstance(key, str | int):
                return dict.get(items, key)
            if type(items) in (list, tuple) and type(key) is int and 0 <= key < len(items):
                return items[key]
    return None


def attribute(owner: object, name: str) -> object:
    """Returns an attribute; None if that would need the execution of code."""
    found = inspect.getattr_static(owner, name, None)
    if isinstance(found, staticmethod):
        return found.__func__
    if isinstance(found, property | functools.cached_property):
        return None
    if type(found) in (FunctionType, MemberDescriptorType) and found is inspect.getattr_static(type(owner), name, None):
        with contextlib.suppress(AttributeError):  # an empty slot
            return found.__get__(owner)
    return found


def _awaited_calls(operand: ast.AST, names: Names) -> Iterator[ast.AST]:
    """Yields the operand of an `await`, and the call inside it if it is a `wait_for`."""
    yield (call := unwrapped(operand))
    match call:
        case ast.Call(callee, [inner, *_]) if getattr(value_of(callee, names), "__name__", "") == "wait_for":
            yield from _awaited_calls(inner, names)


def _discarded_methods(function: ast.AST) -> Iterator[ast.AST]:
    """Yields the callees of the statements `f()` and `await f()`."""
    for node in ast.walk(function):
        match node:
            case ast.Expr(ast.Call(callee)):
                yield callee
            case ast.FunctionDef(name, body=body) if name == STEP_NAME:  # each nested function numbers its own blocks
                yield from _discarded_awaits(blocks_of(body))


def _discarded_awaits(blocks: Blocks) -> Iterator[ast.AST]:
    for statement in (statement for block in blocks.values() for statement in block):
        match statement:
            case ast.Return(ast.Tuple([ast.Constant("await"), ast.Call(callee), ast.Constant(int(number))])):
                match blocks[number]:
                    case [_, ast.Expr(ast.Name("_v_")), *_]:
                        yield callee


def _loop_variables(function: ast.AST) -> Iterator[str]:
    """Yields the targets of the `for` loops. A lowered loop assigns them from a hidden variable."""
    for node in ast.walk(function):
        match node:
            case ast.For(target) | ast.comprehension(target):
                pass
            case ast.Assign([target], ast.Name(hidden)) if hidden.startswith("_t"):
                pass
            case _:
                continue
        yield from (part.id for part in ast.walk(target) if isinstance(part, ast.Name))


class _Reader:
    """Collects the effects of some code, and of what that calls."""

    def __init__(self, program: Program) -> None:
        self.effects = set[Effect]()
        self._program = program
        self._awaited = set[ast.AST]()
        self._discarded = set[ast.AST]()
        """The methods whose results are ignored."""
        self._loop_variables = set[str]()
        self._followed = set[tuple[int, ...]]()
        self._depth = 0

    def read(self, node: ast.AST, names: Names, is_own: bool) -> None:
        match node:
            case ast.Return(ast.Tuple([ast.Constant("await"), operand, _])):
                self._awaited.update(_awaited_calls(operand, names))
            case ast.Assign([ast.Name(hidden)], kept) if hidden.startswith("_t") and is_queue(value_of(kept, names)):
                names[hidden] = value_of(kept, names)  # as for the receiver in `await queue.put(await fetch())`
            case ast.FunctionDef(name) if name != STEP_NAME:
                is_own = False
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "placed")):
                self.effects.add(STEP)
            case ast.Attribute(attr="cancel"):
                self.effects.add(Effect("cancel"))
            case ast.Attribute(receiver, name) if name in _KINDS:
                kind = "discard" if _KINDS[name] == "get" and node in self._discarded else _KINDS[name]
                if (queue := value_of(receiver, names)) is None or is_queue(queue):
                    self.effects.add(Effect(kind, queue, is_own))
                    if getattr(unwrapped(receiver), "id", "") in self._loop_variables:
                        self.effects.add(Effect(kind, None, is_own))
        parts = list(ast.iter_child_nodes(node))
        if isinstance(node, ast.Call):
            self.follow(value_of(node.func, names), node, names, is_own)
            if isinstance(node.func, ast.Attribute) and node.func.attr == "get" and (node.args or node.keywords):
                parts[0] = node.func.value  # the `get` of a queue has no arguments
        elif isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load):
            value = value_of(node, names)
            self.follow(value, None, names, is_own and isinstance(value, Frame) and type(value) is not Coroutine)
        for part in parts:
            self.read(part, names, is_own)

    def follow(self, value: object, call: ast.Call | None, names: Names, is_own: bool) -> None:
        """Reads the code of a frame, or of a function that `call` calls, or that is only passed on."""
        arguments = [value_of(argument, names) for argument in call.args] if call else []
        keywords = {it.arg: value_of(it.value, names) for it in call.keywords if it.arg} if call else {}
        if isinstance(value, functools.partial):
            arguments, keywords, value = [*value.args, *arguments], value.keywords | keywords, value.func
        if isinstance(value, MethodType) and is_queue(value.__self__):  # it was kept in a variable, or is passed on
            kind = _KINDS.get(value.__name__)
            if kind == "put" or (kind and call and isinstance(unwrapped(call.func), ast.Name)):
                self.effects.add(Effect(kind, value.__self__, is_own))
        if isinstance(value, MethodType):
            arguments, value = [value.__self__, *arguments], value.__func__
        if isinstance(value, Definition | Call):
            self.effects.add(STEP)
        elif isinstance(value, Frame):
            self._read_function(value.step, contents(value.cells().items()), is_own)
        elif isinstance(value, FunctionType) and (stored := self._program.function(value.__code__)) is not None:
            code = value.__code__
            variables = contents(zip(code.co_freevars, value.__closure__ or (), strict=True))
            variables |= dict(zip(code.co_varnames[: code.co_argcount], arguments, strict=False)) | keywords
            self._read_function(value, variables, is_own and (stored["kind"] != "Coroutine" or call in self._awaited))

    def _read_function(self, function: FunctionType, variables: dict[str, object], is_own: bool) -> None:
        if is_of_library(function):
            if function.__name__ in STEPS_OF_LIBRARY:
                self.effects.add(STEP)
            return
        key = (id(function.__code__), is_own, *map(id, variables.values()))
        if key not in self._followed and self._depth < CALL_DEPTH_MAX:
            self._followed.add(key)
            self._depth += 1
            definition = self._program.definition(function.__code__)
            self._discarded.update(_discarded_methods(definition))
            self._loop_variables.update(_loop_variables(definition))
            for part in ast.iter_child_nodes(definition):
                self.read(part, ChainMap(variables, function.__globals__), is_own)
            self._depth -= 1


def effects_of(program: Program, nodes: Iterable[ast.AST], names: Names) -> set[Effect]:
    """Returns what some statements or expressions may do."""
    reader, names = _Reader(program), names.new_child()
    for node in nodes:
        reader.read(node, names, is_own=True)
    return reader.effects


def effects_of_calls(program: Program, callees: Iterable[object]) -> set[Effect]:
    """Returns what some frames or functions may do, anywhere in their code."""
    reader = _Reader(program)
    for callee in callees:
        reader.follow(callee, None, ChainMap(), is_own=True)
    return reader.effects
