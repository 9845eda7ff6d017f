"""Follows a variable of a workflow through the parameters of its helpers to the call of a step (03/E-1826)."""

from __future__ import annotations

import ast
from collections.abc import Sequence

from littlehorse._runs.story.program import Frame, Function, Program
from littlehorse.model import NodeRun

# Maximum number of helpers through which a variable is followed. It ends the search in a recursive helper.
HELPERS_MAX = 8


def is_passed_as_parameter(program: Program, step: NodeRun, name: str) -> bool:
    """Returns whether a step in a helper certainly has the value that a variable had when the helper was called."""
    frames, end = program.frames_of(step.thread_spec_name, step.node_name), program.call_ends.get(step.node_name)
    # A step with several frames is in an inlined helper, whose parameters the compiler may have replaced.
    if len(frames) != 1:
        return False
    for function in program.functions[1:]:
        if function.frame(frames[0].line) == frames[0]:
            calls = (it for it in _calls(function) if (it.end_lineno, it.end_col_offset) == end)
            arguments = (it for call in calls for it in (*call.args, *(keyword.value for keyword in call.keywords)))
            path, shown = program.frames_of_step(step), program.variables.get(name, name)
            return any(_is_variable(program, path, function, it, shown, HELPERS_MAX) for it in arguments)
    return False


def _is_variable(
    program: Program, path: Sequence[Frame], function: Function, value: ast.expr | None, name: str, depth: int
) -> bool:
    """Returns whether an expression in a function is the workflow's variable, whichever call has led there."""
    if not isinstance(value, ast.Name) or depth < 0:
        return False
    if function is program.functions[0]:
        return value.id == name
    nodes = list(ast.walk(function.parsed() or ast.Pass()))
    definition = next((it for it in nodes if isinstance(it, ast.AsyncFunctionDef)), None)
    bindings = sum(isinstance(it, ast.arg) and it.arg == value.id for it in nodes)
    is_assigned = any(isinstance(it, ast.Name) and it.id == value.id and isinstance(it.ctx, ast.Store) for it in nodes)
    if definition is None or bindings != 1 or is_assigned:
        return False
    callers = _callers(program, path, function)
    return bool(callers) and all(
        _is_variable(program, path, caller, _argument(definition.args, call, value.id), name, depth - 1)
        for caller, call in callers
    )


def _callers(program: Program, path: Sequence[Frame], function: Function) -> list[tuple[Function, ast.Call]]:
    """Returns the calls of a function on the path to the step, or else all. A branch's path lacks its start."""
    found = [
        (caller, call)
        for caller in program.functions
        for call in _calls(caller)
        if isinstance(call.func, ast.Name) and call.func.id == function.name
    ]
    return [(caller, call) for caller, call in found if caller.frame(call.lineno) in path] or found


def _argument(parameters: ast.arguments, call: ast.Call, name: str) -> ast.expr | None:
    """Returns what a call passes for a parameter; None if that is unknown."""
    given = {it.arg: it.value for it in call.keywords}
    if not any(isinstance(it, ast.Starred) for it in call.args):
        given.update(zip((it.arg for it in (*parameters.posonlyargs, *parameters.args)), call.args, strict=False))
    return given.get(name)


def _calls(function: Function) -> list[ast.Call]:
    return [it for it in ast.walk(function.parsed() or ast.Pass()) if isinstance(it, ast.Call)]
