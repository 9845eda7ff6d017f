"""Registers the new handlers of a version in a run that has just moved there (03/E-2470).

A run may have passed the line at which the new version has an `@on("pause")`. `new_handlers.py` finds such statements,
and describes them as `Additions`. This module executes them in the migrated frames.
"""

from __future__ import annotations

import ast
import contextlib
import gc
from collections.abc import Mapping, Sequence
from types import CellType, FunctionType
from typing import Any

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest
from littlehorse.durable.activation.host import RunHost
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.format.functions import FUNCTION_LINE
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.migration.new_handlers import Additions, NewHandler
from littlehorse.durable.migration.objects import CannotMove


def add_handlers(state: RunState, request: ActivationRequest, frames: Sequence[tuple[Frame, Additions]]) -> None:
    """Gives frames their new variables and handlers. The next activation tells the server. Raises CannotMove."""
    scope.reset()
    scope.host = RunHost(state.program, request, Masks(state.program, state.notes), state.notes)
    scope.loop = state.loop
    for frame, additions in frames:
        cells = frame.cells()
        for name, literal in additions.first_values.items():
            cells[name].cell_contents = ast.literal_eval(literal)
        lacking = [name for name in additions.needed & cells.keys() if not gc.get_referents(cells[name])]
        if lacking:
            raise CannotMove(f"Its new handlers would lack a value for {', '.join(sorted(lacking))}")
        for handler in additions.handlers:
            _register(state, frame, handler)


def _register(state: RunState, frame: Frame, added: NewHandler) -> None:
    loop = state.loop
    if loop.listeners(added.event) or any(name == added.event for name, *_ in loop.unread):
        raise CannotMove(f"It would lack the handler of {added.event}, because it has already used that event")
    cells = frame.cells()
    namespace = frame.step.__globals__
    try:
        if isinstance(added.handler, ast.FunctionDef):
            handler = _defined(state, added.handler, cells)
            cells[added.handler.name].cell_contents = handler
        else:
            handler = _evaluated(added.handler, namespace, cells)
        _evaluated(added.decorator, namespace, cells)(handler)
    except (NameError, AttributeError, KeyError) as error:
        raise CannotMove(f"The handler of {added.event} cannot be added: {error}") from error
    loop.queued.extend(loop.listeners(added.event))


def _evaluated(expression: ast.expr, namespace: dict[str, Any], cells: Mapping[str, CellType]) -> Any:
    """Evaluates an expression with the globals and the assigned variables of a frame."""
    variables = {}
    for name, cell in cells.items():
        with contextlib.suppress(ValueError):  # it is not assigned
            variables[name] = cell.cell_contents
    return eval(compile(ast.unparse(expression), "<littlehorse>", "eval"), namespace, variables)


def _defined(state: RunState, definition: ast.FunctionDef, cells: Mapping[str, CellType]) -> FunctionType:
    """Builds the function that a `def` statement would create, with its annotations as strings."""
    # In a stored tree, the line of a function is `FUNCTION_LINE` plus the function's number.
    code, namespace = state.program.code(definition.lineno - FUNCTION_LINE)
    arguments = definition.args
    function = FunctionType(code, namespace, closure=tuple(cells[name] for name in code.co_freevars))
    function.__defaults__ = tuple(map(ast.literal_eval, arguments.defaults)) or None
    keyword_defaults = zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    function.__kwdefaults__ = {name.arg: ast.literal_eval(value) for name, value in keyword_defaults if value} or None
    parameters = (*arguments.posonlyargs, *arguments.args, *arguments.kwonlyargs)
    function.__annotations__ = {
        parameter.arg: ast.unparse(parameter.annotation) for parameter in parameters if parameter.annotation
    }
    return function
