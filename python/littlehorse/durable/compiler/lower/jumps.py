"""Leaves constructs: by `break`, `continue`, `return` or an exception."""

from __future__ import annotations

from littlehorse.definitions.spec_extensions import RAISE, RAISED_AT
from littlehorse.durable.compiler.expression import Expr, call, literal
from littlehorse.durable.compiler.lower import aliases
from littlehorse.durable.compiler.lower.flow import NOT_ASSIGNED, Catch, Cleanup, Handling
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.scopes import Variable
from littlehorse.durable.values.failures import failure_of
from littlehorse.model import wf_spec_pb2


def unbind(code: Lowering, variable: Variable) -> None:
    """Lets a variable have no value."""
    if variable.has_flag:
        code.assign(variable.flag, literal(False))
    code.path.state.assignments[variable] = NOT_ASSIGNED
    aliases.forget(code.path.state, variable.stored)


def innermost(code: Lowering, kind: type) -> int:
    """Returns the position of the innermost block of a kind; -1 if there is none."""
    return next((at for at in reversed(range(len(code.blocks))) if isinstance(code.blocks[at], kind)), -1)


def unwind(code: Lowering, target: int) -> None:
    """Leaves the blocks inside the one at `target`, and lowers their `finally` clauses."""
    blocks = code.blocks
    for at in reversed(range(target + 1, len(blocks))):
        block, code.blocks = blocks[at], blocks[:at]
        if isinstance(block, Cleanup):
            block.lower()
        elif isinstance(block, Handling) and block.variable is not None:
            unbind(code, block.variable)
    code.blocks = blocks


def throw(code: Lowering, failure: Expr, reset: str | None = None) -> None:
    """Raises a failure: jumps to the innermost `try`, or ends the thread. Before a jump, `reset` is set to NULL."""
    at = innermost(code, Catch)
    if at < 0:
        definition = wf_spec_pb2.FailureDef(failure_name=RAISE, content=code.assignment(failure))
        code.add_node(wf_spec_pb2.Node(exit=wf_spec_pb2.ExitNode(failure_def=definition)))
        return
    catch = code.blocks[at]
    assert isinstance(catch, Catch)
    if failure.op != "variable" and code.path.edges:
        # The EXIT that may end the thread with it has another line.
        failure = call("setitem", failure, literal(RAISED_AT), literal(code.add_nop().name))._replace(may_fail=False)
    code.assign(catch.variable, failure)
    if reset is not None:
        code.assign(reset, literal(None))
    unwind(code, at)
    catch.paths.append(code.take())


def fatal(text: str) -> Expr:
    """Returns a failure that no `except` catches, because Python would not have raised it."""
    return literal({"name": "VAR_SUB_ERROR", "message": text, "classes": [], "text": text, "fields": {}})


def throw_unless(code: Lowering, condition: Expr, error: BaseException) -> None:
    """Raises an exception that is known in advance, unless a BOOL is true."""
    fails = code.branch(condition)
    holds = code.switch(fails)
    if code.path.edges:
        throw(code, literal(failure_of(error)))
    code.path = holds
