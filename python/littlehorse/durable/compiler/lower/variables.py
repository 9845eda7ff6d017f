"""Reads and assigns the local variables of Python.

A variable may hold values of different types over time. Assignments that reach the same read store their values in the
form of one common type.
"""

from __future__ import annotations

import ast

from littlehorse.durable.compiler import expression
from littlehorse.durable.compiler.expression import call, literal
from littlehorse.durable.compiler.lower import aliases
from littlehorse.durable.compiler.lower.conversion import convert, storable
from littlehorse.durable.compiler.lower.flow import NOT_ASSIGNED
from littlehorse.durable.compiler.lower.jumps import throw_unless, unbind
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.scopes import UNBOUND, Frame, Variable, position_of
from littlehorse.durable.compiler.lower.value import Value
from littlehorse.durable.compiler.parse.names import COMPREHENSIONS, names_in
from littlehorse.durable.values.types import Kind, Type, fits, join


def local(code: Lowering, name: str, node: ast.AST) -> Variable:
    """Returns the variable that is assigned or changed under a name."""
    found = code.frame.find(name)
    if not isinstance(found, Variable):
        raise code.refusal(f"{name} is not a variable of the workflow, so a run cannot change it: use a task", node)
    return found


def _use(code: Lowering, variable: Variable) -> None:
    if variable.frame.thread != code.thread.name and not variable.is_shared:
        variable.is_shared = code.facts.has_changed = True


def read(code: Lowering, variable: Variable, node: ast.AST) -> Value:
    """Returns the value of a variable, behind a test whether it has one if that is in doubt."""
    _use(code, variable)
    reaching = code.path.state.assignments.get(variable, NOT_ASSIGNED)
    assignments = sorted(variable.types if variable.is_shared else reaching - NOT_ASSIGNED)
    if UNBOUND in reaching:
        if not assignments:
            code.doubts.append(code.refusal(f"{variable.name} has no value here: assign it first", node))
        _require_value(code, variable)
    type = join(*(variable.types[each] for each in assignments))
    for each in assignments:
        if not fits(variable.types[each], type):
            variable.types[each], code.facts.has_changed = type, True
    return aliases.of_variable(variable.stored, expression.variable(variable.stored), type)


def _require_value(code: Lowering, variable: Variable) -> None:
    if not variable.has_flag:
        variable.has_flag = code.facts.has_changed = True
    frame: Frame | None = code.frame
    while frame is not None and frame is not variable.frame and isinstance(frame.tree, COMPREHENSIONS):
        frame = frame.parent
    text = f"variable '{variable.name}' where it is not associated with a value"
    error = UnboundLocalError(f"cannot access local {text}")
    free = NameError(f"cannot access free {text} in enclosing scope")
    throw_unless(code, call("bool", expression.variable(variable.flag)), error if frame is variable.frame else free)
    if code.path.edges and not variable.is_shared:
        code.path.state.assignments[variable] = code.path.state.assignments.get(variable, NOT_ASSIGNED) - NOT_ASSIGNED


def write(code: Lowering, variable: Variable, value: Value, node: ast.AST) -> None:
    """Assigns a variable."""
    value = store(code, variable, storable(code, value), node)
    aliases.assign(code.path.state, variable.stored, value)


def store(code: Lowering, variable: Variable, value: Value, node: ast.AST) -> Value:
    """Assigns a variable without a change of what it shares, and returns the stored value."""
    if not code.path.edges:
        return value
    _use(code, variable)
    require_lasting(code, value.type, variable.frame)
    position = position_of(node)
    before = variable.types.get(position)
    type = variable.types[position] = join(before or value.type, value.type)
    code.facts.has_changed |= type != before and (before is not None or variable.is_shared)
    value = convert(code, value, type)
    code.assign(variable.stored, value.expr)
    if variable.has_flag:
        code.assign(variable.flag, literal(True))
    code.path.state.assignments[variable] = frozenset((position,))
    return value


def require_lasting(code: Lowering, type: Type, holder: Frame) -> None:
    """Refuses a function that `holder` would keep after the end of a call whose variables the function reads."""
    for inner in type.args:
        require_lasting(code, inner, holder)
    if type.kind is not Kind.CASE or (callee := code.facts.callees[type.cls]).frame is None:
        return
    own = {each.arg for each in ast.walk(callee.target.args) if isinstance(each, ast.arg)}
    body = callee.target.body
    for name in sorted(
        {name for part in (body if isinstance(body, list) else [body]) for name in names_in(part)} - own
    ):
        frame: Frame | None = callee.frame
        while frame is not None and name not in frame.names:
            frame = frame.parent
        if frame is not None and not holder.is_inside(frame):
            raise code.refusal(
                f"this function would read {name} after the call that has {name} has ended: bind the value with "
                f"functools.partial or `lambda {name}={name}: ...`"
            )


def enter(code: Lowering, frame: Frame) -> None:
    """Begins a call or a comprehension, whose variables have no values yet."""
    frame.bindings.clear()
    for variable in frame.variables.values():
        unbind(code, variable)
    leave(code, frame)


def leave(code: Lowering, frame: Frame) -> None:
    """Forgets the variables of a frame that has ended."""
    for variable in frame.variables.values():
        code.path.state.assignments.pop(variable, None)
        aliases.forget(code.path.state, variable.stored)
