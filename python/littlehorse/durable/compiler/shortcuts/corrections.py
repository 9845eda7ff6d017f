"""Lets the correction of a variable reach the arguments of a task that has failed (03/E-1134).

    await charge(total)             the input of the node is `total`, so the server evaluates it again by itself
    await charge(round(total))      the input is `argument(total)`, so a worker executes the statement again

In both cases, an activation supplies the arguments until a variable is corrected. The inputs in the WfSpec tell the
server which variables each argument depends on. Evaluating the function `argument` always fails, which leaves the call
to a worker.
"""

from __future__ import annotations

import ast
import contextlib
from collections.abc import Set

from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse.durable.analysis.names import names_in
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.constants import call_rules
from littlehorse.durable.compiler.lowering.blocks import Blocks, Site
from littlehorse.durable.compiler.lowering.functions import LoweredFunctions
from littlehorse.durable.compiler.shortcuts import calls
from littlehorse.durable.compiler.shortcuts.points import Locals
from littlehorse.durable.compiler.shortcuts.survey import Survey
from littlehorse.durable.compiler.shortcuts.terms import Term, Unsupported, term, variable
from littlehorse.durable.compiler.spec.graph import Graph, Step
from littlehorse.durable.compiler.syntax.resolution import is_resolved
from littlehorse.durable.format.nodes import TASK
from littlehorse.worker.task_definition import input_name


def add_corrections(graph: Graph, main: Blocks, lowered: LoweredFunctions, survey: Survey, variables: Locals) -> None:
    """Gives the inputs of the tasks in the workflow function and its closures the variables that they read."""
    sites_around = {node: site for site in main.sites.values() for node in walk(site.operand)}
    for step in graph.steps:
        call = step.call_site.call
        function = step.call_site.function
        if step.kind != TASK or call is None or function is None:
            continue
        if function is main.node:
            visible, is_repeatable = _reach_in_main(call, sites_around.get(call), survey, variables)
        elif function in survey.closures:
            visible, is_repeatable = _reach_in_closure(call, lowered[function], survey, variables)
        else:
            continue
        node = graph.thread.nodes[step.name]
        node.CopyFrom(calls.with_inputs(node, _inputs(step, call, variables, visible, is_repeatable)))


def _reach_in_main(call: ast.Call, site: Site | None, survey: Survey, variables: Locals) -> tuple[Set[str], bool]:
    """Returns how far a correction reaches a call in the workflow function.

    The first result has the variables that still have the values which the call has read. The second result says
    whether a worker can repeat the call. `site` is the await around the call, if there is one.
    """
    names = variables.stored.keys()
    if site is None:  # the call is awaited later
        return names - survey.of_comprehensions - survey.rebound, False
    if site.operand is not call:  # the call is an argument of `gather`, for example
        return names - survey.of_comprehensions, False
    return names, site.is_correctable


def _reach_in_closure(call: ast.Call, function: Blocks, survey: Survey, variables: Locals) -> tuple[Set[str], bool]:
    """Like `_reach_in_main`, for a call in an inner function. Only variables that are not reassigned count."""
    closure = survey.closures[function.node]
    outer = variables.stored.keys() - closure.shadowed
    is_awaited = any(site.operand is call and site.is_correctable for site in function.sites.values())
    reads_changing = not (outer & closure.changing).isdisjoint(names_in([call]))
    return outer - closure.changing, is_awaited and not reads_changing


def _inputs(step: Step, call: ast.Call, variables: Locals, visible: Set[str], is_repeatable: bool) -> dict[str, Term]:
    """Returns the inputs of a task's node: the term of an argument if possible, and otherwise `argument(...)`."""

    def left_to_worker(read: set[str]) -> Term:
        names = sorted(variables.stored[name] for name in read & visible) if is_repeatable else []
        return term("argument", *map(variable, names))

    try:
        given = calls.inputs_of(step, has_binding=True)
    except Unsupported:  # `*`, `**` or a decorator may give any input
        names = [input_name(parameter) for parameter in step.definition.signature.parameters.values()]
        if call_rules(step.definition).needs_binding:
            names.append(BINDING_INPUT)
        return dict.fromkeys(names, left_to_worker(_variables_in(call)))
    inputs = {}
    for name, (expression, operand) in given.items():
        read = _variables_in(expression)
        inputs[name] = left_to_worker(read)
        if read and read <= visible and read.isdisjoint(variables.left_to_worker):
            with contextlib.suppress(Unsupported):
                inputs[name] = calls.from_variables(operand, variables)
    return inputs


def _variables_in(expression: ast.expr) -> set[str]:
    return {node.id for node in walk(expression) if isinstance(node, ast.Name) and not is_resolved(node)}
