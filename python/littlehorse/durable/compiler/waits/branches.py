"""Lowers the threads that await calls concurrently, and the waits that pass a cancellation on to them."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from littlehorse.definitions.spec_extensions import new_failure
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal, output, variable
from littlehorse.durable.compiler.graph import Thread
from littlehorse.durable.compiler.lower import aliases
from littlehorse.durable.compiler.lower.conversion import storable
from littlehorse.durable.compiler.lower.exceptions import catching
from littlehorse.durable.compiler.lower.flow import Branch, Cancellation, Catch, State
from littlehorse.durable.compiler.lower.jumps import throw
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import add_wait
from littlehorse.durable.compiler.lower.value import NO_VALUE, Value
from littlehorse.durable.compiler.waits.calls import DeferredCall
from littlehorse.durable.values.types import BOOL, INT, JSON, list_of
from littlehorse.model import wf_spec_pb2

INPUT = "INPUT"
"""The variable of a branch that has the list of its stored arguments."""

CANCELLED = literal(new_failure(asyncio.CancelledError, name="cancelled"))


def new_variable(code: Lowering, content: str, initial: bool | int | list[object] | None) -> str:
    """Declares a hidden variable with its first value."""
    type = BOOL if isinstance(initial, bool) else INT if isinstance(initial, int) else list_of(JSON)
    name = code.temporary(content, JSON if initial is None else type)
    code.assign(name, literal(initial))
    return name


def count(code: Lowering, name: str, step: int) -> None:
    """Adds to a counter."""
    code.assign(name, call("add", variable(name), literal(step))._replace(may_fail=False))


def when(code: Lowering, condition: Expr, lower: Callable[[], object]) -> None:
    """Lowers code that runs only if a BOOL is true."""
    otherwise = code.branch(condition)
    lower()
    code.join(otherwise)


def is_set(name: str) -> Expr:
    """Returns whether a variable is not NULL."""
    return call("not", call("is_none", variable(name)))


def new_cancellation(code: Lowering, source: str, title: str) -> Cancellation:
    """Returns the block for code of the current thread that a variable cancels."""
    counter = f"_cancellations-{code.thread.name.lstrip('_')}"
    code.declare(counter, INT).var_def.default_value.int = 0
    failure, is_raised = new_variable(code, f"{title}-failure", None), new_variable(code, f"{title}-is-raised", False)
    return Cancellation(source, failure, is_raised, counter)


def uncancel(code: Lowering, scope: Cancellation) -> None:
    """Takes back the cancellation of a block that has ended, if there was one."""
    undone = call("sub", variable(scope.count), call("int", variable(scope.is_raised)))
    code.assign(scope.count, undone._replace(may_fail=False))


def is_catchable(code: Lowering) -> bool:
    """Returns whether code of the workflow may run because of an exception at the current place."""
    return any(isinstance(it, Catch) or (isinstance(it, Branch) and it.is_catchable) for it in code.blocks)


def end_thread(code: Lowering, result: Expr) -> None:
    """Completes the current thread with an output."""
    code.add_node(wf_spec_pb2.Node(exit=wf_spec_pb2.ExitNode(return_content=code.assignment(result))))


def wait_for_condition(code: Lowering, condition: Expr, title: str = "") -> None:
    """Waits until a BOOL is true."""
    node = wf_spec_pb2.WaitForConditionNode(condition=code.assignment(condition))
    add_wait(code, wf_spec_pb2.Node(wait_for_condition=node), title)


def wait_for_threads(code: Lowering, numbers: Expr, title: str) -> Expr:
    """Waits for a list of threads, and returns the list of their outputs. Raises the earliest failure at once.

    An empty list is not waited for: in asyncio, no other task runs at that place, and no cancellation arrives.
    """
    has_threads = literal(bool(numbers.args)) if numbers.op == "list" else call("bool", numbers)
    without_threads = code.branch(has_threads)
    node = wf_spec_pb2.WaitForThreadsNode(thread_list=code.assignment(numbers))
    outputs = add_wait(code, wf_spec_pb2.Node(wait_for_threads=node), title)
    code.join(without_threads)
    return call("if", has_threads, outputs, literal([]))


def wait_through_cancellations(
    code: Lowering, at: ast.AST, wait: Callable[[], object], on_cancel: Callable[[Expr], None]
) -> None:
    """Lowers a wait that begins again after `on_cancel` whenever a timeout or a group cancels it."""
    scope = next((block for block in code.blocks if isinstance(block, Cancellation)), None)
    if scope is None:
        wait()
        return
    with code.repeating(at):
        before = code.copy(Value(variable(scope.count), INT), "cancellations").expr
        failed, error = catching(code, wait)  # type: ignore[arg-type]
        ended = code.switch(failed)
        when(code, call("eq", variable(scope.count), before), lambda: throw(code, error.expr))
        on_cancel(error.expr)
    code.path = ended


@dataclass
class Branches:
    """The threads of one construct. Each variable of `cancels` cancels each of them once."""

    code: Lowering
    title: str
    cancels: list[str]
    is_catchable: bool
    may_outlast: bool = False
    prevents_start: str = ""
    """The variable that keeps a thread from beginning, if that is not the first of `cancels`."""
    threads: list[Thread] = field(default_factory=list)
    """Their ThreadSpecs, and those of their own branches."""
    _ends: list[State] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._arguments = f"_{self.title}-arguments-{self.code.numbered(f'{self.title} arguments')}"

    def add(self, deferred: DeferredCall, lower: Callable[[Callable[[], Value]], Value]) -> tuple[str, Value]:
        """Lowers a ThreadSpec. `lower` gets the function that awaits the call, and returns the output of the thread.

        Returns its name, and a value with the type and the objects of its output.
        """
        code, first = self.code, len(self.code.graph.threads)
        name = f"_{deferred.title}-branch-{code.numbered(f'{deferred.title} branch')}"
        for value in deferred.values:
            aliases.add(code.path.state, self._arguments, list_of(JSON), value)
        outer = next((block for block in code.blocks if isinstance(block, Branch)), None)
        may_outlast = self.may_outlast or (outer is not None and outer.may_outlast)
        with code.new_thread(name, deferred.title), code.within(Branch(self.is_catchable, may_outlast)):
            code.thread.is_one_call = deferred.is_definition
            code.declare(INPUT, list_of(JSON))
            result = lower(lambda: self._await(deferred))
            result = storable(code, result) if code.path.edges else NO_VALUE
            result = result._replace(shares=aliases.expand(code.path.state, result.shares))
            self._ends.append(code.path.state)
            end_thread(code, result.expr)
        self.threads += code.graph.threads[first:]
        return name, result

    def _await(self, deferred: DeferredCall) -> Value:
        code = self.code
        scopes = [new_cancellation(code, source, self.title) for source in self.cancels]
        if scopes:  # a task of asyncio that is cancelled before its start runs no code
            when(code, call("bool", variable(self.prevents_start or self.cancels[0])), lambda: throw(code, CANCELLED))
        given = [
            value._replace(expr=call("getitem", variable(INPUT), literal(at))._replace(may_fail=False))
            for at, value in enumerate(deferred.values)
        ]
        code.blocks += scopes
        result = code.hold(deferred.run(given), "result")
        del code.blocks[len(code.blocks) - len(scopes) :]
        self._ends.append(code.path.state.copy())
        return result

    def start(self, name: str, deferred: DeferredCall) -> Expr:
        """Starts one thread, and returns its number."""
        inputs = {INPUT: self.code.assignment(arguments_of(deferred))}
        node = wf_spec_pb2.StartThreadNode(thread_spec_name=name, variables=inputs)
        return output(self.code.add_node(wf_spec_pb2.Node(start_thread=node)).name)

    def cancel(self) -> None:
        """Cancels the threads once more."""
        for later, earlier in reversed(list(zip(self.cancels[1:], self.cancels, strict=False))):
            self.code.assign(later, variable(earlier))
        self.code.assign(self.cancels[0], literal(True))

    def check_arguments(self) -> None:
        """Refuses changes of the objects of which the threads have copies. Call it where they have ended."""
        state = self.code.path.state
        for end in self._ends:
            state.outdated |= end.outdated
        if self.code.path.edges and self._arguments in state.outdated:
            raise self.code.refusal(
                f"an argument of a branch may be changed {state.outdated[self._arguments]}, but a branch has a copy of "
                "it. Return a new value instead, or pass a variable that the function assigns only once"
            )
        aliases.forget(state, self._arguments)


def arguments_of(deferred: DeferredCall) -> Expr:
    """Returns the value of INPUT for a call."""
    return call("list", *(value.expr for value in deferred.values)) if deferred.values else literal([])


def output_at(outputs: Expr, at: int, result: Value) -> Value:
    """Returns one of the outputs of threads, which is like `result`."""
    expr = call("getitem", outputs, literal(at))._replace(may_fail=False) if result.type != NO_VALUE.type else NULL
    return Value(expr, result.type, result.shares, result.is_new)
