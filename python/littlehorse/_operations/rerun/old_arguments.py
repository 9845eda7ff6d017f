"""Finds the steps that a rerun would repeat with old values (03/E-1826).

The server repeats a step that a worker has chosen with its recorded arguments. Only those of a task are computed again,
and only if its call reads the variable itself, which a call in a helper cannot.
"""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import takewhile
from typing import NamedTuple

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._operations.correct.kept_values import arguments_with
from littlehorse._operations.rerun.parameters import is_passed_as_parameter
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.story.program import Program
from littlehorse._runs.story.resumable.step_context import context_of
from littlehorse.model import NodeRun, TaskRun, TaskRunId, VariableValue


class OldArgument(NamedTuple):
    """A variable whose new value may not reach a step that reads it."""

    step: str
    variable: str
    is_certain: bool
    """Whether a child run or a task got the variable itself, with another value. A field of it may be unchanged."""

    def sentence(self) -> str:
        """Describes it, without a full stop."""
        verb = "keeps" if self.is_certain else "may keep"
        return f"The step {self.step} {verb} the arguments that it had, without the new {self.variable}"


def old_arguments(
    program: Program,
    nodes: list[NodeRun],
    first: NodeRun,
    variables: Mapping[str, VariableValue],
    read_task: Callable[[TaskRunId], TaskRun | None],
) -> list[OldArgument]:
    """Returns the new values that may not reach the first steps of a rerun. `nodes` are the steps of the old run."""
    found = []
    for step in _repeated_as_recorded(nodes, first):
        for name, value in sorted(variables.items()):
            is_passed = is_passed_as_parameter(program, step, name)
            if step.HasField("task"):
                task = read_task(step.task.task_run_id) if is_passed else None
                inputs = [] if task is None else [it.value for it in task.input_variables]
                is_certain = is_old = bool(inputs) and value not in inputs
            else:
                arguments = arguments_with(program, step.node_name, name)
                is_old = (is_passed or bool(arguments)) and value not in step.run_child_wf.inputs.values()
                is_whole = is_passed or any(isinstance(it, ast.Name) for it in arguments)
                is_certain = step.HasField("run_child_wf") and is_whole
            if is_old:
                found.append(OldArgument(node_title(step.node_name), program.variables.get(name, name), is_certain))
    return list(dict.fromkeys(found))


def refusal_of(found: Iterable[OldArgument]) -> str:
    """Returns why a rerun needs force; empty if it does not."""
    advice = "Rerun from an earlier step, start a new run, or force the rerun."
    return next((f"{it.sentence()}. {advice}" for it in found), "")


def _repeated_as_recorded(nodes: list[NodeRun], first: NodeRun) -> Iterator[NodeRun]:
    """Yields the steps that a worker has chosen, from the first one to the next activation."""
    if first.HasField("wait_for_child_wf"):
        child = first.wait_for_child_wf.child_wf_run_id
        first = next((it for it in nodes if it.run_child_wf.child_wf_run_id == child), first)
    arrival = context_of(first).arrival
    later = sorted((it for it in nodes if context_of(it).arrival >= arrival), key=lambda it: context_of(it).arrival)
    for node in takewhile(lambda it: it.node_name != ACTIVATION_NODE, later):
        # A step has no branch if a shortcut has chosen it, and the server then evaluates its arguments again.
        if context_of(node).branch:
            yield node
