"""Finds the places in a Python workflow that keep the old value of a corrected variable (03/E-1824).

A correction replaces the variable, and the inputs of open tasks that the server reads from it. It cannot reach a value
that the code has already computed from the variable, as in `charge(total * 2)`, or one that an inner function, a helper
or another variable has taken. This module searches the source for such lines, so that the operator can be warned.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Mapping, Sequence

from google.protobuf.message import Message

from littlehorse._connection.reads import ABSENT_CODES, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.program import Program
from littlehorse._runs.story.run_data import fetch_program
from littlehorse.model import VariableAssignment, WfSpec, WfSpecId

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)


def kept_values(call: Call, id: WfSpecId, name: str) -> list[str]:
    """Returns a sentence, without a full stop, if functions, variables or calls of tasks may keep the old value."""
    program = fetch_program(call, id)
    wf_spec: WfSpec | None = find(call, RPC.GetWfSpec, id, *ABSENT_CODES) if program else None
    if program is None or wf_spec is None or (main := program.definition()) is None:
        return []
    shown, nodes = program.variables.get(name, name), wf_spec.thread_specs[wf_spec.entrypoint_thread_name].nodes
    tasks = {end: nodes[it].task for it, end in program.call_ends.items() if it in nodes and nodes[it].HasField("task")}
    inner = (it for it in ast.walk(main) if it is not main and isinstance(it, _FUNCTIONS))
    own = {it for each in ast.iter_child_nodes(main) for it in _mentions(each, shown)}
    kept = {it for each in inner for it in own.intersection(ast.walk(each))}
    kept |= own.intersection(_copied(program, main, shown))
    for node in (it for it in ast.walk(main) if isinstance(it, ast.Call)):
        if (task := tasks.get((node.end_lineno or 0, node.end_col_offset or 0))) is not None:
            given = [found for it in (*node.args, *node.keywords) if (found := own.intersection(ast.walk(it)))]
            # The correction reaches the call if its node reads the variable for each argument that mentions it.
            is_reached = len(given) <= sum(reads(it, name) for it in task.variables)
            kept = kept.difference(*given) if is_reached else kept.union(*given)
    if not (lines := sorted({it.lineno for it in kept})):
        return []
    places = f"line{'s' * (len(lines) > 1)} {', '.join(map(str, lines))} of {program.functions[0].file}"
    return [f"What has already been taken from {shown} in {places} keeps the old value, also in a rescued step"]


def _copied(program: Program, main: ast.AST, name: str) -> Iterator[ast.AST]:
    """Yields the expressions whose values the workflow function passes to other functions or stores under other names.

    The arguments of steps are left out, unless a helper gets them.
    """
    helpers, ends = {it.name for it in program.functions[1:]}, set(program.call_ends.values())
    pending = [(it, False) for it in ast.iter_child_nodes(main)]
    while pending:
        node, is_copied = pending.pop()
        match node:
            case ast.Name() if is_copied:
                yield node
            case ast.Call():
                names = {getattr(it, "id", getattr(it, "attr", "")) for it in (node.func, *node.args)}
                is_step = (node.end_lineno, node.end_col_offset) in ends
                is_copied = bool(names & helpers) or (is_copied and not is_step)
            case ast.Assign([ast.Name(id)]) | ast.AugAssign(ast.Name(id)) | ast.AnnAssign(ast.Name(id)) if id == name:
                is_copied = False
            case ast.Await() | ast.NamedExpr():
                is_copied = True
            case ast.stmt():
                is_copied = not isinstance(node, (ast.If, ast.While, ast.Return, ast.Raise, ast.Assert))
        pending += ((it, is_copied) for it in ast.iter_child_nodes(node))


def arguments_with(program: Program, step: str, name: str) -> list[ast.expr]:
    """Returns the arguments of a step's call that mention a variable, if the call is in the workflow function."""
    if (main := program.definition()) is None or (end := program.call_ends.get(step)) is None:
        return []
    shown = program.variables.get(name, name)
    own = {it for each in ast.iter_child_nodes(main) for it in _mentions(each, shown)}
    calls = (it for it in ast.walk(main) if isinstance(it, ast.Call) and (it.end_lineno, it.end_col_offset) == end)
    arguments = (it for call in calls for it in (*call.args, *(keyword.value for keyword in call.keywords)))
    return [it for it in arguments if own.intersection(ast.walk(it))]


def reads(part: object, variable: str) -> bool:
    """Returns whether an assignment, or a part of it, reads the variable."""
    if isinstance(part, VariableAssignment) and part.variable_name == variable:
        return True
    if isinstance(part, Message):
        return any(reads(value, variable) for field, value in part.ListFields() if field.message_type is not None)
    if isinstance(part, Mapping):
        return any(reads(value, variable) for value in part.values())
    return isinstance(part, Sequence) and not isinstance(part, (str, bytes)) and any(reads(it, variable) for it in part)


def _mentions(node: ast.AST, name: str) -> Iterator[ast.Name]:
    """Yields where a variable is read, except in the body of a function that has a parameter with its name."""
    if isinstance(node, ast.Name) and node.id == name and isinstance(node.ctx, ast.Load):
        yield node
    parts = list(ast.iter_child_nodes(node))
    if isinstance(node, _FUNCTIONS) and any(isinstance(it, ast.arg) and it.arg == name for it in ast.walk(node.args)):
        parts = [node.args]
    for part in parts:
        yield from _mentions(part, name)
